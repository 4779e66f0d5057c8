// Unwraps the ids, dates and numbers that `mongoexport` writes in MongoDB's Extended JSON.
import { storedDateOf } from "../../../shared/client/collections/values/dates.ts";
import { asFields, isObject } from "../../../shared/json.ts";
import { fitsNumber } from "../typed-json.ts";

const ASSUMPTION = "MongoDB's types are read as plain values";
const NUMBER = /^\$number(?:Int|Long|Double|Decimal)$/;

/** At any depth, and in place. */
export function unwrapMongo(value: unknown, assume: (assumption: string) => void): unknown {
  if (!isObject(value)) return value;
  const root: unknown[] = [value];
  const waiting: object[] = [root];
  for (const parent of waiting)
    for (const [name, part] of Object.entries(parent)) {
      if (!isObject(part)) continue;
      const plain = plainOf(part);
      if (plain === undefined) waiting.push(part);
      else {
        Reflect.set(parent, name, plain);
        assume(ASSUMPTION);
      }
    }
  return root[0];
}

/** A cell of its CSV. */
export function withoutObjectId(cell: string, assume: (assumption: string) => void): string {
  const id = /^ObjectId\(([\da-f]{24})\)$/.exec(cell)?.[1];
  if (id !== undefined) assume(ASSUMPTION);
  return id ?? cell;
}

function plainOf(wrapper: object): string | number | undefined {
  const [type = "", other] = Object.keys(wrapper);
  if (other !== undefined) return undefined;
  const value = asFields(wrapper)[type];
  if (type === "$date") return dateOf(isObject(value) ? Number(asFields(value)["$numberLong"]) : value);
  if (typeof value !== "string") return undefined;
  // As text, a long number keeps its digits.
  if (NUMBER.test(type)) return fitsNumber(value) ? Number(value) : value;
  return type === "$oid" ? value : undefined;
}

function dateOf(value: unknown): string | undefined {
  if (typeof value === "number") return storedDateOf(value);
  return typeof value === "string" ? value : undefined;
}
