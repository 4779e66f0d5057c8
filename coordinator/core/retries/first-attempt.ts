// Decides whether a retry's first attempt was applied, from the value that a quorum agrees on (C8).
// This keeps retries idempotent when the deduplication table (dedup.ts) has no outcome.
import { KvError } from "../../../shared/errors.ts";
import type { ClusterState } from "../../../shared/model/cluster-state.ts";
import type { AtomicCheck } from "../../../shared/protocol/atomic.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import {
  compare,
  format,
  highest,
  isZero,
  originOf,
  parsePair,
  type Version,
  ZERO,
} from "../../../shared/model/record.ts";
import { answerAgain } from "../sequencer/apply-update.ts";
import type { Epoch } from "../epoch.ts";
import { failed, type WriteOperation, type WriteOutcome } from "../sequencer/operation.ts";
import type { Ancestry } from "./receipts.ts";

export type Retry = WriteOperation & { readonly earliest: Version };
type Searched = Pick<Retry, "key" | "operation" | "earliest" | "update">;
type Searcher = Pick<Epoch, "takeover" | "time"> & { readonly state: Forgotten };
type Forgotten = Pick<ClusterState, "purged" | "purgedIn" | "lostBefore">;

/** @param operation The first attempt has the same operation id. */
export function isRetry(operation: object): operation is Retry {
  return (operation as Partial<Retry>).earliest !== undefined;
}

/**
 * A first attempt that arrives after its retry must not be applied: the client may know that a
 * condition has failed. With version zero, it only searches its keys for the retry.
 */
export function asRetry<Operation extends object>(operation: Operation): Operation {
  return isRetry(operation) ? operation : { ...operation, earliest: ZERO };
}

/** What a request says about its first attempt. */
interface RetryFields {
  readonly firstEpoch?: number | undefined;
  readonly firstAfter?: string | undefined;
  readonly ifVersion?: string | undefined;
}

/**
 * The lowest version that the first attempt can have got. Undefined if this is no retry.
 *
 * An attempt gets a later version than everything that was there before, and so than everything
 * that it has checked.
 */
export function earliestOf(
  { firstEpoch, firstAfter, ifVersion }: RetryFields,
  checks: readonly AtomicCheck[] = [],
): Version | undefined {
  if (firstEpoch === undefined) return undefined;
  let earliest: Version = [firstEpoch, 0];
  for (const text of [firstAfter, ifVersion, ...checks.map(({ version }) => version)]) {
    const before = parsePair(text ?? "");
    if (before) earliest = highest(earliest, [before[0], before[1] + 1]);
  }
  return earliest;
}

/**
 * Refuses a retry if no value here can prove anything about its first attempt.
 * @throws KvError TIMEOUT
 */
export function checkTraceable(epoch: Epoch, { firstEpoch, firstAfter }: RetryFields): void {
  if (firstEpoch === undefined && firstAfter === undefined) return;
  // C8: every value here would look older than the first attempt, which a later leader may apply.
  if ((firstEpoch ?? 0) > epoch.number)
    throw new KvError("TIMEOUT", "the first attempt went to a newer leader, so it is unknown whether it was applied");
  if (mayBeLost(epoch.state, parsePair(firstAfter ?? "") ?? [firstEpoch ?? 0, 0]))
    throw new KvError("TIMEOUT", "the cluster went back to older data, so it is unknown whether the write was applied");
}

/** C20: whether a write from this version on may have been applied, and then lost, also in part. */
function mayBeLost({ lostBefore = ZERO }: Forgotten, version: Version): boolean {
  return compare(version, lostBefore) < 0;
}

/**
 * Whether the key has such an old value that neither the first attempt nor a later write of its
 * client can have changed it.
 */
export function isOlder(
  { takeover, state }: Searcher,
  { key, operation, earliest }: Omit<Searched, "update">,
  found: ReadResult,
): boolean {
  return precedes(state, takeover.originFor(operation, key) ?? originOf(found), earliest);
}

/** Whether a value with this origin was there before the first attempt. */
function precedes(state: Forgotten, origin: Version, earliest: Version): boolean {
  if (mayBeLost(state, earliest)) return false; // it has waited for the move that gave copies up
  return compare(origin, earliest) < 0 && !(isZero(origin) && mayBePurged(state, earliest));
}

/**
 * Whether an absent key may have lost the tombstone that followed the first attempt. The grace
 * period outlasts every retry, but a later leader knows the age of that tombstone only from the
 * cluster's time, which can jump.
 */
function mayBePurged({ purged = ZERO, purgedIn = 0 }: Forgotten, earliest: Version): boolean {
  return earliest[0] < purgedIn && compare(earliest, purged) <= 0;
}

/**
 * The outcome of a retry, if its first attempt was applied or may have been (C8). Undefined: it
 * certainly was not, so the retry may be applied now.
 */
export function firstAttempt(epoch: Searcher, retry: Searched, found: ReadResult): WriteOutcome | undefined {
  const { operation } = retry;
  const origin = originOf(found);
  // U2: a value that has expired still shows the first attempt.
  if (operation !== "" && found.operation === operation)
    return writtenBefore(origin, answerAgain(retry.update, found, epoch.time()));
  if (isOlder(epoch, retry, found)) return undefined;
  const since = isZero(origin) ? "may have been deleted since" : `was written since (version ${format(origin)})`;
  const text = `the key ${since}, so it is unknown whether the first attempt was applied`;
  return failed(new KvError("TIMEOUT", text));
}

/** Whether receipts may decide it. An embedded store has none, because its node ends with its leader. */
export function isTraceable(epoch: Epoch, { operation, earliest }: Pick<Retry, "operation" | "earliest">): boolean {
  return !epoch.ownLog && operation !== "" && !isZero(earliest);
}

/**
 * C21: like `firstAttempt`, from the writes before the agreed value.
 * @param unknown The outcome if they do not tell.
 */
export function tracedAttempt(
  { state, time }: Searcher,
  { operation, earliest, update }: Omit<Searched, "key">,
  ancestry: Ancestry,
  unknown: WriteOutcome,
): WriteOutcome | undefined {
  if (mayBeLost(state, earliest)) return unknown;
  const found = ancestry.operations.get(operation);
  if (found) {
    const { version, result, expiresAt } = found;
    if (update?.op === "append") return writtenBefore(version, { bytes: Number(result) });
    return writtenBefore(version, answerAgain(update, { value: result, expiresAt }, time()));
  }
  const isAbsent = precedes(state, ancestry.oldest, earliest);
  return isAbsent && !ancestry.order.mayBeOvertaken(operation) ? undefined : unknown;
}

function writtenBefore(version: Version, answer: object | undefined): WriteOutcome {
  if (answer) return { type: "written", version, answer };
  return failed(new KvError("TIMEOUT", "it was written, but the value that was there before is not known any more"));
}
