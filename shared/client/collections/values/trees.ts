// Walks nested values without recursion, because JSON can be nested deeper than the stack allows.
import { types } from "node:util";
import { type Fields, isObject } from "../../../json.ts";

/**
 * Visits the fields of the first value at every depth, each with its counterpart in the second.
 * It only descends where both have an object, so it ends if either is JSON.
 * @returns whether the test holds for a pair, which may be the two values themselves
 */
export function somePair(first: unknown, second: unknown, test: (one: unknown, other: unknown) => boolean): boolean {
  const waiting = [first, second];
  while (waiting.length > 0) {
    const other = waiting.pop();
    const one = waiting.pop();
    if (test(one, other)) return true;
    if (one === other || !isObject(one) || !isObject(other)) continue;
    for (const name of namesIn(one)) waiting.push((one as Fields)[name], ownField(other, name));
  }
  return false;
}

/** The indexes of an array stay numbers, which is several times faster. */
function namesIn(value: object): Iterable<string | number> {
  return Array.isArray(value) ? value.keys() : Object.keys(value);
}

export function ownField(fields: object, name: string | number): unknown {
  return Object.hasOwn(fields, name) ? (fields as Fields)[name] : undefined;
}

/** Compares parsed JSON. The order of fields does not matter. */
export function isSameJson(first: unknown, second: unknown): boolean {
  return !somePair(first, second, (one, other) =>
    isObject(one) && isObject(other)
      ? Array.isArray(one) !== Array.isArray(other) || Object.keys(one).length !== Object.keys(other).length
      : one !== other,
  );
}

export function depthOf(json: unknown): number {
  let depth = 0;
  for (let level = [json].filter(isObject); level.length > 0; depth++)
    level = level.flatMap((value): unknown[] => Object.values(value)).filter(isObject);
  return depth;
}

export function hasToJson(value: unknown): value is { toJSON(): unknown } {
  return isObject(value) && typeof (value as Fields)["toJSON"] === "function";
}

/**
 * Replaces what a schema has added to its input by copies, in place. A schema may put the same
 * default into every record, and a change of one record would then reach all others.
 * @param input Without one, all fields are copied.
 */
export function unshare(output: object, input?: unknown): void {
  const waiting = [output, input];
  let copies: Map<object, object> | undefined;
  while (waiting.length > 0) {
    const source = waiting.pop() as Fields | undefined;
    const target = waiting.pop() as Fields;
    if (target === source) continue;
    for (const name of namesIn(target)) {
      const part = target[name];
      if (!isObject(part)) continue;
      const given = source?.[name];
      if (isObject(given)) waiting.push(part, given);
      else if (isPlain(part)) {
        // The map ends a cycle.
        const known = (copies ??= new Map()).get(part) as object | undefined;
        const copy = known ?? (Array.isArray(part) ? part.slice() : { ...part });
        copies.set(part, copy);
        Reflect.set(target, name, copy);
        if (!known) waiting.push(copy, undefined);
      } else if (given === undefined && types.isDate(part) && part.constructor.name === "Date")
        Reflect.set(target, name, new Date(part));
    }
  }
}

/** An array or an object literal that can be changed. Under Jest, it is from another realm. */
function isPlain(value: object): boolean {
  if (hasToJson(value) || Object.isFrozen(value)) return false;
  return Array.isArray(value) || Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null;
}
