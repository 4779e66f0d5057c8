// The warning in `status` about a partition that has too much data for an even balance.
import { expect, test } from "vitest";
import { balanceProblem } from "../../../../coordinator/core/rebalance/balance-problem.ts";
import type { NodeAnswers } from "../../../../coordinator/core/rebalance/slot-sizes.ts";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import { resolved, run } from "../../../../coordinator/core/coroutine.ts";

const MIB = 1024 * 1024;

/** The answer if the largest slot of A has so many bytes, and this is one of its keys. */
function problemOf(totalMib: number, largestMib: number, key: string): string | undefined {
  const asked = run(
    (function* () {
      const largest = [0, 1_000, largestMib * MIB];
      const answers = new Map([
        ["A", { bytes: totalMib * MIB, largest }],
        ["older", { bytes: totalMib * MIB }],
        ["silent", { status: "error" }],
      ]) as unknown as NodeAnswers;
      const peers = { ask: () => resolved({ status: "ok", entries: [[0, key, [1, 1], 0, 0]] }) };
      return yield* balanceProblem({ peers, slots: [{ stamp: [1, 1] }] } as unknown as Epoch, answers);
    })(),
  );
  let found: string | undefined;
  asked.whenDone((text) => (found = text));
  return found;
}

test("a partition with a quarter of a node's data is named, and small ones are no problem", () => {
  const text = "orders:ann~ has 70 % of the data of A, and is never split: choose longer partition keys";
  expect(problemOf(1_000, 700, "orders:ann~2026")).toBe(text);
  expect(problemOf(1_000, 700, "apple")).toBe("slot 0 has 70 % of the data of A, and is never split");
  expect(problemOf(1_000, 200, "orders:ann~2026")).toBeUndefined();
  expect(problemOf(60, 50, "orders:ann~2026")).toBeUndefined();
});
