// Picks the index for a `where`. A plan may select too many records, but never too few: the caller
// tests each one.
import type { Fields } from "../../json.ts";
import type { Index, Model } from "./schema.ts";
import { valueOf, type Where } from "./where.ts";

export type Plan =
  | { readonly kind: "ids"; readonly ids: readonly string[] }
  | { readonly kind: "unique"; readonly index: Index; readonly groups: readonly Fields[] }
  | {
      readonly kind: "groups";
      readonly index: Index;
      readonly groups: readonly Fields[];
      readonly range: { readonly from: unknown; readonly to: unknown };
      /** It has one group, and all of its range matches. */
      readonly isExact: boolean;
    }
  | { readonly kind: "scan" };

export function planOf(model: Model, where: Where): Plan {
  const alternatives = where.filter(({ connector }) => connector === "OR");
  const required = alternatives.length > 1 ? where.filter(({ connector }) => connector !== "OR") : where;
  const ids = choicesOf(model, required, "id", false);
  if (ids) return { kind: "ids", ids: ids.filter((id) => typeof id === "string") };
  for (const index of model.indexes) {
    const groups = groupsOf(model, required, index);
    if (!groups) continue;
    if (index.unique) return { kind: "unique", index, groups };
    const isExact = groups.length === 1 && where.length === index.by.length && !index.ignoreCase;
    const range = { from: boundOf(model, required, index, ["gt", "gte"]), to: boundOf(model, required, index, ["lt"]) };
    return { kind: "groups", index, groups, range, isExact };
  }
  return { kind: "scan" };
}

function groupsOf(model: Model, required: Where, { by, ignoreCase }: Index): Fields[] | undefined {
  let groups: Fields[] = [{}];
  for (const field of by) {
    const choices = choicesOf(model, required, field, ignoreCase);
    // Two lists would multiply.
    if (!choices || (choices.length > 1 && groups.length > 1)) return undefined;
    groups = groups.flatMap((group) => choices.map((value) => ({ ...group, [field]: value })));
  }
  return groups;
}

/** The distinct values that a field can have, if a clause lists them and an index can hold them. */
function choicesOf(model: Model, required: Where, field: string, ignoreCase: boolean): unknown[] | undefined {
  for (const clause of required) {
    const { operator, mode } = clause;
    if (clause.field !== field || !["eq", "in"].includes(operator) || (mode === "insensitive" && !ignoreCase)) continue;
    const value = valueOf(model, clause);
    const values = operator === "in" ? [value].flat() : [value];
    // Null and JSON can match, but no id is either.
    if (operator === "eq" && typeof value === "object" && field !== "id") continue;
    const fold = (one: unknown): unknown => (typeof one === "string" ? one.normalize("NFC").toLowerCase() : one);
    return [...new Set(ignoreCase ? values.map(fold) : values)].filter(isScalar);
  }
  return undefined;
}

function isScalar(value: unknown): boolean {
  return typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

function boundOf(model: Model, required: Where, { sort }: Index, operators: readonly string[]): unknown {
  const clause = required.find(({ field, operator }) => field === sort && operators.includes(operator));
  if (!clause) return undefined;
  const value = valueOf(model, clause);
  const isDate = model.types.get(clause.field) === "date";
  return (isDate ? typeof value === "string" : Number.isFinite(value)) ? value : undefined;
}
