// Common commands that the cluster does in one step. Between MULTI and EXEC, and in scripts, they
// run on a draft like all others.
import { attempt } from "../../../shared/client/attempt.ts";
import type { Entry } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import { integerOf, newLifetime, NO_INTEGER, setOptions, type TimeUnit, type Word, type Words } from "../arguments.ts";
import { WRONG_TYPE } from "../keyspace/working-set.ts";
import { firstRefusal, inBatches, OK, refusalOf } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { RedisSession } from "../session.ts";
import { negative, OVERFLOW, pairsOf, stringOrNull } from "./string.ts";
import { valueOf } from "../keyspace/optimistic.ts";
import { storedOf } from "../keyspace/values.ts";

interface Shortcut {
  /** Whether it can do a request with these arguments. Default: always. */
  readonly fits?: (words: Words) => boolean;
  readonly run: (words: Words, session: RedisSession) => Promise<Reply>;
}

export const SHORTCUTS: Readonly<Record<string, Shortcut>> = {
  get: { run: ([key], session) => read(key, session).then(stringIn) },
  mget: { run: mget },
  exists: { run: exists },
  touch: { run: exists },
  set: { fits: ([, , ...options]) => !options.some((option) => option.toLowerCase() === "get"), run: set },
  setnx: { run: ([key, value], session) => set([key, value, "nx"], session).then((reply) => (reply === OK ? 1 : 0)) },
  setex: { run: ([key, time, value], session) => set([key, value, "ex", time], session, "setex") },
  psetex: { run: ([key, time, value], session) => set([key, value, "px", time], session, "psetex") },
  mset: { run: mset },
  del: { run: del },
  unlink: { run: del },
  incr: { run: ([key], session) => increment(key, 1n, session) },
  decr: { run: ([key], session) => increment(key, -1n, session) },
  incrby: { run: ([key, by], session) => increment(key, integerOf(by), session) },
  decrby: { run: ([key, by], session) => increment(key, negative(by), session) },
  expire: expireIn("ex", "expire"),
  pexpire: expireIn("px", "pexpire"),
  expireat: expireIn("exat", "expireat"),
  pexpireat: expireIn("pxat", "pexpireat"),
};

function read(key: Word, session: RedisSession): Promise<Entry | null> {
  return session.port.kv.get(session.keyOf(key), { consistency: session.level });
}

/** @throws RedisError if it is a collection */
function stringIn(entry: Entry | null): string | null {
  if (entry === null) return null;
  const value = valueOf(entry);
  if (typeof value === "string") return value;
  throw new RedisError(WRONG_TYPE);
}

async function mget(words: Words, session: RedisSession): Promise<Reply> {
  const values = await inBatches(words, (key) =>
    read(key, session).then((entry) => stringOrNull(entry && valueOf(entry))),
  );
  return firstRefusal(values) ?? values;
}

async function exists(words: Words, session: RedisSession): Promise<Reply> {
  const replies = await inBatches(words, async (key) => ((await read(key, session)) === null ? 0 : 1));
  return firstRefusal(replies) ?? replies.filter((reply) => reply === 1).length;
}

async function set(
  [key, value = "", ...more]: readonly Word[],
  session: RedisSession,
  command?: string,
): Promise<Reply> {
  const { kv, consistency } = session.target;
  if (more.length === 0)
    return await kv.put(session.keyOf(key), storedOf(value), { consistency: session.level }).then(() => OK);
  const options = { ...setOptions(more as Words, command), consistency };
  const { ok } = await attempt(kv.put(session.keyOf(key), storedOf(value), options));
  return ok ? OK : null;
}

async function mset(words: Words, session: RedisSession): Promise<Reply> {
  const atomic = session.port.kv.atomic();
  const pairs = pairsOf(words, "mset");
  for (const [key, value] of pairs) atomic.put(session.keyOf(key), storedOf(value)); // refuses invalid ones
  if (pairs.length <= ATOMIC_KEYS_MAX) {
    try {
      await atomic.commit();
      return OK;
    } catch (error) {
      if (!needsBatch(error)) throw error;
    }
  }
  const replies = await inBatches(pairs, (pair) => set(pair, session));
  return refusalOf(replies, pairs.length) ?? OK;
}

/** Whether this is too large for a transaction, or the leader is older and knows none. */
export function needsBatch(error: unknown): boolean {
  return error instanceof KvError && (error.code === "TOO_LARGE" || error.code === "UNSUPPORTED_PROTOCOL");
}

async function del(words: Words, session: RedisSession): Promise<Reply> {
  const { kv, consistency } = session.target;
  const keys = session.keysOf(words); // refuses invalid ones before it begins
  const replies = await inBatches(keys, async (key) => ((await kv.delete(key, { consistency })).found ? 1 : 0));
  return refusalOf(replies, keys.length) ?? replies.filter((reply) => reply === 1).length;
}

async function increment(key: Word, by: bigint, session: RedisSession): Promise<Reply> {
  const { kv, consistency } = session.target;
  try {
    return (await kv.increment(session.keyOf(key), by, { consistency })).value;
  } catch (error) {
    if (!(error instanceof KvError) || error.code !== "NOT_A_NUMBER") throw error;
    stringIn(await read(key, session)); // throws if it is a collection
    throw new RedisError(error.message.includes("would leave the range") ? OVERFLOW : NO_INTEGER);
  }
}

function expireIn(unit: TimeUnit, name: string): Shortcut {
  return {
    fits: (words) => words.length === 2,
    run: async ([key, time], session) => {
      const { kv, consistency } = session.target;
      const options = { ...newLifetime(unit, time, name), consistency };
      return (await kv.expire(session.keyOf(key), options)).found === true ? 1 : 0;
    },
  };
}
