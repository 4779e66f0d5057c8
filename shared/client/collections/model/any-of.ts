// `anyOf`: several values for a `by` field of a query. Its result has a symbol, so no parsed
// request can pass for one. The symbol is a built-in one, which all copies of the library share.
import { types } from "node:util";
import { badRequest } from "../../../errors.ts";
import { isObject } from "../../../json.ts";
import { kindOf } from "../../values/options.ts";
import type { AnyOf } from "./types.ts";

/**
 * Selects several groups of a sorted index, like SQL's `IN`. They are listed in one order.
 *
 * Each record appears once. With `anyOf` in two fields, each combination is a group. Every page
 * reads from every group, and a count fetches all their index entries.
 * @param values Up to 1,000. An empty array selects nothing.
 * @example
 * const { items } = await users.list("byCity", { city: anyOf(["Rome", "Oslo"]) });
 */
export function anyOf<const Value>(values: readonly Value[] | ReadonlySet<Value>): AnyOf<Value> {
  if (!Array.isArray(values) && !types.isSet(values))
    throw badRequest(`anyOf needs an array or a Set of values, not ${kindOf(values)}`);
  return { [Symbol.toStringTag]: "AnyOf", values: [...new Set<Value>(values)] };
}

export function isAnyOf(value: unknown): value is AnyOf<unknown> {
  return isObject(value) && Symbol.toStringTag in value && value[Symbol.toStringTag] === "AnyOf";
}
