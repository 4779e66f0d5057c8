// What the commands of several types of collections share.
import { integerOf, optionsIn, type Words } from "../arguments.ts";
import type { Draft } from "../keyspace/working-set.ts";
import { matcherOf } from "../glob.ts";
import { doubleText, RedisError, type Reply } from "../resp.ts";

/** A count that must not be negative. @throws RedisError */
export function countOf(word: string, error = "ERR value is out of range, must be positive"): number {
  const count = Number(integerOf(word, error));
  if (count < 0) throw new RedisError(error);
  return count;
}

/** Removes members of a collection, or fields of a hash. Returns how many there were. */
export function remove(type: "hash" | "set" | "zset", [key, ...members]: Words, draft: Draft): number {
  const items = draft.value(key, type);
  const count = members.filter((member) => items?.delete(member)).length;
  if (items !== undefined && count > 0) draft.replace(key, items);
  return count;
}

const SCAN_OPTIONS: Readonly<Record<string, number>> = { match: 1, count: 1 };

/** `cursor [MATCH pattern] [COUNT count]`, and the options in `more`. @throws RedisError */
export function scanOptions([cursor = "", ...words]: Words, more: Readonly<Record<string, number>> = {}) {
  if (!/^\d{1,20}$/.test(cursor) || BigInt(cursor) >= 2n ** 64n) throw new RedisError("ERR invalid cursor");
  const { match, count, type } = optionsIn(words, { ...SCAN_OPTIONS, ...more });
  const [pattern = "*", number = "10"] = [match?.[0], count?.[0]];
  if (integerOf(number) < 1n) throw new RedisError("ERR syntax error");
  return { cursor, pattern, matches: matcherOf(pattern), count: Number(number), type: type?.[0]?.toLowerCase() };
}

/** HSCAN, SSCAN and ZSCAN. All members come in one reply, as in Redis for small collections. */
export function scanned(words: Words, items: Iterable<string | readonly [string, string | number]>): Reply {
  const { matches } = scanOptions(words);
  const found = [...items].filter((item) => matches(typeof item === "string" ? item : item[0])).flat();
  return ["0", found.map((each) => (typeof each === "number" ? doubleText(each) : each))];
}

/** The items between two positions, both included. Negative positions count from the end. */
export function slice<Item>(items: readonly Item[], from: string | undefined, to: string | undefined): Item[] {
  const [first, last] = [from, to].map((word) => {
    const index = Number(integerOf(word));
    return index < 0 ? items.length + index : index;
  });
  return items.slice(Math.max(0, first ?? 0), Math.max(0, (last ?? 0) + 1));
}
