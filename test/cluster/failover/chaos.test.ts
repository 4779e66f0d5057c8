// A short run of `npm run chaos`, which kills random processes under load.
import { expect, test } from "vitest";
import { isClean, runChaos, summary } from "../../chaos/chaos.ts";
import { LONG } from "../../support/long.ts";
import { SEED } from "../../support/seed.ts";

const SIZE = LONG ? { seconds: 45, kills: 6, greedy: true } : { seconds: 6, kills: 2, greedy: false };

test("random kills under load: no acknowledged write is lost, and every key is linearizable", async () => {
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const result = await runChaos({ ...SIZE, seed: SEED, log });
  const story = [`seed ${SEED}`, ...lines, ...summary(result)].join("\n");
  expect(result.report.acknowledged, story).toBeGreaterThan(100);
  expect(isClean(result), story).toBe(true);
});
