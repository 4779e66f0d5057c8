// A client learns who holds a slot just while the slot moves (Q2). Then it reads from the old
// members.
import { expect, test } from "vitest";
import { slotOf } from "../../shared/model/hash.ts";
import { simulateSlots } from "../../shared/limits.ts";
import { addMembers } from "./world/members.ts";
import { type BeginReading, QuorumReader } from "./workloads/quorum-readers.ts";
import { type Message, World } from "./world/world.ts";

const FIRST = "127.0.0.1:7401";
const KEY = "apple";

/** @returns what clients have read after the key was written again */
function readsAfterMove(rules: readonly string[]): ReadonlySet<string | null> {
  simulateSlots(4);
  const disabledRules = new Set(rules);
  const world = new World(1, { disabledRules, readCache: false });
  for (let port = 5001; port <= 5002; port++) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator(FIRST);
  addMembers(world, 1);
  expect(world.ask({ op: "put", key: KEY, value: "old" })).toMatchObject({ status: "ok" });
  const found = new Set<string | null>();
  let hasChanged = false;
  const begin: BeginReading = () => {
    const isLater = hasChanged;
    return ({ value }) => void (isLater && found.add(value));
  };
  const leader = (): NonNullable<typeof world.coordinator> =>
    world.coordinator as NonNullable<typeof world.coordinator>;
  const membersOf = (): readonly string[] => {
    const { state } = leader();
    return state?.slots[slotOf(KEY, state.seed)]?.members ?? [];
  };
  const before = membersOf();
  const steps = (message: Message): string => JSON.stringify(message);
  // The commit takes a while, and the old members are not told to forget the slot.
  world.network.intercept = ({ from, message }) => {
    if (from !== FIRST) return undefined;
    if (message["op"] === "accept") return 300;
    return steps(message).includes('"op":"drop"') ? "lost" : undefined;
  };
  const readers = Array.from(
    { length: 100 },
    (_, number) => new QuorumReader(world, number, { keys: [KEY], begin, disabledRules }),
  );
  // Some of them ask the leader at the wrong moment.
  readers.forEach((reader, index) => world.timers.after(index * 20, () => reader.start()));
  for (const change of [
    { op: "setreplica", rf: 1 },
    { op: "addnode", node: "B", address: "127.0.0.1:5002" },
    { op: "removenode", node: "A" },
  ])
    world.request(change, () => undefined, FIRST);
  world.runUntil(() => membersOf().every((id) => !before.includes(id)), 120_000);
  expect(world.ask({ op: "put", key: KEY, value: "new" }, 60_000)).toMatchObject({ status: "ok" });
  hasChanged = true;
  world.runFor(2_000);
  return found;
}

test("Q2: what a client learns while a slot moves never leads it to the old members", () => {
  expect([...readsAfterMove([])]).toEqual(["new"]);
});

test("without Q2, it reads the old value there", () => {
  expect([...readsAfterMove(["Q2"])]).toContain("old");
});
