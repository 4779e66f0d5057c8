// Some tests take too long for every run. They run only under `npm run test:long`.
//
// Other runs do not define them at all. So a skipped test always means that the machine lacks
// something, and `.ci/run` can refuse every skip. Use `if (LONG)`, never `runIf(LONG)`.
import { test, type TestAPI, type TestOptions } from "vitest";
import { SEED } from "./seed.ts";

export const LONG = process.env["HOLDFAST_LONG"] === "1";
export const longTest = (LONG ? test : () => {}) as TestAPI["skip"];

/**
 * Options for a test whose size an environment variable sets. With the variable, it may run for
 * hours. Without, it keeps the usual timeout, so that a hang cannot stall the whole run.
 */
export function sizedBy(variable: string): TestOptions {
  return process.env[variable] === undefined ? {} : { timeout: 0 };
}

/**
 * For variants that are too slow to run them all: other runs have the `usual` ones, and a long run
 * as many, which its seed picks from `all`. With `EVERY=1` it has all.
 */
export function variants<Variant>(usual: readonly Variant[], all: readonly Variant[], count = usual.length): Variant[] {
  if (!LONG) return [...usual];
  if (process.env["EVERY"] === "1") return [...all];
  return all.filter((_, index) => (SEED + index) % all.length < count);
}
