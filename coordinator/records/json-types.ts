// Compares the types of JSON values. Without the application's schema, the stored records are the
// only evidence of what it accepts, and one wrong type fails each page that has the record.
import { SIGNED_YEAR, STORED_DATE } from "../../shared/client/collections/values/dates.ts";
import { ownField } from "../../shared/client/collections/values/trees.ts";
import { type Fields, isObject } from "../../shared/json.ts";

/** A date is text in the form in which JSON stores a Date. */
export type JsonType = "text" | "date" | "number" | "boolean" | "null" | "array" | "object";

export interface RiskyChange {
  /** Such as `age`, `home.city` or `tags[2]`. */
  readonly field: string;
  readonly from: JsonType;
  readonly to: JsonType | "removed";
}

const CHANGES_MAX = 20;

/** A year beyond 9999 is rather a time in the wrong unit. */
function isDate(text: string): boolean {
  return STORED_DATE.test(text) && !SIGNED_YEAR.test(text) && new Date(text).toJSON() === text;
}

export function typeOf(value: unknown): JsonType {
  if (typeof value === "string") return isDate(value) ? "date" : "text";
  if (typeof value === "number") return "number";
  if (typeof value === "boolean") return "boolean";
  if (value === null) return "null";
  return Array.isArray(value) ? "array" : "object";
}

/** Whether a field that has held one type surely accepts the other. */
export function accepts(held: JsonType, given: JsonType): boolean {
  return held === given || (held === "text" && given === "date");
}

/** The first fields, at any depth, that get another type or are removed. */
export function riskyChanges(before: Fields, after: Fields): RiskyChange[] {
  const changes: RiskyChange[] = [];
  const pairs: Pair[] = fieldPairs("", before, after);
  for (const [field, old, value] of pairs) {
    if (changes.length === CHANGES_MAX) break;
    const [from, to] = [typeOf(old), value === undefined ? ("removed" as const) : typeOf(value)];
    if (to === "removed" || !accepts(from, to)) changes.push({ field, from, to });
    else if (Array.isArray(old)) for (const pair of elementPairs(field, old, value as unknown[])) pairs.push(pair);
    else if (isObject(old)) for (const pair of fieldPairs(`${field}.`, old, value as object)) pairs.push(pair);
  }
  return changes;
}

type Pair = readonly [field: string, old: unknown, value: unknown];

function fieldPairs(path: string, before: object, after: object): Pair[] {
  return Object.entries(before).map(([name, old]) => [path + name, old, ownField(after, name)]);
}

/** Elements may come, go and move. A new one is compared with an old one, of its type if possible. */
function elementPairs(path: string, before: readonly unknown[], after: readonly unknown[]): Pair[] {
  if (before.length === 0) return [];
  const kept = new Set(before.map((old) => JSON.stringify(old)));
  const byType = new Map(before.map((old) => [typeOf(old), old]));
  return after.flatMap((value, place): Pair[] => {
    if (kept.has(JSON.stringify(value))) return [];
    const isInPlace = place < before.length && typeOf(before[place]) === typeOf(value);
    return [[`${path}[${place}]`, isInPlace ? before[place] : (byType.get(typeOf(value)) ?? before[0]), value]];
  });
}

/** Such as `changes age from number to text`. */
export function changeText({ field, from, to }: RiskyChange): string {
  return to === "removed" ? `removes ${field}` : `changes ${field} from ${from} to ${to}`;
}
