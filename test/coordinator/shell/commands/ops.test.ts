import { expect, test } from "vitest";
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
