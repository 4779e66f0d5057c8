// What a read returns, depending on what three replicas hold and which of them answer.
import { expect, test } from "vitest";
import { ownRead } from "../../../../coordinator/core/sequencer/operation.ts";
import { repairRead } from "../../../../coordinator/core/sequencer/repair-read.ts";
import { KvError } from "../../../../shared/errors.ts";
import type { ReadResult } from "../../../../shared/protocol/node-messages.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { at, DEADLINE_MS, KeyBench } from "./key-bench.ts";
import { moveTo } from "./one-slot.ts";

/** Long enough to ask others than a silent replica, and to continue without the last one. */
const PATIENCE_MS = 110;

test.each([
  ["all agree", [5, 5, 5], "ABC"],
  ["one is older", [5, 5, 4], "ABC"],
  ["one is older, and answers first", [4, 5, 5], "ABC"],
  ["one is silent", [5, 5, 5], "AC"],
  ["one is newer, and silent", [6, 5, 5], "BC"],
])("C6: a read returns what a quorum holds: %s", (_, versions, answering) => {
  const bench = new KeyBench(versions.map((version) => at(version, `v${version}`)));
  bench.get();
  bench.settle(answering);
  bench.after(PATIENCE_MS);
  bench.settle(answering);
  expect(bench.outcomes).toEqual({ 1: "v5 1.5" });
  expect(Object.values(bench.held).map(({ version }) => version[1])).toEqual(versions);
});

test.each([
  ["three different versions", [3, 4, 5], "ABC"],
  ["two that disagree, while the third is silent", [4, 5, 5], "AB"],
])("C6: a quorum has the newest value before a read returns it: %s", (_, versions, answering) => {
  const bench = new KeyBench(versions.map((version) => at(version, `v${version}`)));
  bench.get();
  bench.settle(answering);
  for (let round = 0; round < 3; round++) {
    bench.after(PATIENCE_MS);
    bench.settle(answering);
  }
  expect(bench.outcomes).toEqual({ 1: "v5 1.5" });
  const holders = Object.values(bench.held).filter(({ value }) => value === "v5");
  expect(holders.length).toBeGreaterThanOrEqual(2);
});

test("W6: watchers receive a write that was in doubt before a read returns it", () => {
  const bench = new KeyBench();
  const received: unknown[] = [];
  bench.sequencer.epoch.onStored = ({ value }) => void received.push([value, Object.keys(bench.outcomes).length]);
  bench.put("new");
  bench.answer("A");
  bench.after(DEADLINE_MS);
  bench.refuse("BC", "LOST");
  for (const node of ["B", "C"]) bench.held[node] = bench.held["A"] as ReadResult; // only their answers were lost
  expect([bench.outcomes, received]).toEqual([{ 1: "TIMEOUT" }, []]);
  bench.get();
  bench.settle();
  expect(bench.outcomes).toEqual({ 1: "TIMEOUT", 2: "new 3.1" });
  expect(received).toEqual([["new", 1]]); // there was one answer then
});

test("E3: an expired key is reported absent only when a quorum has its tombstone", () => {
  const expired = at(5, "old", { expiresAt: 1 });
  const bench = new KeyBench([expired, expired, expired], { time: () => 2 });
  bench.get();
  bench.answer("ABC");
  bench.answer("ABC");
  expect(bench.outcomes).toEqual({});
  bench.settle("AB");
  expect(bench.outcomes).toEqual({ 1: "null 1.5" });
  expect(bench.held).toMatchObject({ A: { value: null }, B: { value: null } });
});

test("level one takes the first answer, also while the slot is moving, and level all needs every replica", () => {
  const bench = new KeyBench([at(5, "v5"), at(5, "v5"), at(4, "v4")]);
  bench.slot.hold();
  const one = bench.get({ level: "one" });
  bench.answer("C");
  expect(bench.outcomes).toEqual({ [one]: "v4 1.4" });
  bench.slot.reopen();
  const all = bench.get({ level: "all" });
  bench.settle("AB");
  expect(bench.outcomes).not.toHaveProperty(String(all));
  bench.settle();
  expect(bench.outcomes).toMatchObject({ [all]: "v5 1.5" });
  expect(bench.held["C"]).toMatchObject({ value: "v5" });
});

test("level one shows the connection's own writes", () => {
  const bench = new KeyBench();
  bench.put("own");
  bench.get({ level: "one" });
  bench.settle();
  expect(bench.outcomes).toEqual({ 1: "3.1", 2: "own 3.1" });
});

test("C6: if the slot gets other members meanwhile, a read asks them", () => {
  const bench = new KeyBench([at(4, "v4"), at(5, "v5"), at(5, "v5")]);
  bench.get();
  bench.sequencer.epoch.ticks.interrupt(new Set([bench.slot.slot]));
  moveTo(bench.slot, ["B", "C"] as NodeId[], [1, 2]);
  bench.settle();
  expect(bench.outcomes).toEqual({ 1: "v5 1.5" });
});

/** A read of a large value. All replicas have reported the version. */
function largeRead(): KeyBench {
  const bench = new KeyBench([at(5, "v5"), at(5, "v5"), at(5, "v5")]);
  bench.isLarge = true;
  bench.get();
  while (bench.sendingLarge === "") bench.answer("ABC");
  expect(bench.sendingLarge).toHaveLength(1);
  return bench;
}

test("one replica sends a large value, and another one if it refuses or takes half of the time", () => {
  for (const event of ["sends", "refuses", "silent"]) {
    const bench = largeRead();
    const first = bench.sendingLarge;
    if (event === "refuses") bench.refuse(first);
    if (event === "silent") bench.after(DEADLINE_MS / 2 + 10);
    bench.settle(event === "sends" ? first : "ABC".replace(first, ""));
    expect(bench.outcomes).toEqual({ 1: "v5 1.5" });
  }
});

test("C6: a large value that was replaced meanwhile needs a quorum, too", () => {
  const bench = largeRead();
  bench.held[bench.sendingLarge] = at(6, "v6");
  bench.answer(bench.sendingLarge);
  expect(bench.outcomes).toEqual({});
  bench.held["A"] = bench.held["B"] = at(6, "v6");
  bench.settle("AB");
  expect(bench.outcomes).toEqual({ 1: "v6 1.6" });
});

test("a large value waits until its client reads its answers, and delays no other client", () => {
  let hasCapacity = false;
  const bench = new KeyBench([], { clientHasCapacity: (client) => client !== 1 || hasCapacity });
  bench.isLarge = true;
  const slow = bench.get();
  const other = bench.put("new", { client: 2 });
  bench.settle();
  expect([bench.outcomes, bench.sendingLarge]).toEqual([{ [other]: "3.1" }, ""]);
  hasCapacity = true;
  bench.after(10);
  bench.settle();
  expect(bench.outcomes).toMatchObject({ [slow]: "new 3.1" });
});

test("a large previous value is only deleted when its client reads its answers", () => {
  let hasCapacity = false;
  const bench = new KeyBench([], { clientHasCapacity: () => hasCapacity });
  bench.isLarge = true;
  const id = bench.update({ op: "delete", previous: true });
  bench.settle();
  expect(bench.outcomes).toEqual({});
  hasCapacity = true;
  bench.after(10);
  bench.settle();
  expect(bench.results[id]).toMatchObject({ answer: { previous: "before" } });
});

test("a large value is not fetched for a client that has fallen behind while the read was queued", () => {
  let hasCapacity = true;
  const bench = new KeyBench([], { clientHasCapacity: () => hasCapacity });
  bench.isLarge = true;
  bench.get();
  while (bench.sendingLarge === "") bench.answer("ABC");
  hasCapacity = false;
  bench.settle();
  expect(bench.outcomes).toEqual({});
  hasCapacity = true;
  bench.after(10);
  bench.settle();
  expect(bench.outcomes).toEqual({ 1: "before 1.0" });
});

test("a replica is asked again after a refusal, but not while it still owes the answer", () => {
  const bench = new KeyBench();
  bench.get({ level: "all" });
  bench.refuse("A", "LOST");
  bench.after(DEADLINE_MS / 2);
  expect(bench.reading).toBe("BCA");
});

test("a read repair that begins after the leadership has ended fails, so that repair answers", () => {
  const { epoch } = new KeyBench([5, 4, 3].map((version) => at(version, "v")));
  epoch.ticks.end(() => new KvError("NOT_LEADER", "deposed"));
  const outcomes: unknown[] = [];
  repairRead(epoch, ownRead({ key: "k", slot: 0 }, 0)).whenDone((outcome) => outcomes.push(outcome));
  expect(outcomes).toMatchObject([{ error: { code: "NOT_LEADER" } }]);
});
