// Helpers shared by the hash, set, sorted set and list commands.
import { parseInteger, parseOptions, type Arg, type Args } from "../arguments.ts";
import type { WorkingSet } from "../keyspace/working-set.ts";
import { compileGlob } from "../glob.ts";
import { doubleText, RedisError, type Reply } from "../resp.ts";

/** A count that must not be negative. @throws RedisError */
export function countOf(arg: string, error = "ERR value is out of range, must be positive"): number {
  const count = Number(parseInteger(arg, error));
  if (count < 0) throw new RedisError(error);
  return count;
}

/** Removes members of a collection, or fields of a hash. Returns how many there were. */
export function remove(type: "hash" | "set" | "zset", [key, ...members]: Args, data: WorkingSet): number {
  const items = data.value(key, type);
  const count = members.filter((member) => items?.delete(member)).length;
  if (items !== undefined && count > 0) data.replace(key, items);
  return count;
}

const SCAN_OPTIONS: Readonly<Record<string, number>> = { match: 1, count: 1 };

function checkCursor(cursor = ""): void {
  if (!/^\d{1,20}$/.test(cursor) || BigInt(cursor) >= 2n ** 64n) throw new RedisError("ERR invalid cursor");
}

/** `cursor [MATCH pattern] [COUNT count]`, and the options in `more`. @throws RedisError */
export function scanOptions([cursor = "", ...args]: Args, more: Readonly<Record<string, number>> = {}) {
  checkCursor(cursor);
  const { match, count, type } = parseOptions(args, { ...SCAN_OPTIONS, ...more });
  const [pattern = "*", number = "10"] = [match?.[0], count?.[0]];
  if (parseInteger(number) < 1n) throw new RedisError("ERR syntax error");
  return { cursor, pattern, matches: compileGlob(pattern), count: Number(number), type: type?.[0]?.toLowerCase() };
}

/** HSCAN, SSCAN and ZSCAN. All members come in one reply, as in Redis for small collections. */
export function scanned(args: Args, read: () => Iterable<string | readonly [string, string | number]>): Reply {
  checkCursor(args[0]);
  const items = [...read()];
  if (items.length === 0) return ["0", []];
  const { matches } = scanOptions(args);
  const found = items.filter((item) => matches(typeof item === "string" ? item : item[0])).flat();
  return ["0", found.map((each) => (typeof each === "number" ? doubleText(each) : each))];
}

/**
 * Parses a range of indexes, and returns a function that selects it. Both ends are inclusive, and
 * negative indexes count from the end. @throws RedisError
 */
export function sliceOf(from: Arg, to: Arg): <Item>(items: readonly Item[]) => Item[] {
  const indexes = [from, to].map((arg) => Number(parseInteger(arg)));
  return (items) => {
    const [first = 0, last = 0] = indexes.map((index) => (index < 0 ? items.length + index : index));
    return items.slice(Math.max(0, first), Math.max(0, last + 1));
  };
}
