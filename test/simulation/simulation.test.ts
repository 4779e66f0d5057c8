// Runs 40 seeds in every test run, and many more under `npm run test:long`. A seed that
// fails prints the command that repeats it.
import { expect, test } from "vitest";
import { runSeed } from "./run.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";
import { LONG } from "../support/long.ts";

const SEEDS = LONG ? 20_000 : 10;
const SHAPED_SEEDS = LONG ? 1_000 : 2;
/** Seeds per test, so that one sees the progress. */
const AT_ONCE = 10;

for (let from = 1; from <= SEEDS; from += AT_ONCE) {
  test(`seeds ${from}–${from + AT_ONCE - 1} violate nothing`, () => clean("any", from, AT_ONCE));
}

for (const shape of Object.keys(SHAPES) as Shape[]) {
  if (shape === "any") continue;
  test(`${shape}: seeds 1–${SHAPED_SEEDS} violate nothing`, () => clean(shape, 1, SHAPED_SEEDS));
}

async function clean(shape: Shape, from: number, count: number): Promise<void> {
  for (let seed = from; seed < from + count; seed++) {
    const { violation } = await runSeed(seed, { scenario: SHAPES[shape] });
    if (violation === undefined) continue;
    expect.fail(`${violation}\nreplay: npm run simulate -- --shape ${shape} --seed ${seed} --trace`);
  }
}

test("the same seed gives the same run, message for message", async () => {
  const run = async (): Promise<string> => {
    const lines: string[] = [];
    const figures = await runSeed(7, { trace: (text) => void lines.push(text) });
    expect(lines.length).toBeGreaterThan(100);
    return `${lines.join("\n")}\n${JSON.stringify(figures)}`;
  };
  expect(await run()).toBe(await run());
});
