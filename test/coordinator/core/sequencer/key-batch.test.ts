// The requests that wait for a key form one batch, and requests keep their order.
import { expect, test } from "vitest";
import { KvError } from "../../../../shared/errors.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { DEADLINE_MS, KeyBench } from "./key-bench.ts";
import { moveTo } from "./one-slot.ts";

test("what waits for a key is sent once, and each request gets its own answer", () => {
  const bench = new KeyBench();
  bench.put("1");
  bench.update({ op: "increment" }, { client: 2 });
  bench.get({ client: 3 });
  bench.put("7", { client: 4 });
  bench.update({ op: "append", value: "0" }, { client: 5 });
  bench.get({ client: 6 });
  expect(bench.writing).toEqual(["A 3.1=1", "B 3.1=1", "C 3.1=1"]); // the others came later
  bench.answer("ABC");
  expect(bench.outcomes).toEqual({ 1: "3.1" });
  bench.answer("ABC"); // they read the value
  expect(bench.writing).toEqual(["A 3.4=70", "B 3.4=70", "C 3.4=70"]);
  bench.answer("ABC");
  expect(bench.outcomes).toEqual({ 1: "3.1", 2: "3.2", 3: "2 3.2", 4: "3.3", 5: "3.4", 6: "70 3.4" });
});

test("a plain write reads nothing, and neither does what waits with it", () => {
  const bench = new KeyBench();
  bench.put("a");
  for (const value of ["b", "c"]) bench.put(value);
  bench.get();
  bench.answer("ABC");
  expect(bench.writing).toEqual(["A 3.3=c", "B 3.3=c", "C 3.3=c"]);
  bench.answer("ABC");
  expect(bench.outcomes).toEqual({ 1: "3.1", 2: "3.2", 3: "3.3", 4: "c 3.3" });
});

test("C3: requests of one connection on one key keep their order", () => {
  for (const large of [false, true]) {
    const bench = new KeyBench();
    bench.isLarge = large;
    const before = bench.get();
    const plain = bench.put("own");
    const after = bench.get();
    const refused = bench.update({ op: "put", value: "x", ifAbsent: true });
    bench.update({ op: "append", value: "!" });
    const last = bench.get();
    bench.settle();
    expect(bench.outcomes).toMatchObject({
      [before]: "before 1.0",
      [plain]: "3.1",
      [after]: "own 3.1",
      [refused]: "CONDITION_FAILED",
      [last]: "own! 3.2",
    });
  }
});

test("a read that takes long delays only its own connection", () => {
  const bench = new KeyBench();
  bench.get({ level: "all" });
  bench.answer("AB");
  const other = bench.put("other", { client: 2 });
  const own = bench.put("own");
  bench.answer("AB");
  expect(bench.outcomes).toEqual({ [other]: "3.1" });
  bench.settle();
  expect(bench.outcomes).toMatchObject({ [own]: "3.2" });
});

test("after the end of the epoch no waiting write is sent", () => {
  const bench = new KeyBench();
  bench.get();
  bench.put("own");
  bench.sequencer.end((sent) => new KvError(sent ? "TIMEOUT" : "NOT_LEADER", "over"));
  bench.settle();
  expect(bench.outcomes).toEqual({ 1: "NOT_LEADER", 2: "NOT_LEADER" });
  expect(bench.held["A"]).toMatchObject({ value: "before" });
});

test("while a slot is moving, requests that wait for it fail as MOVING, also those behind others", () => {
  const bench = new KeyBench();
  const later = 10 * DEADLINE_MS;
  bench.slot.hold();
  bench.put("a", { deadline: later });
  bench.put("b");
  bench.update({ op: "put", value: "c", ifAbsent: true });
  const read = bench.get({ deadline: later });
  const last = bench.put("d", { deadline: later });
  bench.after(DEADLINE_MS + 20);
  expect(bench.outcomes).toEqual({ 2: "MOVING", 3: "MOVING" });
  bench.slot.reopen();
  bench.settle();
  expect(bench.outcomes).toMatchObject({ 1: "3.1", [read]: "a 3.1", [last]: "3.2" });
});

test("what began before a slot is sealed begins again at the new members", () => {
  const bench = new KeyBench();
  bench.update({ op: "append", value: "!" });
  bench.sequencer.epoch.ticks.interrupt(new Set([bench.slot.slot]));
  moveTo(bench.slot, ["A", "B"] as NodeId[], [1, 2]);
  bench.settle("AB");
  expect(bench.outcomes).toEqual({ 1: "3.1" });
  expect(bench.held["B"]).toMatchObject({ value: "before!" });
});

test("a request that waits until its deadline fails, and the next ones run", () => {
  const bench = new KeyBench();
  bench.put("a", { deadline: 10 * DEADLINE_MS });
  const late = bench.put("b");
  const next = bench.put("c", { deadline: 10 * DEADLINE_MS });
  bench.after(DEADLINE_MS + 20);
  expect(bench.outcomes).toEqual({ [late]: "NO_QUORUM" });
  bench.settle();
  expect(bench.outcomes).toMatchObject({ 1: "3.1", [next]: "3.2" });
});

test("a write at level one is answered by the first replica, and the key is free when a quorum has it", () => {
  const bench = new KeyBench();
  const one = bench.put("a", { level: "one" });
  const next = bench.put("b");
  bench.answer("A");
  expect([bench.outcomes, bench.writing]).toEqual([{ [one]: "3.1" }, ["B 3.1=a", "C 3.1=a"]]);
  bench.answer("B");
  bench.settle("AB");
  expect(bench.outcomes).toEqual({ [one]: "3.1", [next]: "3.2" });
});
