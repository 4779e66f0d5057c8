// Tells a schema's own transform, which may read any notation, from a coercion or a fallback, which
// only guesses.
import { storedDateOf } from "../../../shared/client/collections/values/dates.ts";
import { isSameJson } from "../../../shared/client/collections/values/trees.ts";
import type { FieldType } from "./rows.ts";

/** No transform is meant for it, so it shows what the field makes of any text. */
const NONSENSE = "\u2603";
/** By form, such as 0000-00-00. A trial for each cell would slow the check by a quarter. */
const OWN_DATE_FORMS = new WeakMap<FieldType, Map<string, boolean>>();

/** Whether a transform reads the text, such as "$5", or "N/A" as null. */
export function isOwnNotation(text: string, { outputOf, accepts }: FieldType): boolean {
  if (!outputOf || !accepts?.(text)) return false;
  const output = outputOf(text);
  if (output === undefined) return !accepts(NONSENSE);
  if (output === storedDateOf(text)) return !isLeftToDate(text, outputOf);
  return ![Number(text), Number.parseFloat(text), outputOf(NONSENSE)].some((guess) => isSameJson(guess, output));
}

/**
 * Whether a transform makes this date of the text, and not `new Date(text)`. Then it knows more than
 * the import, such as the time zone. A number is left to the import, which finds its unit.
 */
export function isOwnDate(text: string, date: unknown, field: FieldType): boolean {
  const { outputOf } = field;
  if (!outputOf || typeof date !== "string" || !Number.isNaN(Number(text))) return false;
  const forms = OWN_DATE_FORMS.get(field) ?? new Map<string, boolean>();
  const form = text.replace(/\d/g, "0");
  const isOwn = forms.get(form) ?? (!withLateDate(text, outputOf).wasParsed && date !== outputOf(NONSENSE));
  OWN_DATE_FORMS.set(field, forms.set(form, isOwn));
  return isOwn;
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
