// Runs seeds of every shape, after the few of first-seeds.test.ts, and many more under
// `npm run test:long`.
import { test } from "vitest";
import { expectClean, FIRST_SEEDS, seedRanges } from "./clean-seeds.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";
import { LONG } from "../support/long.ts";

const SEEDS = LONG ? 20_000 : 10;
const SHAPED_SEEDS = LONG ? 1_000 : 1;

test.each(seedRanges(FIRST_SEEDS + 1, SEEDS))("seeds %i–%i violate nothing", (from, to) =>
  expectClean("any", from, to),
);

for (const shape of Object.keys(SHAPES) as Shape[]) {
  if (shape === "any") continue;
  test.each(seedRanges(1, SHAPED_SEEDS))(`${shape}: seeds %i–%i violate nothing`, (from, to) =>
    expectClean(shape, from, to),
  );
}
