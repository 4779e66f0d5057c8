// Tells whether two results of a live query are equal. It keeps only a digest, because the loop may
// change what it gets.
import { createHash, type Hash } from "node:crypto";
import { types } from "node:util";

/** Also ends the walk of a cycle. */
const DEPTH_MAX = 100;

/** @returns undefined unless it consists of primitives, arrays, plain objects and dates */
export function digestOfPlainData(data: unknown): string | undefined {
  const hash = createHash("sha256");
  return add(hash, data, 0) ? hash.digest("base64") : undefined;
}

/** @returns whether it is plain */
function add(hash: Hash, data: unknown, depth: number): boolean {
  if (typeof data === "function" || typeof data === "symbol" || depth > DEPTH_MAX) return false;
  if (typeof data !== "object" || data === null) {
    const text = typeof data === "string" ? JSON.stringify(data) : Object.is(data, -0) ? "-0" : String(data);
    hash.update(`${typeof data} ${text};`);
    return true;
  }
  const kind = kindOf(data);
  if (kind === undefined) return false;
  const names = Reflect.ownKeys(data);
  hash.update(`${kind} ${names.length};`);
  return names.every((name) => {
    const property = Object.getOwnPropertyDescriptor(data, name) as PropertyDescriptor;
    return "value" in property && add(hash, name, depth) && add(hash, property.value, depth + 1);
  });
}

/** An instance of any other class may have state that no walk can see. */
function kindOf(data: object): string | undefined {
  const prototype: unknown = Object.getPrototypeOf(data);
  if (types.isProxy(data)) return undefined;
  if (prototype === Object.prototype || prototype === null) return "object";
  if (prototype === Array.prototype) return "array";
  return prototype === Date.prototype && types.isDate(data) ? `date ${data.getTime()}` : undefined;
}
