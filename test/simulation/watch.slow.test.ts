// The messages that one watcher receives (W1 to W8).
import { expect, test } from "vitest";
import { slotOf } from "../../shared/model/hash.ts";
import { ONE_OFF_FOLLOWER } from "../../shared/protocol/client-messages.ts";
import { simulateSlots } from "./mutants/switches.ts";
import type { Connection, Message } from "./world/network.ts";
import { Process } from "./world/process.ts";
import type { SimulatedNode } from "./world/simulated-node.ts";
import { World } from "./world/world.ts";

const LEADER = "127.0.0.1:7401";
const NODE = "127.0.0.1:5001";

/** Three copies of each key. Tombstones are purged after a minute. */
function cluster({ nodes = ["A", "B", "C"], without = [] as string[] } = {}): World {
  simulateSlots(64);
  const world = new World(1, { maintenance: { collectAfterMs: 60_000 }, disabledRules: new Set(without) });
  for (const index of nodes.keys()) world.addNode(`127.0.0.1:${5001 + index}`);
  world.startCoordinator();
  for (const [index, node] of nodes.entries())
    expect(world.ask({ op: "addnode", node, address: `127.0.0.1:${5001 + index}` })["status"]).toBe("ok");
  return world;
}

class Listener {
  readonly lines: Message[] = [];
  readonly #process: Process;
  #connection: Connection | undefined;

  constructor(world: World, request: Message = {}, name = "watcher") {
    this.#process = new Process(name, world.timers);
    this.#process.start();
    world.network.connect(this.#process, LEADER, {
      up: (connection) => {
        this.#connection = connection;
        connection.send(this.#process, { id: 1, op: "watch", ...request });
      },
      line: (_connection, line) => void this.lines.push(line),
      down: () => undefined,
    });
  }

  /** "key=value" for each change so far, and "key" for a delete. */
  get received(): string[] {
    const changes = this.lines.flatMap((line) => (line["changes"] ?? []) as { key: string; value: string | null }[]);
    return changes.map(({ key, value }) => (value === null ? key : `${key}=${value}`));
  }

  get cursor(): unknown {
    return this.lines.findLast((line) => line["cursor"] !== undefined)?.["cursor"];
  }

  /** What a follower returns when it has stored everything up to the latest cursor. */
  get token(): unknown {
    return this.lines.findLast((line) => line["token"] !== undefined)?.["token"];
  }

  ping(stored?: unknown): void {
    this.#connection?.send(this.#process, { id: 2, op: "ping", stored });
  }

  leave(): void {
    this.#connection?.break();
  }
}

const isReset = (line: Message): boolean => line["reset"] === true;
const put = (world: World, key: string, value: string): unknown => world.ask({ op: "put", key, value })["version"];

test("a watcher receives the present keys with its prefix, then every change, and gets cursors", () => {
  const world = cluster();
  put(world, "a:1", "old");
  put(world, "b:1", "other");
  const watcher = new Listener(world, { prefix: "a:" });
  world.runUntil(() => watcher.cursor !== undefined);
  expect(watcher.lines[0]).toMatchObject({ reset: true });
  expect(watcher.received).toEqual(["a:1=old"]);
  put(world, "a:2", "new");
  world.ask({ op: "delete", key: "a:1" });
  put(world, "b:1", "changed");
  world.runFor(300);
  expect(watcher.received.slice(1)).toEqual(["a:2=new", "a:1"]);
  world.runFor(1_000);
  const before = watcher.cursor;
  world.runFor(1_500);
  expect(watcher.lines.at(-1)).toMatchObject({ cursor: before }); // also when nothing changes
});

test("W3: a watcher that resumes receives only what has changed since its cursor", () => {
  const world = cluster();
  for (const key of ["a", "b", "c"]) put(world, key, "1");
  const first = new Listener(world);
  world.runUntil(() => first.cursor !== undefined);
  first.leave();
  put(world, "b", "2");
  world.ask({ op: "delete", key: "c" });
  const again = new Listener(world, { since: first.cursor });
  world.runUntil(() => again.cursor !== undefined);
  expect(again.received.toSorted()).toEqual(["b=2", "c"]);
  expect(again.lines.some(isReset)).toBe(false);
});

test("W3: a watcher that shares a catch-up with a slow one does not see keys go back", () => {
  const world = cluster();
  const keys = Array.from({ length: 200 }, (_, index) => `key ${index}`);
  for (const key of keys) put(world, key, "old".repeat(5_000));
  world.network.bytesPerMs = (_from, to) => (to === "slow" ? 500 : Infinity);
  const [fast, slow] = [new Listener(world), new Listener(world, {}, "slow")];
  world.runUntil(() => fast.received.length > 0);
  for (const key of keys) put(world, key, "new");
  world.runUntil(() => fast.cursor !== undefined && slow.cursor !== undefined, 60_000);
  for (const { received } of [fast, slow]) {
    const known = new Map(received.map((change) => change.split("=") as [string, string]));
    expect(keys.filter((key) => known.get(key) !== "new")).toEqual([]);
  }
});

test("W3: a value that takes ten seconds to read does not replace a newer change", () => {
  const world = cluster();
  world.network.bytesPerMs = (_from, to) => (to === LEADER ? 60 : Infinity);
  for (const address of world.nodes.keys()) {
    world.crashNode(address);
    world.startNode(address);
  }
  world.runFor(3_000);
  put(world, "large", "old".repeat(210_000));
  const watcher = new Listener(world);
  world.runFor(17_000); // shorter attempts to read it have ended
  put(world, "large", "new");
  expect(watcher.cursor).toBeUndefined();
  world.runUntil(() => watcher.cursor !== undefined, 60_000);
  expect(watcher.received.at(-1)).toBe("large=new");
});

test.each([
  ["a watcher receives a write in doubt that no client reads", [], true],
  ["without this rule it does not", ["W1"], false],
])("W1: %s", (_, without, expected) => {
  const world = cluster({ nodes: ["A", "B", "C", "D", "E"], without });
  const lastNodes = ["127.0.0.1:5004", "127.0.0.1:5005"];
  const state = world.leader?.core?.state;
  const isOnLastNodes = (key: string): boolean => {
    const members: readonly string[] = state?.slots[slotOf(key, state.seed)]?.members ?? [];
    return members.includes("D") && members.includes("E");
  };
  const watcher = new Listener(world);
  world.runUntil(() => watcher.cursor !== undefined);
  let key = "";
  let answer: Message | undefined;
  const isStored = (address: string): boolean =>
    world.nodes.get(address)?.disk.register(slotOf(key, state?.seed ?? 0), key) !== undefined;
  // Until both nodes have a write, and die before an answer arrives.
  for (let number = 0; answer?.["code"] !== "TIMEOUT"; number++) {
    key = `key ${number}`;
    if (!isOnLastNodes(key)) continue;
    answer = undefined;
    world.request({ op: "put", key, value: "1" }, (message) => (answer = message));
    world.runUntil(() => answer !== undefined || lastNodes.every(isStored));
    for (const address of lastNodes) world.crashNode(address);
    world.runUntil(() => answer !== undefined);
    for (const address of lastNodes) world.startNode(address);
  }
  world.runFor(10_000);
  expect(watcher.received.includes(`${key}=1`)).toBe(expected);
});

test.each([
  ["after a purge, a watcher with an older cursor is reset", [], true],
  ["without this rule it resumes", ["W4"], false],
])("W4: %s", (_, without, expected) => {
  const world = cluster({ without });
  put(world, "a", "1");
  put(world, "b", "1");
  const first = new Listener(world);
  world.runUntil(() => first.cursor !== undefined);
  first.leave();
  world.ask({ op: "delete", key: "b" });
  world.runFor(600_000);
  const again = new Listener(world, { since: first.cursor });
  world.runUntil(() => again.cursor !== undefined);
  expect(again.lines.some(isReset)).toBe(expected);
  expect(again.received).toEqual(expected ? ["a=1"] : []);
});

test("W4: if copies are given up, watchers are reset, because keys may be gone without a delete", () => {
  const world = cluster();
  world.ask({ op: "setreplica", rf: 1 }, 600_000);
  const keys = Array.from({ length: 12 }, (_, index) => `key ${index}`);
  for (const key of keys) put(world, key, "1");
  const watcher = new Listener(world);
  world.runUntil(() => watcher.cursor !== undefined);
  expect(watcher.received).toHaveLength(keys.length);
  world.crashNode("127.0.0.1:5002");
  world.runFor(10_000);
  expect(world.ask({ op: "removenode", node: "B", force: true }, 600_000)["status"]).toBe("ok");
  world.runUntil(() => watcher.lines.filter(isReset).length > 1);
  world.runFor(500);
  const present = keys.filter((key) => world.ask({ op: "get", key })["status"] === "ok");
  expect(present.length).toBeLessThan(keys.length);
  const since = watcher.lines.slice(watcher.lines.findLastIndex(isReset));
  const received = since.flatMap((line) => (line["changes"] ?? []) as { key: string }[]).map(({ key }) => key);
  expect(new Set(received)).toEqual(new Set(present));
});

test.each([
  ["is malformed", "yesterday", "must be the cursor of an earlier change"],
  ["is from another cluster", "1.5-00000000", "from another cluster"],
])("a cursor that %s is refused", (_, since, text) => {
  const world = cluster();
  expect(world.ask({ op: "watch", since })).toMatchObject({
    code: "BAD_REQUEST",
    message: expect.stringContaining(text) as unknown,
  });
});

test("W2: the cursor of a newer leader is refused, so that the watcher finds that leader", () => {
  const world = cluster();
  const own = new Listener(world);
  world.runUntil(() => own.cursor !== undefined);
  const since = String(own.cursor).replace(/^\d+/, "99");
  for (const node of world.nodes.keys()) world.network.block(LEADER, node);
  expect(world.ask({ op: "watch", since })).toMatchObject({ code: "NOT_LEADER" });
});

test("W7: if a majority still confirms the leader, a cursor of a higher epoch is from a lost timeline", () => {
  const world = cluster();
  const own = new Listener(world);
  world.runUntil(() => own.cursor !== undefined);
  const ahead = new Listener(world, { since: String(own.cursor).replace(/^\d+/, "99") });
  world.runUntil(() => ahead.cursor !== undefined);
  expect(ahead.lines.find(isReset)).toMatchObject({ rewound: true });
});

test("W7: a cursor without a timeline stays valid, and so does one from before the last 100 elections", () => {
  const world = cluster({ nodes: ["A"] });
  const elect = (): void => {
    world.crashCoordinator();
    world.startCoordinator();
    world.runUntil(() => world.leader !== undefined);
  };
  elect();
  const first = new Listener(world);
  world.runUntil(() => first.cursor !== undefined);
  const { cursor: since, timeline } = first.lines.findLast((line) => line["cursor"] !== undefined) ?? {};
  expect(timeline).toMatch(/^\w{8}$/);
  const resets = (request: Message): boolean => {
    const again = new Listener(world, request);
    world.runUntil(() => again.cursor !== undefined);
    return again.lines.some(isReset);
  };
  elect();
  expect([{ since }, { since, timeline }, { since, timeline: "other" }].map(resets)).toEqual([false, false, true]);
  for (let count = 0; count < 100; count++) elect();
  expect(resets({ since, timeline })).toBe(false);
});

test("W7: --accept-old-data expires all cursors once, and the leader drops what it has cached", () => {
  const world = new World(1);
  world.disks.canBeCopied = true;
  world.addNode(NODE);
  world.startCoordinator();
  world.ask({ op: "addnode", node: "A", address: NODE });
  world.ask({ op: "increment", key: "n" });
  const node = world.nodes.get(NODE) as SimulatedNode;
  const old = node.disk.copy();
  world.ask({ op: "increment", key: "n" });
  const resumed = (since?: unknown): Listener => {
    world.runFor(3_000);
    const watcher = new Listener(world, { since });
    world.runUntil(() => watcher.cursor !== undefined);
    return watcher;
  };
  const before = resumed();
  world.crashNode(NODE);
  node.disk = old;
  old.acceptOldData();
  world.startNode(NODE);
  const after = resumed(before.cursor);
  expect([after.lines.some(isReset), after.received]).toEqual([true, ["n=1"]]);
  world.crashNode(NODE);
  world.startNode(NODE);
  expect(resumed(after.cursor).lines.some(isReset)).toBe(false);
});

test("W8: a follower is up to date only when it has acknowledged every change, and lately", () => {
  const world = cluster({ nodes: ["A"] });
  const follower = new Listener(world, { follower: "backups" });
  const behindMs = (): unknown => (world.ask({ op: "status" })["followers"] as Message[])[0]?.["behindMs"];
  const acknowledge = (token = follower.token): void => {
    follower.ping(token);
    world.runFor(10);
  };
  world.runFor(3_000);
  expect(behindMs()).toBeGreaterThan(2_900);
  acknowledge();
  expect(behindMs()).toBe(0);
  const before = follower.token;
  put(world, "a", "1");
  expect(behindMs()).toBeGreaterThan(0);
  world.runFor(2_000);
  acknowledge(before);
  expect(behindMs()).toBeGreaterThan(2_000);
  acknowledge();
  expect(behindMs()).toBe(0);
  world.runFor(6_000); // its copy is gone, although nothing has changed
  expect(behindMs()).toBeGreaterThan(6_000);
});

test("a one-off backup gives up on slots that stay unavailable, and a follower waits for them", () => {
  const world = cluster();
  world.ask({ op: "setreplica", rf: 1 });
  world.crashNode(NODE);
  const backup = new Listener(world, { follower: ONE_OFF_FOLLOWER });
  const follower = new Listener(world, { follower: "continuous" }, "follower");
  world.runFor(50_000);
  expect(backup.lines.at(-1)).toMatchObject({ status: "ok" });
  world.runFor(20_000);
  expect(backup.lines.at(-1)).toMatchObject({ code: "NO_QUORUM", final: true });
  world.startNode(NODE);
  world.runUntil(() => follower.cursor !== undefined);
  expect(world.ask({ op: "status" })["followers"]).toMatchObject([{ name: "continuous" }]);
});

test.each(["5001", "5002", "5003"])("a one-off backup reads around the damaged replica at %s", (port) => {
  const world = cluster();
  put(world, "a", "1");
  world.runFor(100);
  const slot = slotOf("a", world.leader?.core?.state?.seed ?? 0);
  world.nodes.get(`127.0.0.1:${port}`)?.disk.damage.add(slot, ["a"], { newest: [1, 1_000], isPage: true });
  const backup = new Listener(world, { follower: ONE_OFF_FOLLOWER });
  world.runUntil(() => backup.cursor !== undefined);
  expect(backup.received).toContain("a=1");
});
