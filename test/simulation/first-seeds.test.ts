// The few random runs that `npm test` has time for. simulation.slow.test.ts has the others.
import { expect, test } from "vitest";
import { expectClean, FIRST_SEEDS, seedRanges } from "./clean-seeds.ts";
import { runSeed } from "./run.ts";

test.each(seedRanges(FIRST_SEEDS))("seeds %i–%i violate nothing", (from, to) => expectClean("any", from, to));

test("the same seed gives the same run, message for message", async () => {
  const run = async (): Promise<string> => {
    const lines: string[] = [];
    const figures = await runSeed(7, { trace: (text) => void lines.push(text) });
    expect(lines.length).toBeGreaterThan(100);
    return `${lines.join("\n")}\n${JSON.stringify(figures)}`;
  };
  expect(await run()).toBe(await run());
});
