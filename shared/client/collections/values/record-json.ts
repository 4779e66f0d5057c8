// Parses and serializes records, with shortcuts for a write, which inspects its record many times.
import { type Fields, fieldsIn } from "../../../json.ts";
import { toJson } from "../../values/json.ts";

interface Parsed {
  readonly text: string;
  readonly fields: Fields;
}

/** Two suffice, because a write compares the record before it with the one after it. */
let latest: Parsed | undefined;
let previous: Parsed | undefined;

/** Callers share the result, so it must never reach a schema or the application. */
export function storedFields(text: string): Fields {
  if (latest?.text === text) return latest.fields;
  const parsed = previous?.text === text ? previous : { text, fields: fieldsIn(text) };
  previous = latest;
  latest = parsed;
  return parsed.fields;
}

/** As `toJson`, whose replacer doubles the time. JSON loses nothing of a flat record. */
export function recordJson(key: string, record: Fields): string {
  return isFlat(record) ? JSON.stringify(record) : toJson(key, record);
}

function isFlat(record: Fields): boolean {
  try {
    return Object.getPrototypeOf(record) === Object.prototype && Object.values(record).every(isScalar);
  } catch {
    return false; // `toJson` reports a getter that throws
  }
}

function isScalar(value: unknown): boolean {
  return typeof value === "string" || Number.isFinite(value) || typeof value === "boolean" || value === null;
}
