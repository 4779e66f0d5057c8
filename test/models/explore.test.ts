import { expect, test } from "vitest";
import { explore, type Model, shortestTrace } from "./explore.ts";

/** Two counters, which each count from 0 to `max`. */
function counters(max: number, forbidden?: string): Model<{ counts: number[] }> {
  return {
    initial: { counts: [0, 0] },
    next(state, step) {
      for (const [index, count] of state.counts.entries()) {
        if (count === max) continue;
        step(`counter ${index}`, ({ counts }) => {
          counts[index] = count + 1;
          return counts.join() === forbidden ? "forbidden" : undefined;
        });
      }
    },
  };
}

test("visits each state once, also after its table has grown", () => {
  expect(explore(counters(249))).toEqual({ states: 250 * 250, violation: undefined });
});

test("visits equivalent states once", () => {
  const { states } = explore({ ...counters(9), normalize: ({ counts }) => void counts.sort((a, b) => a - b) });
  expect(states).toBe(55);
});

test("finds a violation, and the shortest way to it", () => {
  const model = counters(9, "2,1");
  expect(explore(model).violation).toBe("forbidden");
  expect(shortestTrace(model)).toEqual(["counter 0", "counter 0", "counter 1: forbidden"]);
});
