import { expect, test } from "vitest";
import { timeLeftMs } from "../../../../coordinator/shell/operations.ts";
import type { OperationStatus } from "../../../../shared/protocol/answers/rebalance.ts";
import { FakeCluster } from "../fake-cluster.ts";
import { runLines, runWords } from "../run-shell.ts";

test("ops shows the pace, and --pace sets it", async () => {
  const { output } = await runLines(["ops", "ops --pace 50%", "ops --pace 100", "ops"]);
  expect(output.match(/Pace: \d+ %/g)).toEqual([20, 50, 100, 100].map((percent) => `Pace: ${percent} %`));
});

test.each(["0", "101", "1.5", "fast", "-1", ""])("--pace %j is wrong usage, and sends nothing", async (typed) => {
  const cluster = new FakeCluster();
  expect((await runWords(["ops", "--pace", typed], { cluster })).status).toBe(2);
  expect(cluster.received).toEqual([]);
});

test.each([
  [750, 1_000, 15_000],
  [1_200, 1_000, 9_000],
  [0, 0, 190_000],
])("with a twentieth of the slots and %i of %i keys after 10 s, %i ms are left", (keysMoved, keysTotal, leftMs) => {
  const status = { slotsMoved: 5, slotsTotal: 100, keysMoved, keysTotal, elapsedMs: 10_000 };
  expect(timeLeftMs(status as OperationStatus)).toBe(leftMs);
});
