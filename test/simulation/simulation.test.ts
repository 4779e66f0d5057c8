// Runs seeds of every shape, after the few of first-seeds.test.ts, and many more under
// `npm run test:long`.
import { test } from "vitest";
import { expectClean, FIRST_SEEDS } from "./clean-seeds.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";
import { LONG } from "../support/long.ts";

const SEEDS = LONG ? 20_000 : 10;
const SHAPED_SEEDS = LONG ? 1_000 : 1;
/** Seeds per test, so that one sees the progress. */
const AT_ONCE = 10;

for (let from = FIRST_SEEDS + 1; from <= SEEDS; from += AT_ONCE) {
  const to = Math.min(from + AT_ONCE - 1, SEEDS);
  test(`seeds ${from}–${to} violate nothing`, () => expectClean("any", from, to));
}

for (const shape of Object.keys(SHAPES) as Shape[]) {
  if (shape === "any") continue;
  test(`${shape}: seeds 1–${SHAPED_SEEDS} violate nothing`, () => expectClean(shape, 1, SHAPED_SEEDS));
}
