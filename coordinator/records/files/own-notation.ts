// Tells a schema's own transform, which may read any notation, from a coercion or a fallback, which
// only guesses.
import { storedDateOf } from "../../../shared/client/collections/values/dates.ts";
import { isSameJson } from "../../../shared/client/collections/values/trees.ts";
import type { FieldType } from "./rows.ts";

/** No transform is meant for it, so it shows what the field makes of any text. */
const NONSENSE = "\u2603";

/** Whether a transform reads the text, such as "$5", or "N/A" as null. */
export function isOwnNotation(text: string, { outputOf, accepts }: FieldType): boolean {
  if (!outputOf || !accepts?.(text)) return false;
  const output = outputOf(text);
  if (output === undefined) return !accepts(NONSENSE);
  if (output === storedDateOf(text)) return !isLeftToDate(text, outputOf);
  return ![Number(text), Number.parseFloat(text), outputOf(NONSENSE)].some((guess) => isSameJson(guess, output));
}

/**
 * The forms of a column's dates that a transform reads without `new Date(text)`. It then knows more
 * than the import, such as the time zone. It has to read all dates of a form, so that one rule holds
 * for them. Numbers are left to the import, which finds their unit.
 */
export function ownDateForms(values: readonly unknown[], { outputOf }: FieldType): Set<string> {
  if (!outputOf) return new Set();
  const unread = outputOf(NONSENSE);
  const verdicts = new Map<string, boolean>();
  for (const text of values) {
    if (typeof text !== "string" || !Number.isNaN(Number(text))) continue;
    const form = formOf(text);
    if (verdicts.get(form) === false) continue;
    const output = outputOf(text);
    if (isSameJson(output, unread)) verdicts.set(form, false);
    else if (typeof output === "string" && !verdicts.has(form))
      verdicts.set(form, !withLateDate(text, outputOf).wasParsed);
  }
  return new Set([...verdicts].filter(([, isOwn]) => isOwn).map(([form]) => form));
}

/** Such as 00-0-0 0:0. Only a year of four digits counts twice. */
export function formOf(date: string): string {
  return date.replace(/\d\d?/g, "0");
}

/** In some time zones, a transform gives the same date as a coercion. Only that follows `Date`. */
function isLeftToDate(text: string, outputOf: (value: unknown) => unknown): boolean {
  const { output, late } = withLateDate(text, outputOf);
  return (output ?? late) === late;
}

interface LateRun {
  readonly output: unknown;
  /** What `Date` has read the text as. */
  readonly late: string;
  readonly wasParsed: boolean;
}

/** Runs the field once more, while `Date` reads this text one millisecond late. */
function withLateDate(text: string, outputOf: (value: unknown) => unknown): LateRun {
  const real = Date;
  const late = new real(real.parse(text) + 1).toJSON();
  let wasParsed = false;
  const delayed = (given: unknown): unknown => {
    if (typeof given !== "string" || given.trim() !== text.trim()) return given;
    wasParsed = true;
    return late;
  };
  const parse = (given: string): number => real.parse(delayed(given) as string);
  globalThis.Date = new Proxy(real, {
    construct: (_real, given, target) => Reflect.construct(real, given.map(delayed), target) as Date,
    get: (_real, name): unknown => (name === "parse" ? parse : Reflect.get(real, name)),
  });
  try {
    return { output: outputOf(text), late, wasParsed };
  } finally {
    globalThis.Date = real;
  }
}
