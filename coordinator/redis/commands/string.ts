// String commands, including counters.
import { VALUE_BYTES_MAX_CEILING } from "../../../shared/limits.ts";
import {
  checkExclusive,
  parseInteger,
  parseLifetimeOption,
  parseOptions,
  parseSetOptions,
  TIMES,
  type Arg,
  type Args,
} from "../arguments.ts";
import { addDecimals } from "../decimal.ts";
import { ALL, EVERY_SECOND, type DataCommands } from "./data-command.ts";
import { remainingMs, type WorkingSet } from "../keyspace/working-set.ts";
import { OK } from "../replies.ts";
import { binaryOf, RedisError, type Reply } from "../resp.ts";

export const STRING_COMMANDS: DataCommands = {
  get: { arity: 2, run: ([key], data) => data.value(key, "string") ?? null },
  mget: { arity: -2, keys: ALL, run: (keys, data) => keys.map((key) => stringOrNull(data.get(key)?.value)) },
  strlen: { arity: 2, run: ([key], data) => data.value(key, "string")?.length ?? 0 },
  getrange: { arity: 4, run: getrange },
  substr: { arity: 4, run: getrange },
  set: { arity: -3, writes: true, run: set },
  setnx: { arity: 3, writes: true, run: ([key, value], data) => (set([key, value, "nx"], data) === OK ? 1 : 0) },
  setex: { arity: 4, writes: true, run: ([key, time, value], data) => set([key, value, "ex", time], data, "setex") },
  psetex: { arity: 4, writes: true, run: ([key, ms, value], data) => set([key, value, "px", ms], data, "psetex") },
  getset: { arity: 3, writes: true, run: (args, data) => set([...args, "get"], data) },
  getdel: { arity: 2, writes: true, run: getdel },
  getex: { arity: -2, writes: true, run: getex },
  mset: { arity: -3, keys: EVERY_SECOND, writes: true, run: mset },
  msetnx: { arity: -3, keys: EVERY_SECOND, writes: true, run: msetnx },
  append: { arity: 3, writes: true, run: append },
  setrange: { arity: 4, writes: true, run: setrange },
  incr: { arity: 2, writes: true, run: ([key], data) => increment(key, 1n, data) },
  decr: { arity: 2, writes: true, run: ([key], data) => increment(key, -1n, data) },
  incrby: { arity: 3, writes: true, run: ([key, by], data) => increment(key, parseInteger(by), data) },
  decrby: { arity: 3, writes: true, run: ([key, by], data) => increment(key, negative(by), data) },
  incrbyfloat: { arity: 3, writes: true, run: incrbyfloat },
};

/** MGET returns nil for a collection. */
export function stringOrNull(value: unknown): string | null {
  return typeof value === "string" ? value : null;
}

/** Both ends are inclusive. Negative offsets count from the end. */
function getrange([key, from, to]: Args, data: WorkingSet): Reply {
  const [first, last] = [Number(parseInteger(from)), Number(parseInteger(to))];
  const value = data.value(key, "string") ?? "";
  if (first < 0 && last < 0 && first > last) return "";
  const place = (index: number): number => (index < 0 ? Math.max(0, value.length + index) : index);
  return value.slice(place(first), place(last) + 1);
}

/** `SET key value [NX | XX | IFEQ value] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]` */
function set([key, value = "", ...more]: readonly Arg[], data: WorkingSet, command = "set"): Reply {
  const options = parseSetOptions(more as Args, command);
  const { ifAbsent, ifPresent, ifValue, keepTtl, previous, ...lifetime } = options;
  // A blind write stays out of the read set, so it cannot conflict.
  const isBlind = !(ifAbsent ?? ifPresent ?? ifValue ?? keepTtl ?? previous);
  const item = isBlind ? undefined : data.get(key);
  const before = previous === true || ifValue !== undefined ? (data.value(key, "string") ?? null) : null;
  const holds =
    (ifAbsent !== true || item === undefined) &&
    (ifPresent !== true || item !== undefined) &&
    (ifValue === undefined || before === binaryOf(ifValue));
  if (holds) data.put(key, { ...(keepTtl === true ? item : lifetime), value });
  return previous === true ? before : holds ? OK : null;
}

function getdel([key]: Args, data: WorkingSet): Reply {
  const value = data.value(key, "string");
  if (value !== undefined) data.put(key, undefined);
  return value ?? null;
}

/** `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]` */
function getex([key, ...args]: Args, data: WorkingSet): Reply {
  const options = parseOptions(args, { persist: 0, ...TIMES });
  checkExclusive(options);
  const value = data.value(key, "string");
  if (value === undefined) return null;
  const lifetime = parseLifetimeOption(options, "getex");
  const losesExpiry = options.persist !== undefined && remainingMs(data.get(key) ?? {}) < Infinity;
  if (lifetime !== undefined || losesExpiry) data.put(key, { value, ...lifetime });
  return value;
}

function mset(args: Args, data: WorkingSet): Reply {
  for (const [key, value] of pairsOf(args, "mset")) data.put(key, { value });
  return OK;
}

function msetnx(args: Args, data: WorkingSet): Reply {
  const pairs = pairsOf(args, "msetnx");
  if (pairs.some(([key]) => data.get(key) !== undefined)) return 0;
  for (const [key, value] of pairs) data.put(key, { value });
  return 1;
}

/** @param command Its name, for the error. @throws RedisError on an odd number of arguments */
export function pairsOf(args: Args, command: string): (readonly [string, string])[] {
  if (args.length % 2 !== 0) throw new RedisError(`ERR wrong number of arguments for '${command}' command`);
  return Array.from({ length: args.length / 2 }, (_, at) => [args[2 * at] ?? "", args[2 * at + 1] ?? ""]);
}

function append([key, more = ""]: Args, data: WorkingSet): Reply {
  const value = (data.value(key, "string") ?? "") + more;
  data.replace(key, value);
  return value.length;
}

/** If the value is shorter than the offset, the gap is filled with zeros. */
function setrange([key, from, part = ""]: Args, data: WorkingSet): Reply {
  const offset = Number(parseInteger(from));
  if (offset < 0) throw new RedisError("ERR offset is out of range");
  const before = data.value(key, "string") ?? "";
  if (part === "") return before.length;
  if (offset + part.length > VALUE_BYTES_MAX_CEILING)
    throw new RedisError("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  const value = before.slice(0, offset).padEnd(offset, "\0") + part + before.slice(offset + part.length);
  data.putDerived(key, { ...data.get(key), value });
  return value.length;
}

function increment(key: Arg, by: bigint, data: WorkingSet): Reply {
  const sum = addIntegers(data.value(key, "string") ?? "0", by);
  data.replace(key, String(sum));
  return sum;
}

export const OVERFLOW = "ERR increment or decrement would overflow";

/** @throws RedisError if the value is not an integer, or the sum overflows 64 bits */
export function addIntegers(value: string, by: bigint, error?: string): bigint {
  const sum = parseInteger(value, error) + by;
  if (BigInt.asIntN(64, sum) === sum) return sum;
  throw new RedisError(OVERFLOW);
}

/** @throws RedisError if the result overflows 64 bits */
export function negative(arg: Arg): bigint {
  const number = -parseInteger(arg);
  if (BigInt.asIntN(64, number) === number) return number;
  throw new RedisError("ERR decrement would overflow");
}

function incrbyfloat([key, by = ""]: Args, data: WorkingSet): Reply {
  const sum = addDecimals(data.value(key, "string") ?? "0", by);
  data.replace(key, sum);
  return sum;
}
