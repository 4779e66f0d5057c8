// Tells a schema's own transform, which may read any notation, from a coercion or a fallback, which
// only guesses.
import { storedDateOf } from "../../../shared/client/collections/values/dates.ts";
import { isSameJson } from "../../../shared/client/collections/values/trees.ts";
import type { FieldType } from "./rows.ts";

/** Whether a transform reads the text, such as "$5". */
export function isOwnNotation(text: string, { outputOf }: FieldType): boolean {
  const output = outputOf?.(text);
  if (!outputOf || output === undefined) return false;
  if (output === storedDateOf(text)) return !isLeftToDate(text, outputOf);
  const guesses = [Number(text), Number.parseFloat(text), outputOf("\u2603"), null];
  return !guesses.some((guess) => isSameJson(guess, output));
}

/**
 * In some time zones, a transform gives the same date as `new Date(text)`. So the field runs once
 * more, while `Date` reads this text one millisecond late. Only a coercion follows that.
 */
function isLeftToDate(text: string, outputOf: (value: unknown) => unknown): boolean {
  const real = Date;
  const late = new real(real.parse(text) + 1).toJSON();
  const delayed = (given: unknown): unknown =>
    typeof given === "string" && given.trim() === text.trim() ? late : given;
  const parse = (given: string): number => real.parse(delayed(given) as string);
  globalThis.Date = new Proxy(real, {
    construct: (_real, given, target) => Reflect.construct(real, given.map(delayed), target) as Date,
    get: (_real, name): unknown => (name === "parse" ? parse : Reflect.get(real, name)),
  });
  try {
    return (outputOf(text) ?? late) === late;
  } finally {
    globalThis.Date = real;
  }
}
