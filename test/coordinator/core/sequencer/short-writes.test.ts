// Writes that too few replicas confirm in time. They end as failed, partial or unknown, and an
// unknown outcome is never called failed.
import { describe, expect, test } from "vitest";
import type { WriteOperation } from "../../../../coordinator/core/sequencer/operation.ts";
import { DEADLINE_MS, KeyBench } from "./key-bench.ts";

/** A write that was sent, after a read of the value if it has a condition. */
function sent(
  isConditional: boolean,
  change: Partial<WriteOperation>,
): { readonly bench: KeyBench; readonly id: number } {
  const bench = new KeyBench();
  const condition = { op: "put", value: "a", ifVersion: "1.0" } as const;
  const id = isConditional ? bench.update(condition, change) : bench.put("a", change);
  if (isConditional) bench.answer("ABC");
  expect(bench.writing).toEqual(["A 3.1=a", "B 3.1=a", "C 3.1=a"]);
  return { bench, id };
}

describe.each([
  ["plain", false],
  ["conditional", true],
])("a %s write", (_, isConditional) => {
  test.each([
    ["AB", "PARTIAL"],
    ["A", "TIMEOUT"],
    ["", "TIMEOUT"],
  ])('at level all, confirmed by "%s" at the deadline, ends in %s', (nodes, code) => {
    const { bench, id } = sent(isConditional, { level: "all" });
    bench.answer(nodes);
    bench.after(DEADLINE_MS - 10);
    expect(bench.outcomes).toEqual({});
    bench.after(20);
    expect(bench.outcomes).toEqual({ [id]: code });
    expect(bench.sequencer.epoch.doubts.count).toBe(code === "PARTIAL" ? 0 : 1);
  });

  test("at level all delays the next one only until a quorum has it", () => {
    const { bench, id } = sent(isConditional, { level: "all" });
    const next = bench.put("b");
    bench.settle("AB");
    expect(bench.outcomes).toEqual({ [next]: "3.2" });
    bench.settle("C");
    expect(bench.outcomes).toEqual({ [id]: "3.1", [next]: "3.2" });
  });

  test("that is refused by all fails with their error, and nothing is in doubt", () => {
    const { bench, id } = sent(isConditional, {});
    bench.refuse("ABC");
    expect(bench.outcomes).toEqual({ [id]: "DISK_FULL" });
    expect(bench.sequencer.epoch.doubts.count).toBe(0);
  });

  test("with a report waits 200 ms for a silent replica, not longer", () => {
    const { bench, id } = sent(isConditional, { report: true });
    bench.answer("AB");
    bench.after(190);
    expect(bench.outcomes).toEqual({});
    bench.after(30);
    expect(bench.results[id]).toMatchObject({ replicas: [{ status: "ok" }, { status: "ok" }, { status: "pending" }] });
  });
});

test("a replica that already holds a newer version counts as confirmed", () => {
  const { bench, id } = sent(false, { level: "all" });
  bench.answer("AB");
  expect(bench.outcomes).toEqual({});
  bench.refuse("C", "SUPERSEDED");
  expect(bench.outcomes).toEqual({ [id]: "3.1" });
});
