// One slot moves from its members to others (M1–M6). Each test disturbs the move at one step, and
// checks what clients, disks and the network see. Whole clusters run on a virtual clock.
import { expect, test } from "vitest";
import { compare, type Stamp, ZERO } from "../../../../shared/model/record.ts";
import type { Passing } from "../../../simulation/world/network.ts";
import { type Message, World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(1);

const LEADER = "127.0.0.1:7401";
const OK = { status: "ok" };
const NODES = ["A", "B", "C", "D"];
const at = (id: string): string => `127.0.0.1:${5001 + "ABCDE".indexOf(id)}`;

/** A cluster with one slot, and the value "old" under `k`. */
function cluster(nodes: string, copies = 3): World {
  const world = new World(1, { maintenance: { awayAfterMs: 1e9, replaceAfterMs: 0 } });
  for (const id of "ABCDE") world.addNode(at(id));
  world.startCoordinator();
  for (const id of nodes) expect(world.ask({ op: "addnode", node: id, address: at(id) })).toMatchObject(OK);
  if (copies !== 3) expect(world.ask({ op: "setreplica", rf: copies })).toMatchObject(OK);
  expect(put(world, "old")).toMatchObject(OK);
  return world;
}

const put = (world: World, value: string): Message => world.ask({ op: "put", key: "k", value, timeoutMs: 5_000 });
const get = (world: World): unknown => world.ask({ op: "get", key: "k" })["value"];
const membersOf = (world: World): readonly string[] => world.coordinator?.state?.slots[0]?.members ?? [];
const storedAt = (world: World, id: string): unknown => world.nodes.get(at(id))?.disk.register(0, "k")?.value;
const stampAt = (world: World, id: string): Stamp => world.nodes.get(at(id))?.disk.control.slots[0]?.stamp ?? ZERO;
const why = (world: World): unknown => (world.ask({ op: "ops" })["operations"] as Message[])[0]?.["notes"];

/** Sends a request. The result has the answer as soon as there is one. */
function send(world: World, message: Message): { answer?: Message } {
  const sent: { answer?: Message } = {};
  world.request(message, (answer) => (sent.answer = answer));
  return sent;
}

const cancel = (world: World): unknown =>
  send(world, { op: "cancel", operation: world.coordinator?.state?.operations[0]?.id });

/** Begins to remove a member of the slot, so that the slot moves to the node that has no copy. */
function beginMove(world: World): { answer?: Message } {
  return send(world, { op: "removenode", node: membersOf(world)[0] });
}

/** What the leader asks for with this message. */
function stepsIn({ from, message }: Passing): readonly string[] {
  if (from !== LEADER) return [];
  if (message["op"] !== "batch") return [String(message["op"])];
  const ops = message["ops"] as readonly { readonly op: string }[] | undefined;
  return ops?.map(({ op }) => op) ?? ["writes" in message ? "write" : "read"];
}

/** Calls back when the leader sends this step for the first time. */
function when(world: World, step: string, then: () => void): void {
  world.network.intercept = (passing) => {
    if (!stepsIn(passing).includes(step)) return undefined;
    world.network.intercept = undefined;
    then();
    return undefined;
  };
}

test("M2: a write that comes while the slot is held waits for the commit, and goes to the new members", () => {
  const world = cluster("ABCD");
  const steps: string[] = [];
  let write: { answer?: Message } = {};
  const move = beginMove(world);
  world.network.intercept = (passing) => {
    const found = stepsIn(passing).filter((step) => ["seal", "accept", "write"].includes(step));
    if (steps.length === 0 && found.includes("seal")) write = send(world, { op: "put", key: "k", value: "new" });
    if (steps.length > 0 || found.includes("seal")) steps.push(...found);
    return found.includes("accept") ? 300 : undefined;
  };
  world.runUntil(() => write.answer !== undefined && move.answer !== undefined);
  expect(write.answer).toMatchObject(OK);
  expect([...new Set(steps)]).toEqual(["seal", "accept", "write"]);
  world.runUntil(() => membersOf(world).every((id) => storedAt(world, id) === "new"));
});

test.each([
  ["that has moved before", "ABCD", (world: World) => beginMove(world)],
  ["of a new cluster", "A", (world: World) => send(world, { op: "addnode", node: "B", address: at("B") })],
])("N6: the members of a slot %s refuse a write that was sent before the seal", (_name, nodes, begin) => {
  const world = cluster(nodes);
  const kept = at(membersOf(world).at(-1) ?? "");
  let isLate = false;
  let refusals = 0;
  world.network.intercept = (passing) => {
    if (passing.from === kept && JSON.stringify(passing.message).includes("STALE_SLOT")) refusals++;
    if (isLate || passing.to !== kept || !stepsIn(passing).includes("write")) return undefined;
    isLate = true;
    return 2_000;
  };
  const write = send(world, { op: "put", key: "k", value: "new" });
  world.runUntil(() => isLate);
  const move = begin(world);
  world.runUntil(() => move.answer !== undefined && write.answer !== undefined);
  world.runFor(2_500);
  expect(refusals).toBe(1);
});

test.each([
  { copies: 3, dead: 1, needed: undefined },
  { copies: 3, dead: 2, needed: "too few copies left without node" },
  { copies: 2, dead: 1, needed: undefined },
])("M2: with $copies copies and $dead dead, so many members are sealed that the others are no quorum", (row) => {
  const world = cluster("ABCDE", row.copies);
  const dead = membersOf(world).slice(0, row.dead);
  for (const id of dead) world.crashNode(at(id));
  const move = beginMove(world);
  if (row.needed === undefined) {
    world.runUntil(() => move.answer !== undefined);
    expect(get(world)).toBe("old");
    return;
  }
  world.runFor(5_000);
  expect([move.answer, why(world)]).toEqual([undefined, [expect.stringContaining(row.needed)]]);
  world.startNode(at(dead[1] ?? ""));
  world.runUntil(() => move.answer !== undefined);
  expect(get(world)).toBe("old");
});

/**
 * Writes "orphan" so that only one member has it. No other member gets it before the slot is
 * sealed.
 */
function writeOrphan(world: World, sealed: (passing: Passing) => "lost" | number | undefined): void {
  const [, only = ""] = membersOf(world);
  let isSealed = false;
  world.network.intercept = (passing) => {
    isSealed ||= stepsIn(passing).includes("seal");
    if (isSealed) return sealed(passing);
    return stepsIn(passing).includes("write") && passing.to !== at(only) ? "lost" : undefined;
  };
  expect(world.ask({ op: "put", key: "k", value: "orphan", timeoutMs: 300 })).toMatchObject({ code: "TIMEOUT" });
  expect(membersOf(world).filter((id) => storedAt(world, id) === "orphan")).toEqual([only]);
}

test("M3: what only one sealed member has is written again before the commit", () => {
  const world = cluster("ABCD");
  let holders: number | undefined;
  writeOrphan(world, (passing) => {
    if (stepsIn(passing).includes("accept")) holders ??= NODES.filter((id) => storedAt(world, id) === "orphan").length;
    return undefined;
  });
  const move = beginMove(world);
  world.runUntil(() => move.answer !== undefined);
  expect(holders).toBeGreaterThanOrEqual(3);
  expect(get(world)).toBe("orphan");
});

test("M2: an attempt without a commit after two seconds is undone, and the old members continue", () => {
  const world = cluster("ABCD");
  const before = membersOf(world);
  // The sealed members differ, so there is much to do, and each step takes 0.7 seconds.
  writeOrphan(world, (passing) => (stepsIn(passing).length > 0 && passing.message["op"] === "batch" ? 700 : undefined));
  const move = beginMove(world);
  world.runUntil(() => String(why(world)).includes("took longer than 2000 ms"));
  expect([move.answer, membersOf(world)]).toEqual([undefined, before]);
  const sealedAt = stampAt(world, before[0] ?? "");
  expect(put(world, "new")).toMatchObject(OK);
  world.runUntil(() => before.every((id) => compare(stampAt(world, id), sealedAt) > 0));
  world.network.intercept = undefined;
  world.runUntil(() => move.answer !== undefined);
  expect(get(world)).toBe("new");
});

test("M4: once the commit has begun nothing is undone, and operations wait until its outcome is known", () => {
  const world = cluster("ABCD");
  const move = beginMove(world);
  const steps = new Set<string>();
  let isSealed = false;
  world.network.intercept = (passing) => {
    isSealed ||= stepsIn(passing).includes("seal");
    if (!isSealed) return undefined;
    for (const step of stepsIn(passing)) steps.add(step);
    return stepsIn(passing).includes("accept") ? "lost" : undefined;
  };
  world.runUntil(() => steps.has("accept"));
  world.runFor(10_000);
  expect(world.ask({ op: "put", key: "k", value: "new", timeoutMs: 500 })).toMatchObject({ code: "MOVING" });
  expect([...steps].filter((step) => ["write", "drop", "install"].includes(step))).toEqual([]);
  world.network.intercept = undefined;
  world.runUntil(() => move.answer !== undefined);
  expect([get(world), put(world, "new")]).toMatchObject(["old", OK]);
});

/** The node that has no copy of the slot. */
const targetOf = (world: World): string => NODES.find((id) => !membersOf(world).includes(id)) ?? "";

test("M1: a move that is cancelled while it copies leaves the slot where it is, and the new node empty", () => {
  const world = cluster("ABCD");
  const [before, target] = [membersOf(world), targetOf(world)];
  when(world, "pull", () => cancel(world));
  const move = beginMove(world);
  world.runUntil(() => move.answer !== undefined);
  expect([move.answer, membersOf(world)]).toMatchObject([{ code: "CANCELLED" }, before]);
  expect(put(world, "new")).toMatchObject(OK);
  world.runUntil(() => world.nodes.get(at(target))?.disk.control.slots[0]?.role === "none");
  expect(storedAt(world, target)).toBeUndefined();
});

test("M2: a slot that is sealed when its move is cancelled moves to the end", () => {
  const world = cluster("ABCD");
  const target = targetOf(world);
  when(world, "seal", () => cancel(world));
  const move = beginMove(world);
  world.runUntil(() => move.answer !== undefined);
  expect([move.answer, membersOf(world)]).toMatchObject([
    { code: "CANCELLED" },
    expect.arrayContaining([target]) as string[],
  ]);
  expect([get(world), put(world, "new")]).toMatchObject(["old", OK]);
});

test("M1: if the new node dies while it copies, clients are served, and the move ends when it is back", () => {
  const world = cluster("ABCD");
  const target = targetOf(world);
  when(world, "pull", () => world.crashNode(at(target)));
  const move = beginMove(world);
  world.runFor(5_000);
  expect([move.answer, why(world)]).toEqual([undefined, [expect.stringContaining(`node ${target}`)]]);
  expect([get(world), put(world, "new")]).toMatchObject(["old", OK]);
  world.startNode(at(target));
  world.runUntil(() => move.answer !== undefined);
  expect(membersOf(world)).toContain(target);
  world.runUntil(() => storedAt(world, target) === "new");
});

test("M1: if the new node does not answer, the operation says so, and resumes when it does", () => {
  const world = cluster("ABCD");
  const target = targetOf(world);
  world.network.intercept = (passing) => (stepsIn(passing).includes("incoming") ? "lost" : undefined);
  const move = beginMove(world);
  world.runUntil(() => why(world) !== undefined);
  const text = `waiting: node ${target} did not take its new slots: ${at(target)} did not answer within 1000 ms`;
  expect(why(world)).toEqual([text]);
  world.network.intercept = undefined;
  world.runUntil(() => move.answer !== undefined);
  expect(membersOf(world)).toContain(target);
});

test.each([
  ["B", "C"],
  ["C", "B"],
])("M1: if the copy to %s fails, the one to %s does not hide that by succeeding later", (failing, slow) => {
  const world = cluster("A", 1);
  for (const id of "BC") expect(world.ask({ op: "addnode", node: id, address: at(id) })).toMatchObject(OK);
  const before = membersOf(world);
  world.network.intercept = (passing) => {
    if (!stepsIn(passing).includes("pull")) return undefined;
    if (passing.to === at(slow)) return 300;
    world.crashNode(at(failing));
    return undefined;
  };
  send(world, { op: "setreplica", rf: 3 });
  world.runUntil(() => why(world) !== undefined);
  expect(why(world)).toEqual([expect.stringContaining(`node ${failing} could not copy slots`)]);
  expect(membersOf(world)).toEqual(before);
});
