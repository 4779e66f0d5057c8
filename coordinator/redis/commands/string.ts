// Commands for strings and counters.
import { VALUE_BYTES_MAX_CEILING } from "../../../shared/limits.ts";
import { integerOf, lifetimeIn, optionsIn, setOptions, TIMES, type Word, type Words } from "../arguments.ts";
import { sumOf } from "../decimal.ts";
import { ALL, EVERY_SECOND, type DataCommands, type Draft } from "../keyspace/working-set.ts";
import { OK } from "../replies.ts";
import { binaryOf, RedisError, type Reply } from "../resp.ts";

export const STRING_COMMANDS: DataCommands = {
  get: { arity: 2, run: ([key], draft) => draft.value(key, "string") ?? null },
  mget: { arity: -2, keys: ALL, run: (keys, draft) => keys.map((key) => stringOrNull(draft.get(key)?.value)) },
  strlen: { arity: 2, run: ([key], draft) => draft.value(key, "string")?.length ?? 0 },
  getrange: { arity: 4, run: getrange },
  substr: { arity: 4, run: getrange },
  set: { arity: -3, writes: true, run: set },
  setnx: { arity: 3, writes: true, run: ([key, value], draft) => (set([key, value, "nx"], draft) === OK ? 1 : 0) },
  setex: { arity: 4, writes: true, run: ([key, time, value], draft) => set([key, value, "ex", time], draft, "setex") },
  psetex: { arity: 4, writes: true, run: ([key, ms, value], draft) => set([key, value, "px", ms], draft, "psetex") },
  getset: { arity: 3, writes: true, run: (words, draft) => set([...words, "get"], draft) },
  getdel: { arity: 2, writes: true, run: getdel },
  getex: { arity: -2, writes: true, run: getex },
  mset: { arity: -3, keys: EVERY_SECOND, writes: true, run: mset },
  msetnx: { arity: -3, keys: EVERY_SECOND, writes: true, run: msetnx },
  append: { arity: 3, writes: true, run: append },
  setrange: { arity: 4, writes: true, run: setrange },
  incr: { arity: 2, writes: true, run: ([key], draft) => increment(key, 1n, draft) },
  decr: { arity: 2, writes: true, run: ([key], draft) => increment(key, -1n, draft) },
  incrby: { arity: 3, writes: true, run: ([key, by], draft) => increment(key, integerOf(by), draft) },
  decrby: { arity: 3, writes: true, run: ([key, by], draft) => increment(key, negative(by), draft) },
  incrbyfloat: { arity: 3, writes: true, run: incrbyfloat },
};

/** For MGET, collections are nothing. */
export function stringOrNull(value: unknown): string | null {
  return typeof value === "string" ? value : null;
}

/** Both positions are included. Negative positions count from the end of the value. */
function getrange([key, from, to]: Words, draft: Draft): Reply {
  const [first, last] = [Number(integerOf(from)), Number(integerOf(to))];
  const value = draft.value(key, "string") ?? "";
  if (first < 0 && last < 0 && first > last) return "";
  const place = (index: number): number => (index < 0 ? Math.max(0, value.length + index) : index);
  return value.slice(place(first), place(last) + 1);
}

/** `SET key value [NX | XX | IFEQ value] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]` */
function set([key, value = "", ...more]: readonly Word[], draft: Draft, command = "set"): Reply {
  const options = setOptions(more as Words, command);
  const { ifAbsent, ifPresent, ifValue, keepTtl, previous, ...lifetime } = options;
  // Without a condition, the changes do not depend on what is there.
  const isBlind = !(ifAbsent ?? ifPresent ?? ifValue ?? keepTtl ?? previous);
  const item = isBlind ? undefined : draft.get(key);
  const before = previous === true || ifValue !== undefined ? (draft.value(key, "string") ?? null) : null;
  const holds =
    (ifAbsent !== true || item === undefined) &&
    (ifPresent !== true || item !== undefined) &&
    (ifValue === undefined || before === binaryOf(ifValue));
  if (holds) draft.put(key, { ...(keepTtl === true ? item : lifetime), value });
  return previous === true ? before : holds ? OK : null;
}

function getdel([key]: Words, draft: Draft): Reply {
  const value = draft.value(key, "string");
  if (value !== undefined) draft.put(key, undefined);
  return value ?? null;
}

/** `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]` */
function getex([key, ...words]: Words, draft: Draft): Reply {
  const lifetime = lifetimeIn(optionsIn(words, { persist: 0, ...TIMES }), "getex");
  const value = draft.value(key, "string");
  if (value !== undefined && words.length > 0) draft.put(key, { value, ...lifetime });
  return value ?? null;
}

function mset(words: Words, draft: Draft): Reply {
  for (const [key, value] of pairsOf(words, "mset")) draft.put(key, { value });
  return OK;
}

function msetnx(words: Words, draft: Draft): Reply {
  const pairs = pairsOf(words, "msetnx");
  if (pairs.some(([key]) => draft.get(key) !== undefined)) return 0;
  for (const [key, value] of pairs) draft.put(key, { value });
  return 1;
}

/** @param command Its name, for the error. @throws RedisError if one has no partner */
export function pairsOf(words: Words, command: string): (readonly [string, string])[] {
  if (words.length % 2 !== 0) throw new RedisError(`ERR wrong number of arguments for '${command}' command`);
  return Array.from({ length: words.length / 2 }, (_, at) => [words[2 * at] ?? "", words[2 * at + 1] ?? ""]);
}

function append([key, more = ""]: Words, draft: Draft): Reply {
  const value = (draft.value(key, "string") ?? "") + more;
  draft.replace(key, value);
  return value.length;
}

/** If the value is shorter than the offset, the gap is filled with zeros. */
function setrange([key, from, part = ""]: Words, draft: Draft): Reply {
  const offset = Number(integerOf(from));
  if (offset < 0) throw new RedisError("ERR offset is out of range");
  if (offset + part.length > VALUE_BYTES_MAX_CEILING)
    throw new RedisError("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  const before = draft.value(key, "string") ?? "";
  if (part === "") return before.length;
  const value = before.slice(0, offset).padEnd(offset, "\0") + part + before.slice(offset + part.length);
  draft.replace(key, value);
  return value.length;
}

function increment(key: Word, by: bigint, draft: Draft): Reply {
  const sum = sumOfIntegers(draft.value(key, "string") ?? "0", by);
  draft.replace(key, String(sum));
  return sum;
}

export const OVERFLOW = "ERR increment or decrement would overflow";

/** @throws RedisError if the value is no integer, or the sum has more than 64 bits */
export function sumOfIntegers(value: string, by: bigint, error?: string): bigint {
  const sum = integerOf(value, error) + by;
  if (BigInt.asIntN(64, sum) === sum) return sum;
  throw new RedisError(OVERFLOW);
}

/** @throws RedisError if it has no 64 bits */
export function negative(word: Word): bigint {
  const number = -integerOf(word);
  if (BigInt.asIntN(64, number) === number) return number;
  throw new RedisError("ERR decrement would overflow");
}

function incrbyfloat([key, by = ""]: Words, draft: Draft): Reply {
  const sum = sumOf(draft.value(key, "string") ?? "0", by);
  draft.replace(key, sum);
  return sum;
}
