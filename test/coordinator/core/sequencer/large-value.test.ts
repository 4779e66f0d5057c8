// Updates of a key with a large value.
import { expect, test } from "vitest";
import { DEADLINE_MS, KeyBench } from "./key-bench.ts";

test("an update reads a large value from one replica, once a quorum has reported the same version", () => {
  const bench = new KeyBench();
  bench.isLarge = true;
  const id = bench.update({ op: "append", value: "!" });
  bench.answer("A");
  expect(bench.sendingLarge).toBe("");
  bench.answer("BC");
  expect(bench.sendingLarge).toHaveLength(1);
  bench.settle();
  expect(bench.outcomes[id]).toBe("3.1");
  expect(bench.held["A"]).toMatchObject({ value: "before!" });
});

test("an update fails if no replica sends the large value in time", () => {
  const bench = new KeyBench();
  bench.isLarge = true;
  const id = bench.update({ op: "append", value: "!" });
  bench.answer("AB");
  bench.after(DEADLINE_MS + 20);
  expect(bench.sendingLarge).toBe("AB");
  expect(bench.outcomes[id]).toBe("NO_QUORUM");
});
