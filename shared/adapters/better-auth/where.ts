// Evaluates Better Auth's `where`, order and pages as its SQL adapters do. All AND clauses must
// hold, and one of the OR clauses. Null passes no comparison with a value.
import type { CleanedWhere } from "better-auth/adapters";
import { badRequest } from "../../errors.ts";
import { type Fields, isObject } from "../../json.ts";
import { compareKeys } from "../../model/record.ts";
import { quotedKey } from "../../text.ts";
import { typedValue } from "./affinity.ts";
import type { Model } from "./schema.ts";

export type Where = readonly CleanedWhere[];
export type Row = Fields & { readonly id: string };

export interface Order {
  readonly field: string;
  readonly reverse: boolean;
}

export interface Page {
  readonly order?: Order | undefined;
  readonly offset?: number;
  readonly limit: number;
}

type Test = (stored: unknown, given: unknown) => boolean;

/** Rows that a sort holds beyond its page, before it drops some. */
const SORT_SPARE_ROWS = 1_000;

const onText =
  (method: "includes" | "startsWith" | "endsWith"): Test =>
  (stored, given) =>
    typeof given === "string" && (typeof stored === "string" ? stored : JSON.stringify(stored))[method](given);
const isAmong: Test = (stored, given) => [given].flat().includes(stored);

const OPERATORS = new Map<string, Test>([
  ["eq", (stored, given) => compare(stored, given) === 0],
  ["ne", (stored, given) => compare(stored, given) !== 0],
  ["lt", (stored, given) => compare(stored, given) < 0],
  ["lte", (stored, given) => compare(stored, given) <= 0],
  ["gt", (stored, given) => compare(stored, given) > 0],
  ["gte", (stored, given) => compare(stored, given) >= 0],
  ["in", isAmong],
  ["not_in", (stored, given) => !isAmong(stored, given)],
  ["contains", onText("includes")],
  ["starts_with", onText("startsWith")],
  ["ends_with", onText("endsWith")],
]);

export function equals(field: string, value: unknown): Where {
  return [{ field, operator: "eq", value }];
}

/** A clause's value as it would be stored. Better Auth only converts a single Date. */
export function valueOf(model: Model, { field, operator, value }: CleanedWhere): unknown {
  if (/^contains$|_with$/.test(operator)) return value;
  const stored = (one: unknown): unknown => {
    if (model.types.get(field) !== "date") return typedValue(model, field, one);
    const isTime = typeof one === "string" || typeof one === "number" || one instanceof Date;
    if (!isTime) return one;
    if (Number.isNaN(new Date(one).getTime())) throw badRequest(`compare ${field} with a valid date`);
    return new Date(one).toISOString();
  };
  return Array.isArray(value) ? value.map(stored) : stored(value);
}

/** @throws KvError BAD_REQUEST */
export function matcherOf(model: Model, where: Where): (row: Row) => boolean {
  const all = where.filter(({ connector }) => connector !== "OR").map((clause) => testOf(model, clause));
  const any = where.filter(({ connector }) => connector === "OR").map((clause) => testOf(model, clause));
  return (row) => all.every((holds) => holds(row)) && (any.length === 0 || any.some((holds) => holds(row)));
}

function testOf(model: Model, clause: CleanedWhere): (row: Row) => boolean {
  const { field, operator, mode } = clause;
  const test = OPERATORS.get(operator);
  if (!test) throw badRequest(`there is no operator ${quotedKey(operator)}, only ${[...OPERATORS.keys()].join(", ")}`);
  const fold = mode === "insensitive" && !/^[gl]te?$/.test(operator) ? lowerCase : (value: unknown): unknown => value;
  const given = fold(valueOf(model, clause));
  // A value that the caller forgot must not select the records without one.
  if (given === undefined) return () => false;
  const excludesNothing = operator === "not_in" && Array.isArray(given) && given.length === 0;
  const takesNull = excludesNothing || (operator === "eq" && given === null);
  return (row) => (row[field] === null ? takesNull : test(fold(row[field]), given));
}

function lowerCase(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(lowerCase);
  return typeof value === "string" ? value.toLowerCase() : value;
}

/** NaN for values of different types. */
function compare(one: unknown, other: unknown): number {
  if (typeof one !== typeof other) return Number.NaN;
  if (typeof one === "string") return compareKeys(one, other as string);
  return isObject(one) ? compareKeys(JSON.stringify(one), JSON.stringify(other)) : Number(one) - Number(other);
}

/** The order of an index: null comes first, and the id breaks ties. */
function sorted(rows: Row[], { field, reverse }: Order): Row[] {
  const ascending = (one: Row, other: Row): number =>
    Number(other[field] === null) - Number(one[field] === null) ||
    compare(one[field], other[field]) ||
    compareKeys(one.id, other.id);
  return rows.sort((one, other) => (reverse ? ascending(other, one) : ascending(one, other)));
}

/** Without an order, it stops reading at the end of the page. */
export async function pageOf(rows: AsyncIterable<Row>, { order, offset = 0, limit }: Page): Promise<Row[]> {
  const end = offset + limit;
  let kept: Row[] = [];
  for await (const row of rows) {
    kept.push(row);
    if (!order && kept.length >= end) break;
    if (order && kept.length >= 2 * end + SORT_SPARE_ROWS) kept = sorted(kept, order).slice(0, end);
  }
  return (order ? sorted(kept, order) : kept).slice(offset, end);
}

export async function countOf(rows: AsyncIterable<Row>): Promise<number> {
  let count = 0;
  for await (const _ of rows) count++;
  return count;
}
