// Writes whose outcome is open, each with its rule and without it.
import { afterEach, expect, test } from "vitest";
import { switchOff } from "../../../simulation/mutants/switches.ts";
import { at, DEADLINE_MS, KeyBench } from "./key-bench.ts";

afterEach(() => switchOff([]));

test.each([
  ["ends unknown", [], "TIMEOUT"],
  ["would be called failed without C8-batch", ["C8-batch"], "NO_QUORUM"],
])("C8: a refused write that its batch sends again after its deadline %s", (_name, without, outcome) => {
  switchOff(without);
  const bench = new KeyBench();
  bench.put("ahead");
  const hasty = bench.put("10", { deadline: 20 });
  bench.update({ op: "increment" }, { client: 2 });
  bench.answer("ABC");
  bench.refuse("ABC", "OVERLOADED");
  bench.after(100);
  bench.settle();
  expect(bench.held["A"]?.value).toBe("11");
  expect(bench.outcomes[hasty]).toBe(outcome);
});

function putInDoubt(bench: KeyBench, value: string): void {
  bench.put(value);
  bench.after(DEADLINE_MS);
  bench.refuse("ABC", "LOST");
}

test.each([
  ["returns only what watchers have got", [], "second 3.2", ["second"]],
  ["would return what they never get without W6-doubts", ["W6-doubts"], "first 3.1", []],
])("W6: with two writes of a key in doubt, a read %s", (_name, without, outcome, expected) => {
  switchOff(without);
  const bench = new KeyBench();
  const published: unknown[] = [];
  bench.sequencer.epoch.onStored = ({ value }) => void published.push(value);
  putInDoubt(bench, "first");
  for (const node of "ABC") bench.held[node] = at(0, "first", { version: [3, 1] });
  putInDoubt(bench, "second");
  const read = bench.get();
  bench.settle();
  expect([bench.outcomes[read], published]).toEqual([outcome, expected]);
});

test.each([
  ["settles a write that no replica has yet", [], "late 3.1"],
  ["would leave it open without C5-all", ["C5-all"], "before 1.0"],
])("C5: a read at level all %s", (_name, without, outcome) => {
  switchOff(without);
  const bench = new KeyBench();
  putInDoubt(bench, "late");
  const read = bench.get({ level: "all" });
  bench.settle();
  expect(bench.outcomes[read]).toBe(outcome);
});
