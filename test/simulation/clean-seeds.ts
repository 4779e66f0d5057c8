// Runs a range of seeds in a test. A seed that fails prints the command that repeats it.
import { expect } from "vitest";
import { runSeed } from "./run.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";

/** How many seeds of the shape `any` are in `npm test`. */
export const FIRST_SEEDS = 3;

export async function expectClean(shape: Shape, from: number, to: number): Promise<void> {
  for (let seed = from; seed <= to; seed++) {
    const { violation } = await runSeed(seed, { scenario: SHAPES[shape] });
    if (violation === undefined) continue;
    expect.fail(`${violation}\nreplay: npm run simulate -- --shape ${shape} --seed ${seed} --trace`);
  }
}
