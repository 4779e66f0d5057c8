// Values as they come from a URL, a form or plain JavaScript. They are few, so that they collide.
import fc from "fast-check";
import { KvError } from "../../../shared/errors.ts";
import { LONG } from "../../support/long.ts";

const HOUR_MS = 3_600_000;
const iso = (ms: number): string => new Date(ms).toISOString();

function spelt<Value>(values: Value[], spellings: (value: Value) => unknown[]): fc.Arbitrary<unknown> {
  return fc.constantFrom(...values.flatMap(spellings));
}

const WORDS = spelt(["Ann@x.org", "Émile", "1E3"], (it) => [it, it.toLowerCase(), it.toUpperCase(), ` ${it}\n`]);
const NUMBERS = spelt([0, 5, 12, -1.5], (it) => [it, String(it), it.toFixed(2), ` ${it}`]);
const TIMES = [0, 1, 2].map((hours) => Date.UTC(2026, 4, 1, hours));
const DATES = spelt(TIMES, (ms) => [
  new Date(ms),
  ms,
  iso(ms).slice(0, 10),
  iso(ms).replace(".000", ""),
  iso(ms + 2 * HOUR_MS).replace("Z", "+02:00"),
  new Date(ms).toUTCString(),
]);

export const VALUES = {
  text: WORDS,
  trimmed: WORDS,
  upper: WORDS,
  lower: WORDS,
  tags: WORDS,
  slug: WORDS,
  domain: WORDS,
  number: NUMBERS,
  digits: NUMBERS,
  date: DATES,
  flag: fc.constantFrom(true, false, "true", "false", "on", "1", 0),
};

/** Draws cases, more of them in a long run. */
export function forAll<Case>(
  runs: number,
  cases: fc.Arbitrary<Case>,
  run: (drawn: Case) => Promise<void>,
): Promise<void> {
  return fc.assert(fc.asyncProperty(cases, run), { numRuns: LONG ? 20 * runs : runs });
}

/** For `catch`. */
export function refused(error: unknown): "refused" {
  if (error instanceof KvError && ["BAD_REQUEST", "INVALID_VALUE"].includes(error.code)) return "refused";
  throw error;
}
