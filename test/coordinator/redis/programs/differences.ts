// The known differences from Redis. docs/redis.md and docs/reference/redis.md list them.
import { isUtf8 } from "node:buffer";
import { isDeepStrictEqual } from "node:util";
import { doubleText } from "../../../../coordinator/redis/resp.ts";
import * as limits from "../../../../shared/limits.ts";
import { itemsOf, textOf, type Typed } from "./connection.ts";
import { CLOCK_TOLERANCE_MS, FIRST_DATE_MS } from "./words.ts";

/** The commands that no program sends, by the reason. */
export const NOT_COMPARED: Readonly<Record<string, string>> = {
  "Redis 7.0 does not have it": "delex",
  "the reply describes the server": "auth config function info",
  "the connection stops answering requests one by one": "quit psubscribe pubsub punsubscribe subscribe unsubscribe",
};

export interface Request {
  readonly words: readonly string[];
  /** What Redis gets instead. A script that fails changes nothing here, so Redis only fails. */
  readonly onRedis?: readonly string[];
  /** The commands whose replies a script returns. */
  readonly calls?: readonly (readonly string[])[];
}

export function nameOf(words: readonly string[]): string {
  return words[0]?.toLowerCase() ?? "";
}

export function isValidKey(key: string): boolean {
  return key !== "" && key.length <= limits.KEY_BYTES_MAX && isUtf8(Buffer.from(key, "latin1"));
}

/** Redis 7.0 has no blocking commands in scripts. Here they work, as in later versions. */
export function isForScripts(words: readonly string[]): boolean {
  return !nameOf(words).startsWith("b");
}

/** The commands that bring both servers into the same state again. */
export function followUpOf(words: readonly string[]): (readonly string[])[] {
  const [, first = ""] = words;
  // Each server pops other members.
  if (nameOf(words) === "spop" && isValidKey(first))
    return [
      ["scard", first],
      ["del", first],
    ];
  // After a refused SELECT, commands on keys fail.
  return nameOf(words) === "select" && !/^(?:\d|1[0-5])$/.test(first) ? [["select", "0"]] : [];
}

/** What a program has sent so far. */
export interface Usage {
  readonly keys: ReadonlySet<string>;
  /** As stored in a collection. */
  readonly bytes: number;
}

export function storedBytes(words: readonly string[]): number {
  const padding = nameOf(words) === "setrange" ? Math.max(Number(words[2]) || 0, 0) : 0;
  const escaped = words.map((word) => JSON.stringify(word).replace(/[\x80-\xff]/g, "\\udc80"));
  return padding + escaped.join(",").length;
}

const SEVERAL_KEYS =
  /^(?:exec|eval.*|mset|msetnx|rename.*|copy|.*store|.*move|.*poplpush|b.*pop.*|sinter|sunion|sdiff)$/;

/**
 * Whether the port has refused a request at one of its limits, and the program can have reached
 * that limit. Redis does not get such a request, so the test sees that it has changed nothing.
 */
export function isRefusal({ words }: Request, reply: Typed, { keys, bytes }: Usage): boolean {
  if (typeof reply !== "string") return false;
  if (/^-(?:EXECABORT .*)?(?:BAD_REQUEST|TOO_LARGE) .*key/.test(reply) && ![...keys].every(isValidKey)) return true;
  if (!/^-(?:EXECABORT .*)?(?:TOO_LARGE|NOPERM a script takes|BAD_REQUEST a transaction has at most)/.test(reply))
    return false;
  if (!SEVERAL_KEYS.test(nameOf(words))) return bytes > limits.VALUE_BYTES_MAX_DEFAULT;
  // A value can have been copied to each of the common keys.
  const keysMax = /^e(?:val|xec)/.test(nameOf(words)) ? limits.ATOMIC_BATCH_KEYS : limits.ATOMIC_KEYS_MAX; // EXEC may have a script
  return keys.size > keysMax || 3 * bytes > limits.ATOMIC_BYTES_MAX;
}

/** INCR reads a key again to learn why it failed. A later request of its pipeline may change it. */
export function isOvertaken({ words }: Request, real: Typed, ours: Typed): boolean {
  return (
    /^(?:in|de)cr(?:by)?$/.test(nameOf(words)) && [real, ours].every((reply) => NOT_A_COUNTER.test(reply as string))
  );
}

/** After `diverged`, the servers rightly have different data, so the program ends. */
export type Verdict = "same" | "diverged" | "wrong";

/** @param queued For EXEC, the requests of its transaction. */
export function judge(request: Request, real: Typed, ours: Typed, queued: readonly Request[] = []): Verdict {
  if (isDeepStrictEqual(real, ours)) return "same";
  const { words, calls } = request;
  const parts = nameOf(words) === "exec" ? queued : calls?.map((call) => ({ words: call }));
  if (parts === undefined || typeof real === "string" || itemsOf(ours).length !== real.items.length) {
    if (hasDiverged(words, real, ours)) return "diverged";
    return isEquivalent(words, real, ours) ? "same" : "wrong";
  }
  const verdicts = parts.map((part, at) =>
    // They do not see the changes of their transaction.
    /^(?:scan|keys|dbsize)$/.test(nameOf(part.words))
      ? "same"
      : judge(part, real.items[at] ?? "", itemsOf(ours)[at] ?? ""),
  );
  return verdicts.find((verdict) => verdict !== "same") ?? "same";
}

function hasDiverged(words: readonly string[], real: Typed, ours: Typed): boolean {
  const name = nameOf(words);
  // The two servers cannot agree on which of two times beyond our last one is later.
  if (/^p?expire(?:at)?$/.test(name))
    return words.length > 3 && Number(words[2]) > limits.TIME_MS_MAX && textOf(real) === "1";
  if (!name.endsWith("incrbyfloat")) return false;
  // Redis computes with long doubles, which have a larger range.
  if (/e-?(?:999|324)$/.test(words.at(-1) ?? "")) return ours === "-ERR value is not a valid float";
  if (typeof real !== "string" || typeof ours !== "string" || !real.startsWith("$")) return false;
  if (ours.startsWith("-")) return /is not a (?:valid )?float/.test(ours);
  return Math.abs(Number(textOf(real)) - Number(textOf(ours))) <= 1e-15 * Math.max(1, Math.abs(Number(textOf(real))));
}

const NOT_A_COUNTER = /^-(?:WRONGTYPE|ERR value is not an integer|ERR increment or decrement would overflow)/;

function isEquivalent(words: readonly string[], real: Typed, ours: Typed): boolean {
  const name = nameOf(words);
  const agreeOn = (view: (reply: Typed) => unknown): boolean => isDeepStrictEqual(view(real), view(ours));
  // Of two invalid options, the port names an unknown one first.
  if (/scan$|^z.*range/.test(name) && ours === "-ERR syntax error") return textOf(real).startsWith("ERR value is not");
  if (/^p?(?:ttl|expiretime)$/.test(name)) return isSameTime(name, real, ours);
  if (/^(?:smembers|sinter|sunion|sdiff|keys|hkeys|hvals)$/.test(name)) return agreeOn((reply) => unordered(reply, 1));
  // Fields that are whole numbers come first.
  if (name === "hgetall") return agreeOn((reply) => unordered(reply, 2, (field) => /^\$\d+$/.test(field)));
  if (/^(?:spop|srandmember|time|hello)$/.test(name)) return agreeOn(shapeOf);
  if (/^[hsz]?scan$/.test(name))
    return agreeOn((reply) => {
      const [cursor = reply, found = ""] = itemsOf(reply);
      return [cursor, unordered(name === "zscan" ? shortScores(found) : found, /^[hz]/.test(name) ? 2 : 1)];
    });
  if (/^b?z/.test(name)) return isDeepStrictEqual(shortScores(real, ours), ours);
  if (name.startsWith("eval")) return agreeOn((reply) => JSON.stringify(reply).replace(/script: [\da-f]{40}/, ""));
  return false;
}

/** A TTL depends on when each server ran the command. A date is exact, up to our last one. */
function isSameTime(name: string, real: Typed, ours: Typed): boolean {
  const startMs = name.endsWith("ttl") ? Date.now() : 0;
  const [realMs = 0, oursMs = 0] = [real, ours].map((reply) => {
    const time = Number(textOf(reply));
    return time < 0 ? Number.NaN : Math.min(startMs + time * (name.startsWith("p") ? 1 : 1_000), limits.TIME_MS_MAX);
  });
  const isExact = startMs === 0 && realMs >= FIRST_DATE_MS && realMs < limits.TIME_MS_MAX;
  return !isExact && Math.abs(realMs - oursMs) < CLOCK_TOLERANCE_MS;
}

/** Sorts groups of items. With `moves`, the other groups keep their order. */
function unordered(reply: Typed, size: number, moves: (first: string) => boolean = () => true): unknown {
  if (typeof reply === "string") return reply;
  const groups = reply.items.flatMap((_item, at) => (at % size === 0 ? [reply.items.slice(at, at + size)] : []));
  const moving = groups.filter(([first]) => moves(first as string));
  return [
    reply.type,
    moving.map((group) => JSON.stringify(group)).toSorted(),
    groups.filter(([first]) => !moves(first as string)),
  ];
}

function shapeOf(reply: Typed): unknown {
  if (typeof reply === "string") return /^[$:]/.test(reply) ? reply.charAt(0) : reply;
  return [reply.type, reply.items.map(shapeOf)];
}

/** Redis 7.0 shows a score with 17 digits. @param ours Items that equal these stay: they may be members. */
function shortScores(reply: Typed, ours?: Typed): Typed {
  if (typeof reply !== "string")
    return { ...reply, items: reply.items.map((item, at) => shortScores(item, itemsOf(ours)[at])) };
  if (reply === ours || !/^[$,]-?\d[\d.]*(?:e[+-]\d+)?$/.test(reply)) return reply;
  return reply.charAt(0) + doubleText(Number(textOf(reply)) + 0);
}
