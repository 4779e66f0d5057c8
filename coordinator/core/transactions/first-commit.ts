// Makes the retry of a transaction idempotent, by searching the keys that its first attempt would
// have written (T10). A commit writes all of them, so any one key can decide.
import { KvError } from "../../../shared/errors.ts";
import { originOf, type Version } from "../../../shared/model/record.ts";
import { dependsOnKey, isAdd, messageCount } from "../../../shared/protocol/atomic.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import { all, type Coroutine, run, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import { isOlder, isTraceable, tracedAttempt } from "../retries/first-attempt.ts";
import { isUnordered } from "../retries/receipts.ts";
import { type AtomicOperation, failed, type WriteOutcome } from "../sequencer/operation.ts";
import type { Waits } from "../sequencer/waits.ts";
import type { LockedKey } from "./locked-key.ts";

/** Each costs a round trip under all locks. */
const TRACED_KEYS_MAX = 3;

type Found = ReadonlyMap<string, ReadResult>;

/**
 * @param found For a retry, it has the agreed value of each changed key.
 * @returns the outcome, if an earlier attempt has committed or may have
 */
export function* firstCommit(
  epoch: Epoch,
  atomic: AtomicOperation,
  locks: ReadonlyMap<string, LockedKey>,
  found: Found,
): Coroutine<WriteOutcome | undefined> {
  const { changes, operation, earliest } = atomic;
  if (!earliest) return undefined;
  const written = changes.map(({ key }) => [key, found.get(key) as ReadResult] as const);
  const own = written.find(([, result]) => operation !== "" && result.operation === operation);
  if (own) return committedBefore(atomic, originOf(own[1]), found);
  if (written.some(([key, result]) => isOlder(epoch, { key, operation, earliest }, result))) return undefined;
  const text = "all keys were written since, so it is unknown whether the first attempt committed";
  // S3: the writer of a stream retries until it gets this answer. Adds may have no id in a receipt (S8).
  if (changes.some(isAdd)) return failed(new KvError("TIMEOUT", text, { final: true }));
  const unknown = failed(new KvError("TIMEOUT", text));
  const retry = { operation, earliest, update: undefined };
  for (const key of isTraceable(epoch, retry) ? keysToTrace(atomic) : []) {
    const ancestry = yield* (locks.get(key) as LockedKey).trace(found.get(key) as ReadResult, earliest); // C21
    const outcome = ancestry instanceof KvError ? unknown : tracedAttempt(epoch, retry, ancestry, unknown);
    if (outcome !== unknown) return outcome;
  }
  return unknown;
}

/**
 * C21: an unordered commit that only overwrites keys first reads those that a retry would trace.
 * Otherwise it would leave no receipt. A key that is being shared is in the cache, except under a
 * new leader, so only that asks the replicas. A damaged key is overwritten without one.
 * @returns why the commit cannot continue
 */
export function* readForReceipts(
  epoch: Epoch,
  atomic: AtomicOperation,
  locks: ReadonlyMap<string, LockedKey>,
  waits: Waits,
): Coroutine<KvError | undefined> {
  if (epoch.ownLog || !isUnordered(atomic.operation)) return undefined;
  if (atomic.changes.some(({ key }) => (locks.get(key) as LockedKey).replaced)) return undefined;
  const uncached: LockedKey[] = [];
  for (const key of keysToTrace(atomic)) {
    const locked = locks.get(key) as LockedKey;
    // A hit in the cache counts as the key's read.
    if (locked.readKnown() === undefined) uncached.push(locked);
  }
  if (!epoch.takeover.expectsRetries(epoch.timers.now)) return undefined;
  const results = yield* wait(all(uncached.map((locked) => run(locked.quorumRead(waits, false)))));
  return results.filter((result) => result instanceof KvError).find(({ code }) => code !== "DAMAGED");
}

/** The keys that it also reads come first, because they always get its receipt. */
function keysToTrace({ checks, changes }: AtomicOperation): readonly string[] {
  const checked = new Set(checks.map(({ key }) => key));
  const read = changes.filter((change) => checked.has(change.key) || dependsOnKey(change));
  return [...new Set([...read, ...changes].map(({ key }) => key))].slice(0, TRACED_KEYS_MAX);
}

/** The ids of its messages follow from the head, unless that was written since (S3). */
function committedBefore({ changes, operation }: AtomicOperation, version: Version, found: Found): WriteOutcome {
  const key = changes.find(isAdd)?.key;
  const head = key === undefined ? undefined : found.get(key);
  if (key === undefined || head?.operation !== operation) return { type: "written", version };
  return { type: "written", version, answer: { firstId: Number(head.value) - messageCount(changes, key) + 1 } };
}
