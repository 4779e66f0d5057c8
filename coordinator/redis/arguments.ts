// Parses the arguments of commands into what the client library expects: keys, values, numbers and
// times.
import type { PutOptions } from "../../shared/client/options.ts";
import { TIME_MS_MAX, TTL_MS_MAX } from "../../shared/limits.ts";
import { RedisError, textOf } from "./resp.ts";
import { storedOf } from "./keyspace/values.ts";

export type Words = readonly string[];
/** An argument. Each command declares how many it has, so most are never undefined. */
export type Word = string | undefined;

/** @throws RedisError if the bytes are not text */
export function keyOf(word: Word): string {
  const key = textOf(word ?? "");
  if (key === undefined) throw new RedisError("BAD_REQUEST the key is not UTF-8 text, as keys have to be here");
  return key;
}

export const NO_INTEGER = "ERR value is not an integer or out of range";

/** @throws RedisError if it is not a 64-bit integer */
export function integerOf(word: Word = "", error = NO_INTEGER): bigint {
  if (/^(?:0|-?[1-9]\d{0,18})$/.test(word) && BigInt.asIntN(64, BigInt(word)) === BigInt(word)) return BigInt(word);
  throw new RedisError(error);
}

/** One of several words, whatever its case. @throws RedisError if it is none of them */
export function choiceOf<Choice extends string>(word: Word, ...choices: readonly Choice[]): Choice {
  const choice = choices.find((each) => each === word?.toLowerCase());
  if (choice !== undefined) return choice;
  throw new RedisError("ERR syntax error");
}

/**
 * Options such as `NX` or `COUNT 10`, by their names in lower case, with their arguments.
 * @param known How many arguments each one has.
 * @throws RedisError if there are others
 */
export function optionsIn<Name extends string>(
  words: Words,
  known: Readonly<Record<Name, number>>,
): { readonly [Each in Name]?: Words } {
  const options: Record<string, Words> = {};
  for (let at = 0; at < words.length;) {
    const name = (words[at] ?? "").toLowerCase();
    const end = Object.hasOwn(known, name) ? at + 1 + known[name as Name] : Infinity;
    if (end > words.length) throw new RedisError("ERR syntax error");
    options[name] = words.slice(at + 1, end);
    at = end;
  }
  return options as { readonly [Each in Name]?: Words };
}

/** How a time is given: in seconds or ms, from now or since 1970. */
const UNITS = {
  ex: { ms: 1_000n, isPointInTime: false },
  px: { ms: 1n, isPointInTime: false },
  exat: { ms: 1_000n, isPointInTime: true },
  pxat: { ms: 1n, isPointInTime: true },
} as const;
export type TimeUnit = keyof typeof UNITS;
/** For `optionsIn`. */
export const TIMES: Readonly<Record<TimeUnit, 1>> = { ex: 1, px: 1, exat: 1, pxat: 1 };

/** When a value expires. */
export type Lifetime = { readonly ttlMs: number } | { readonly expiresAt: Date };

/** @param command Its name, for the error. @throws RedisError if the time is invalid */
export function lifetimeOf(unit: TimeUnit, word: Word, command: string): Lifetime {
  const { ms, isPointInTime } = UNITS[unit];
  const time = Number(integerOf(word) * ms);
  if (time > 0 && time <= TTL_MS_MAX && !isPointInTime) return { ttlMs: time };
  // The cluster has no longer times to live, but it has later points in time.
  const expiresAt = isPointInTime ? time : Date.now() + time;
  if (time > 0 && expiresAt <= TIME_MS_MAX) return { expiresAt: new Date(expiresAt) };
  throw new RedisError(`ERR invalid expire time in '${command}' command`);
}

/**
 * For EXPIRE: a time in the past, from now or since 1970, deletes the key. Redis refuses those that
 * have no 64 bits in ms. @throws RedisError
 */
export function newLifetime(unit: TimeUnit, word: Word, command: string): Lifetime {
  const time = integerOf(word) * UNITS[unit].ms;
  const isPast = time <= 0n && BigInt.asIntN(64, time) === time;
  return isPast ? { expiresAt: new Date(1) } : lifetimeOf(unit, word, command);
}

/**
 * What one of the options `EX s`, `PX ms`, `EXAT s` and `PXAT ms` says, if there is one.
 * @param options With all others that exclude them. @param command Its name, for the error.
 * @throws RedisError
 */
export function lifetimeIn(options: Readonly<Record<string, Words>>, command: string): Lifetime | undefined {
  const [[unit, [time]] = ["", []], ...others] = Object.entries(options);
  if (others.length > 0) throw new RedisError("ERR syntax error");
  return Object.hasOwn(TIMES, unit) ? lifetimeOf(unit as TimeUnit, time, command) : undefined;
}

const SET_OPTIONS = { nx: 0, xx: 0, ifeq: 1, get: 0, keepttl: 0, ...TIMES };

/**
 * `[NX | XX | IFEQ value] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`.
 * @param command Its name, for the error. @throws RedisError
 */
export function setOptions(words: Words, command = "set"): PutOptions {
  const { nx, xx, ifeq, get, ...lifetime } = optionsIn(words, SET_OPTIONS);
  if ([nx, xx, ifeq].filter((each) => each !== undefined).length > 1) throw new RedisError("ERR syntax error");
  return {
    ...(nx && { ifAbsent: true }),
    ...(xx && { ifPresent: true }),
    ...(ifeq && { ifValue: storedOf(ifeq[0] ?? "") }),
    ...(get && { previous: true }),
    ...(lifetime.keepttl && { keepTtl: true }),
    ...lifetimeIn(lifetime, command),
  };
}
