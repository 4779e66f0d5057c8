// Asks the schema of a sorted field for its type and case, without a read. A transform declares
// neither, so they are taken from the field's output for sample values.
import type { StandardSchema } from "../../../values/schema.ts";
import type { IndexedField } from "../../model/format.ts";
import { conversionsOf } from "../../values/conversions.ts";
import { DATED_TEXT, STORED_DATE } from "../../values/dates.ts";
import { fieldSchemasOf } from "../../values/field-schemas.ts";
import { hasCase, type Kind } from "./kind.ts";

/** A bound need not be a valid value, but most fields take one of these. */
const SAMPLES = [
  [false, true, "true"],
  [-1, 1, 100, 2_000, 1e12, "1"],
  ["2026-05-17", "2026-05-17T09:30:00Z"],
  ["ab", "abc", "abcdefgh", "ann@example.org", "https://example.org/a", "abcdef01-2345-4678-89ab-cdef01234567"],
].flat();

interface Conversion {
  readonly given: unknown;
  readonly output: unknown;
}

const sampled = new WeakMap<StandardSchema, Kind | "mixed" | undefined>();

/**
 * @param sorted Undefined if the index sorts by id.
 * @param bounds The samples for a field that refuses all others, such as an enum.
 * @returns undefined if the schema cannot tell
 */
export function kindOfField(
  schema: StandardSchema,
  sorted: IndexedField | undefined,
  bounds: readonly unknown[],
): Kind | undefined {
  if (!sorted) return { type: "text", casing: "kept" };
  const field = fieldSchemasOf(schema)?.get(sorted.field);
  if (!field) return undefined;
  if (!sampled.has(field)) sampled.set(field, kindFor(field, SAMPLES));
  const kind = sampled.get(field) ?? kindFor(field, bounds);
  if (!kind || kind === "mixed") return undefined;
  return sorted.ignoreCase ? { ...kind, casing: "kept" } : kind;
}

/** @returns undefined if the field refuses all samples */
function kindFor(field: StandardSchema, samples: readonly unknown[]): Kind | "mixed" | undefined {
  const conversions = samples
    .flatMap((sample) => (hasCase(sample) ? [sample, sample.toLowerCase(), sample.toUpperCase()] : [sample]))
    .flatMap((given) => (conversionsOf(field, given) ?? []).map((output) => ({ given, output })));
  const outputs = conversions.map(({ output }) => output);
  if (outputs.length === 0) return undefined;
  if (outputs.every((output) => typeof output === "boolean")) return { type: "booleans" };
  if (outputs.every((output) => typeof output === "number")) return { type: "numbers" };
  if (!outputs.every((output) => typeof output === "string")) return "mixed";
  if (outputs.every((output) => STORED_DATE.test(output))) return { type: "dates" };
  const type = outputs.every((output) => DATED_TEXT.test(output)) ? "dated text" : "text";
  const takesNumbers = conversions.some(({ given }) => typeof given === "number");
  return { type, takesNumbers, casing: casingOf(conversions.filter(({ output }) => hasCase(output))) };
}

function casingOf(conversions: readonly Conversion[]): Kind["casing"] {
  if (conversions.length === 0) return undefined;
  const applies = (change: (text: string) => string): boolean =>
    conversions.every(({ output }) => output === change(String(output))) &&
    conversions.some(({ given, output }) => hasCase(given) && output !== given && output === change(given));
  if (applies((text) => text.toLowerCase())) return "lower";
  return applies((text) => text.toUpperCase()) ? "upper" : "kept";
}
