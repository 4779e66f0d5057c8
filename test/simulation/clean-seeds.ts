// Runs a range of seeds in a test. A seed that fails prints the command that repeats it.
import { expect } from "vitest";
import { SEED } from "../support/seed.ts";
import { runSeed } from "./run.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";

/** How many seeds of the shape `any` are in `npm test`. */
export const FIRST_SEEDS = 3;
/** Seeds per test, so that one sees the progress, and no test reaches its time limit. */
const AT_ONCE = 10;

/** @param skipped How many seeds from `SEED` on another file runs */
export function seedRanges(count: number, skipped = 0): (readonly [from: number, to: number])[] {
  const [first, last] = [SEED + skipped, SEED + count - 1];
  const ranges: [number, number][] = [];
  for (let from = first; from <= last; from += AT_ONCE) ranges.push([from, Math.min(from + AT_ONCE - 1, last)]);
  return ranges;
}

export async function expectClean(shape: Shape, from: number, to: number): Promise<void> {
  for (let seed = from; seed <= to; seed++) {
    const { violation } = await runSeed(seed, { scenario: SHAPES[shape] });
    if (violation === undefined) continue;
    expect.fail(`${violation}\nreplay: npm run simulate -- --shape ${shape} --seed ${seed} --trace`);
  }
}
