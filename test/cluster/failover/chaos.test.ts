// A short run of `npm run chaos`, which kills random processes under load.
import { expect } from "vitest";
import { isClean, runChaos, summary } from "../../chaos/chaos.ts";
import { longTest } from "../../support/long.ts";
import { SEED } from "../../support/seed.ts";

longTest("random kills under load: no acknowledged write is lost, and every key is linearizable", async () => {
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const result = await runChaos({ seconds: 45, kills: 6, seed: SEED, greedy: true, log });
  const story = [`seed ${SEED}`, ...lines, ...summary(result)].join("\n");
  expect(result.report.acknowledged, story).toBeGreaterThan(100);
  expect(isClean(result), story).toBe(true);
});
