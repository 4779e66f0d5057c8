// A short run of `npm run chaos`, which kills random processes under load.
import { expect } from "vitest";
import { isClean, runChaos, summary } from "../../chaos/chaos.ts";
import { LONG } from "../../support/long.ts";
import { longTest } from "../../support/long.ts";
import { SEED } from "../../support/seed.ts";

longTest("random kills under load: no acknowledged write is lost, and every key is linearizable", async () => {
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const result = await runChaos({ seconds: LONG ? 300 : 9, kills: LONG ? 30 : 3, seed: SEED, greedy: LONG, log });
  const story = [`seed ${SEED}`, ...lines, ...summary(result)].join("\n");
  expect(result.report.acknowledged, story).toBeGreaterThan(100);
  expect(isClean(result), story).toBe(true);
});
