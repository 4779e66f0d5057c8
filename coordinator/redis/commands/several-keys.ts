// The fast paths of MGET, EXISTS, MSET and DEL. Each is atomic within the limits of a transaction,
// and none conflicts with a write that only changes a value.
import type { Entry } from "../../../shared/client/client.ts";
import { unordered } from "../../../shared/client/requests/queues/unordered.ts";
import { CONCURRENT, conflictingKey, retryConflicts } from "../../../shared/client/requests/retries/retry-conflicts.ts";
import { checkKey } from "../../../shared/client/values/options.ts";
import { KvError } from "../../../shared/errors.ts";
import { ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import type { Args } from "../arguments.ts";
import { adviseIfTooLarge, CONTENDED, markIfTooLarge, RUNS_MAX, type Target, valueOf } from "../keyspace/optimistic.ts";
import { forEachKey } from "../keyspace/snapshots.ts";
import { encodeValue } from "../keyspace/values.ts";
import { failedRead, inBatches, OK, writeFailureOf } from "../replies.ts";
import { RedisError, type Reply, REPLY_BYTES_MAX, REPLY_TOO_LARGE, replyBytes } from "../resp.ts";
import type { RedisSession } from "../session.ts";
import { pairsOf, stringOrNull } from "./string.ts";

const SPLIT = "Split it into several MSETs, or send SETs in a pipeline without MULTI";
/** A put that has already expired deletes its key (E7), and only a put has this condition. */
const DELETE_IF_PRESENT = { ifPresent: true, expiresAt: new Date(1) } as const;

export function mget(args: Args, session: RedisSession): Promise<Reply> {
  return session.port.reserve().during((reservation) => {
    let bytes = 0;
    return readAll(args, session, (entry, before) => {
      const value = stringOrNull(entry && valueOf(entry));
      const added = Math.max(0, replyBytes(value) - (before === undefined ? 0 : replyBytes(before)));
      bytes += added;
      if (bytes > REPLY_BYTES_MAX) throw new RedisError(REPLY_TOO_LARGE.error);
      reservation.add(added);
      return value;
    });
  });
}

export async function exists(args: Args, session: RedisSession): Promise<Reply> {
  const found = await readAll(args, session, (entry) => (entry === null ? 0 : 1));
  return found.filter((reply) => reply === 1).length;
}

/** One reply for each argument. A short request can name one large key thousands of times. */
async function readAll(
  args: Args,
  session: RedisSession,
  replyFor: (entry: Entry | null, before: Reply | undefined) => Reply,
): Promise<Reply[]> {
  const keys = session.keysOf(args);
  const replies = new Map<string, Reply>();
  const onEntry = (key: string, entry: Entry | null): void => void replies.set(key, replyFor(entry, replies.get(key)));
  await session.port.snapshots.read([...new Set(keys)], session.level, onEntry).catch(failedRead);
  return keys.map((key) => replies.get(key) ?? null);
}

export async function mset(args: Args, session: RedisSession): Promise<Reply> {
  const { kv, consistency } = session.target;
  const values = new Map(pairsOf(args, "mset").map(([key, value]) => [session.keyOf(key), value]));
  if (values.size > ATOMIC_KEYS_MAX)
    throw new RedisError(`TOO_LARGE MSET takes at most ${ATOMIC_KEYS_MAX} keys; nothing was done. ${SPLIT}`);
  if (values.size === 1) {
    // One value can be larger than a transaction.
    for (const [key, value] of values) await kv.put(key, encodeValue(value), { consistency });
    return OK;
  }
  const atomic = kv.atomic();
  for (const [key, value] of values) atomic.put(key, encodeValue(value));
  await atomic
    .commit()
    .catch(markIfTooLarge)
    .catch((error: unknown) => adviseIfTooLarge(error, SPLIT));
  return OK;
}

export async function del(args: Args, session: RedisSession): Promise<Reply> {
  const { target } = session;
  const keys = [...new Set(session.keysOf(args))];
  for (const key of keys) checkKey(key); // before the first is deleted
  // A commit is confirmed before the replicas apply it, so a read at `one` would still find the keys.
  const isAtomic = keys.length > 1 && keys.length <= ATOMIC_KEYS_MAX && session.level !== "one";
  if (!isAtomic) return await deleteInSteps(keys, target);
  try {
    return await retryConflicts(() => deleteAtomically(keys, target), { runsMax: RUNS_MAX, backoff: CONCURRENT });
  } catch (error) {
    // The journals of many keys need space (C17), and deletes are how a user frees some.
    if (error instanceof KvError && error.code === "DISK_FULL") return await deleteInSteps(keys, target);
    throw conflictingKey(error) === undefined ? error : new RedisError(CONTENDED);
  }
}

/** Libraries clear their caches with one DEL of any size. */
async function deleteInSteps(keys: readonly string[], { kv, consistency }: Target): Promise<Reply> {
  const replies = await inBatches(keys, async (key) => ((await kv.delete(key, { consistency })).found ? 1 : 0));
  return writeFailureOf(replies, keys.length) ?? replies.filter((reply) => reply === 1).length;
}

/**
 * The reply depends only on which keys exist, so that is the commit's condition.
 * @returns their number. @throws KvError CONDITION_FAILED if one was created or deleted meanwhile
 */
async function deleteAtomically(keys: readonly string[], { kv }: Target): Promise<number> {
  const present = new Set<string>();
  await forEachKey(keys, async (key) => {
    if ((await kv.get(key, unordered({}))) !== null) present.add(key);
  }).catch(failedRead);
  const atomic = kv.atomic();
  for (const key of keys) {
    if (present.has(key)) atomic.put(key, "", DELETE_IF_PRESENT);
    else atomic.check(key, null);
  }
  const committing = atomic.commit(unordered({})).catch(asConflict);
  await (present.size === 0 ? committing.catch(failedRead) : committing);
  return present.size;
}

/** Rethrows an error. An unmet condition becomes a conflict, as a failed check is. */
function asConflict(error: unknown): never {
  if (!(error instanceof KvError) || error.code !== "CONDITION_FAILED") throw error;
  throw new KvError(error.code, error.message, { key: error.details["key"] });
}
