// Runs seeds of every shape, after the few of first-seeds.test.ts, and fresh ones under
// `npm run test:long`. Thousands of seeds are the job of `npm run simulate`.
import { test } from "vitest";
import { expectClean, FIRST_SEEDS, seedRanges } from "./clean-seeds.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";
import { LONG } from "../support/long.ts";

const SEEDS = LONG ? 20 : 10;
const SHAPED_SEEDS = LONG ? 2 : 1;

test.each(seedRanges(SEEDS, FIRST_SEEDS))("seeds %i–%i violate nothing", (from, to) => expectClean("any", from, to));

for (const shape of Object.keys(SHAPES) as Shape[]) {
  if (shape === "any") continue;
  test.each(seedRanges(SHAPED_SEEDS))(`${shape}: seeds %i–%i violate nothing`, (from, to) =>
    expectClean(shape, from, to),
  );
}
