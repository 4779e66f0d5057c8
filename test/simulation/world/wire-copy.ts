// Copies a message as if it had been sent as a line of JSON: nothing is shared with the original,
// and undefined fields are left out. Going through text would take a sixth of a simulated run.
//
// Values that JSON cannot carry are refused. They would work here by reference, but not over a
// wire.
import { assert } from "../../../shared/assert.ts";

/** @throws AssertionError for a value that JSON cannot carry */
export function wireCopy<T>(value: T): T {
  return copyOf(value) as T;
}

function copyOf(value: unknown): unknown {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return value;
  if (typeof value === "number") {
    assert(Number.isFinite(value), "a number that JSON has");
    return value;
  }
  assert(typeof value === "object", "a value that JSON has");
  return Array.isArray(value) ? value.map(copyOf) : fieldsOf(value);
}

function fieldsOf(source: object): object {
  assert(Object.getPrototypeOf(source) === Object.prototype, "a plain object");
  const copy: Record<string, unknown> = {};
  for (const name in source) {
    const value = (source as Readonly<Record<string, unknown>>)[name];
    if (value !== undefined) copy[name] = copyOf(value);
  }
  return copy;
}

/**
 * Estimated size of a message as a line of JSON. It does not scan strings, so a megabyte costs
 * no more than a byte.
 */
export function wireBytes(value: unknown): number {
  if (typeof value === "string") return value.length + 3;
  if (typeof value !== "object" || value === null) return 6;
  let bytes = 2;
  if (Array.isArray(value)) for (const item of value) bytes += wireBytes(item);
  else
    for (const name in value) bytes += name.length + 3 + wireBytes((value as Readonly<Record<string, unknown>>)[name]);
  return bytes;
}
