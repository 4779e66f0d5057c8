// Guesses what a schema makes of a value, where the schema of its field cannot tell.
import { storedDateOf } from "./dates.ts";

/** A smaller number is hardly a time in ms. */
const TIME_MS_MIN = 1e9;
/** `Date` also parses text such as "room 5". */
const DATE_LIKE = /^(\d{4}[-/]\d\d?\b|\d\d?\/\d\d?\/\d{4}|[A-Z][a-z]{2,8},? [\w ,]{1,9} \d{4})/;

export function numberIn(text: string): number | undefined {
  return text.trim() !== "" && Number.isFinite(Number(text)) ? Number(text) : undefined;
}

export function booleanIn(value: unknown): boolean | undefined {
  if (/^(true|on|yes|1)$/i.test(String(value))) return true;
  return /^(false|off|no|0)$/i.test(String(value)) ? false : undefined;
}

/** The value itself, and then what a schema may make of it, the likeliest first. */
export function guessesOf(value: unknown): unknown[] {
  const all = [value];
  if (typeof value === "boolean") all.push(String(value));
  if (typeof value === "number")
    all.push(Math.abs(value) < TIME_MS_MIN ? undefined : storedDateOf(value), String(value), booleanIn(value));
  if (typeof value === "string") {
    const trimmed = value.trim();
    all.push(numberIn(value), booleanIn(trimmed), DATE_LIKE.test(trimmed) ? storedDateOf(trimmed) : undefined);
    all.push(trimmed.toLowerCase(), trimmed, trimmed.toUpperCase(), value.toLowerCase(), value.toUpperCase());
    all.push(trimmed.normalize());
  }
  return [...new Set(all)].filter((spelling) => spelling !== undefined);
}

/** It keeps the form of the value, so that the schema does not refuse it for that. */
export function unrelatedTo(value: unknown): unknown {
  if (typeof value === "number") return value + 1;
  const text = String(value);
  const changed = text.replace(/\d/.test(text) ? /\d/ : /[a-z]/i, (character) =>
    String.fromCharCode(character.charCodeAt(0) + ("0aA".includes(character) ? 1 : -1)),
  );
  return changed === text ? `x${text}` : changed;
}
