// Parses command arguments: keys, integers, options and expiry times.
import type { PutOptions } from "../../shared/client/values/options.ts";
import { TIME_MS_MAX, TTL_MS_MAX } from "../../shared/limits.ts";
import { RedisError, textOf } from "./resp.ts";
import { encodeValue } from "./keyspace/values.ts";

export type Args = readonly string[];
/** An argument. Each command declares how many it has, so most are never undefined. */
export type Arg = string | undefined;

/** @throws RedisError if the bytes are not text */
export function keyOf(arg: Arg): string {
  const key = textOf(arg ?? "");
  if (key === undefined) throw new RedisError("BAD_REQUEST the key is not UTF-8 text, as keys have to be here");
  return key;
}

export const NOT_AN_INTEGER = "ERR value is not an integer or out of range";

/** @throws RedisError if it is not a 64-bit integer */
export function parseInteger(arg: Arg = "", error = NOT_AN_INTEGER): bigint {
  if (/^(?:0|-?[1-9]\d{0,18})$/.test(arg) && BigInt.asIntN(64, BigInt(arg)) === BigInt(arg)) return BigInt(arg);
  throw new RedisError(error);
}

const FLOAT = /^[+-]?(?:inf(?:inity)?|(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)$/i;

/** A decimal number, or `inf`. @throws RedisError */
export function parseDouble(arg: Arg = "", error = "ERR value is not a valid float"): number {
  if (!FLOAT.test(arg)) throw new RedisError(error);
  return Number(arg.replace(/inf(?:inity)?/i, "Infinity"));
}

/** Matches a keyword, ignoring case. @throws RedisError */
export function parseChoice<Choice extends string>(arg: Arg, ...choices: readonly Choice[]): Choice {
  const choice = choices.find((each) => each === arg?.toLowerCase());
  if (choice !== undefined) return choice;
  throw new RedisError("ERR syntax error");
}

/**
 * Parses options such as `NX` or `COUNT 10` into their arguments, by lower-case name.
 * @param known The number of arguments of each option.
 * @throws RedisError on an unknown or incomplete option
 */
export function parseOptions<Name extends string>(
  args: Args,
  known: Readonly<Record<Name, number>>,
): { readonly [Each in Name]?: Args } {
  const options: Record<string, Args> = {};
  for (let at = 0; at < args.length;) {
    const name = (args[at] ?? "").toLowerCase();
    const end = Object.hasOwn(known, name) ? at + 1 + known[name as Name] : Infinity;
    if (end > args.length) throw new RedisError("ERR syntax error");
    options[name] = args.slice(at + 1, end);
    at = end;
  }
  return options as { readonly [Each in Name]?: Args };
}

/** Seconds or ms, as a TTL or as a Unix time. */
const UNITS = {
  ex: { ms: 1_000n, isPointInTime: false },
  px: { ms: 1n, isPointInTime: false },
  exat: { ms: 1_000n, isPointInTime: true },
  pxat: { ms: 1n, isPointInTime: true },
} as const;
export type TimeUnit = keyof typeof UNITS;
/** The expiry options, for `parseOptions`. */
export const TIMES: Readonly<Record<TimeUnit, 1>> = { ex: 1, px: 1, exat: 1, pxat: 1 };

export type Lifetime = { readonly ttlMs: number } | { readonly expiresAt: Date };

/** @param command Its name, for the error. @throws RedisError if the time is invalid */
export function parseLifetime(unit: TimeUnit, arg: Arg, command: string): Lifetime {
  const { ms, isPointInTime } = UNITS[unit];
  const time = parseInteger(arg) * ms;
  if (time > 0n && time <= TTL_MS_MAX && !isPointInTime) return { ttlMs: Number(time) };
  // A TTL above the cluster's limit still fits as an absolute time.
  const expiresAt = isPointInTime ? time : BigInt(Date.now()) + time;
  if (time <= 0n || expiresAt >= 2n ** 63n) throw new RedisError(`ERR invalid expire time in '${command}' command`);
  return { expiresAt: new Date(Math.min(Number(expiresAt), TIME_MS_MAX)) };
}

/**
 * For EXPIRE: a time in the past deletes the key. Like Redis, refuses a time that overflows 64 bits
 * in ms. @throws RedisError
 */
export function parseExpire(unit: TimeUnit, arg: Arg, command: string): Lifetime {
  const time = parseInteger(arg) * UNITS[unit].ms;
  const isPast = time <= 0n && BigInt.asIntN(64, time) === time;
  return isPast ? { expiresAt: new Date(1) } : parseLifetime(unit, arg, command);
}

/** @throws RedisError if there is more than one of these options */
export function checkExclusive(options: Readonly<Record<string, Args | undefined>>): void {
  if (Object.values(options).filter((each) => each !== undefined).length > 1) throw new RedisError("ERR syntax error");
}

/**
 * Parses `EX s`, `PX ms`, `EXAT s` or `PXAT ms`, if present.
 * @param options Mutually exclusive options, such as these and KEEPTTL.
 */
export function parseLifetimeOption(options: Readonly<Record<string, Args>>, command: string): Lifetime | undefined {
  checkExclusive(options);
  const [[unit, [time]] = ["", []]] = Object.entries(options);
  return Object.hasOwn(TIMES, unit) ? parseLifetime(unit as TimeUnit, time, command) : undefined;
}

const SET_OPTIONS = { nx: 0, xx: 0, ifeq: 1, get: 0, keepttl: 0, ...TIMES };

/**
 * `[NX | XX | IFEQ value] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`.
 * @param command Its name, for the error. @throws RedisError
 */
export function parseSetOptions(args: Args, command = "set"): PutOptions {
  const { nx, xx, ifeq, get, ...lifetime } = parseOptions(args, SET_OPTIONS);
  checkExclusive({ nx, xx, ifeq });
  return {
    ...(nx && { ifAbsent: true }),
    ...(xx && { ifPresent: true }),
    ...(ifeq && { ifValue: encodeValue(ifeq[0] ?? "") }),
    ...(get && { previous: true }),
    ...(lifetime.keepttl && { keepTtl: true }),
    ...parseLifetimeOption(lifetime, command),
  };
}
