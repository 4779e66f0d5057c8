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
