// Runs seeds of every shape, after the few of first-seeds.test.ts, and fresh ones under
// `npm run test:long`. Thousands of seeds are the job of `npm run simulate`.
import { expect, test } from "vitest";
import { expectClean, FIRST_SEEDS, seedRanges } from "./clean-seeds.ts";
import { runSeed } from "./run.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";
import { LONG, longTest } from "../support/long.ts";
import { SEED } from "../support/seed.ts";

const SEEDS = LONG ? 20 : 10;
const SHAPED_SEEDS = LONG ? 2 : 1;

test.each(seedRanges(SEEDS, FIRST_SEEDS))("seeds %i–%i violate nothing", (from, to) => expectClean("any", from, to));

for (const shape of Object.keys(SHAPES) as Shape[]) {
  if (shape === "any") continue;
  test.each(seedRanges(SHAPED_SEEDS))(`${shape}: seeds %i–%i violate nothing`, (from, to) =>
    expectClean(shape, from, to),
  );
}

longTest("collections: the same seed gives the same run, which is compared with SQLite to its end", async () => {
  const traceOf = async (seed: number): Promise<string> => {
    const lines: string[] = [];
    await runSeed(seed, { scenario: SHAPES.collections, trace: (text) => void lines.push(text) });
    return lines.join("\n");
  };
  const trace = await traceOf(SEED + SHAPED_SEEDS);
  expect(trace).toContain("compared with SQLite");
  expect(await traceOf(SEED + SHAPED_SEEDS)).toBe(trace);
});
