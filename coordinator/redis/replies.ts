// Maps errors to Redis error replies, and runs multi-key commands in batches.
//
// An unknown outcome is also an error reply, and the connection stays open. If we closed it,
// clients such as ioredis would silently send the command again, and it might take effect twice.
import { setImmediate } from "node:timers/promises";
import { type ErrorCode, KvError, messageWithoutOutcome } from "../../shared/errors.ts";
import type { Reservation } from "../../shared/net/memory-budget.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import {
  binaryOf,
  type Failure,
  isFailure,
  RedisError,
  type Reply,
  REPLY_BYTES_MAX,
  REPLY_TOO_LARGE,
  replyBytes,
} from "./resp.ts";

export const OK = { status: "OK" } as const;
/** How many keys, or commands of a transaction, are processed at a time. */
export const BATCH = 256;
/** Most commands in a transaction do no I/O, so yield to other clients after this time. */
const SLICE_MS = 10;

/** Less than the smallest memory budget, so a client that is alone keeps its connection. */
const UNSENT_BYTES_MAX = 80 * 1024 * 1024;
/** Shorter replies are always sent: the window of requests in flight limits their sum. */
const BUDGETED_BYTES_MIN = 64 * 1024;
const UNSENT = `the unread replies of a client have at most ${UNSENT_BYTES_MAX} bytes: pipeline fewer large replies`;

/**
 * Replaces a large reply with an error while too many others wait for the client. Backpressure
 * cannot prevent that, because the size of a reply is unknown when its request starts.
 */
export function withinBudget(reply: Reply, unsentBytes: () => number, mayHaveWritten: boolean): Reply {
  const bytes = replyBytes(reply);
  if (bytes < BUDGETED_BYTES_MIN || bytes > REPLY_BYTES_MAX || bytes + unsentBytes() <= UNSENT_BYTES_MAX) return reply;
  return { error: mayHaveWritten ? `UNKNOWN it has run, but its reply is lost: ${UNSENT}` : `TOO_LARGE ${UNSENT}` };
}

/** Returns the result of an action, or an error reply if it throws. */
export function catchErrors(action: () => Reply | Promise<Reply>): Reply | Promise<Reply> {
  try {
    const reply = action();
    return reply instanceof Promise ? reply.catch(failureOf) : reply;
  } catch (error) {
    return failureOf(error);
  }
}

/** Errors that Redis has, too. They affect one command, and the others continue. */
const COMMAND_ERROR = /^(?:ERR|WRONGTYPE|NOT_A_NUMBER|NOSCRIPT|NOTBUSY|NOPROTO|NOAUTH|WRONGPASS) /;

/** Whether this is an error that Redis would not return, such as a missing leader. */
function isFatal(reply: Reply): reply is Failure {
  return isFailure(reply) && reply.isFromScript !== true && !COMMAND_ERROR.test(reply.error);
}

/**
 * Processes the items in batches, and stops after a batch with a fatal error. So there can be fewer
 * replies than items: see `firstFatal` and `writeFailureOf`.
 * @param options.reservation For replies that may be large. One that does not fit is a fatal error.
 */
export async function inBatches<Item>(
  items: readonly Item[],
  each: (item: Item) => Reply | Promise<Reply>,
  { size = BATCH, reservation }: { readonly size?: number; readonly reservation?: Reservation } = {},
): Promise<Reply[]> {
  const replies: Reply[] = [];
  let bytes = 0;
  let hasFailed = false;
  let beganAtMs = monotonicMs();
  const keep = (reply: Reply): Reply => {
    const added = replyBytes(reply);
    bytes += added;
    if (bytes > REPLY_BYTES_MAX) return REPLY_TOO_LARGE;
    reservation?.add(added);
    return reply;
  };
  const replyTo = async (item: Item): Promise<Reply> => {
    const reply = await catchErrors(() => each(item));
    return catchErrors(() => keep(reply));
  };
  for (let at = 0; at < items.length && !hasFailed; at += size) {
    const batch = await Promise.all(items.slice(at, at + size).map(replyTo));
    replies.push(...batch);
    hasFailed = batch.some(isFatal);
    if (monotonicMs() - beganAtMs < SLICE_MS) continue;
    await setImmediate();
    beganAtMs = monotonicMs();
  }
  return replies;
}

/** The error reply of an operation without side effects, such as MGET. */
export function firstFatal(replies: readonly Reply[]): Failure | undefined {
  return replies.find(isFatal);
}

/**
 * The error reply of a non-atomic write to several keys. A partial write is reported as UNKNOWN.
 * @param count The number of writes requested.
 */
export function writeFailureOf(replies: readonly Reply[], count: number): Failure | undefined {
  const failures = replies.filter(isFatal);
  const failure = failures.find(({ error }) => error.startsWith("UNKNOWN ")) ?? failures[0];
  if (failure === undefined || failures.length === replies.length) return failure;
  const done = replies.length - failures.length;
  return { error: `UNKNOWN only ${done} of ${count} were done for sure: ${failure.error}` };
}

/**
 * Redis's error prefixes for codes that have an equivalent. Other codes are their own prefix, not
 * ERR: phpredis hides ERR replies, so the application would not notice a failed write.
 */
const PREFIXES: Partial<Readonly<Record<ErrorCode, string>>> = {
  FORBIDDEN: "NOPERM",
  DISK_FULL: "OOM",
  OVERLOADED: "TRYAGAIN",
  MOVING: "TRYAGAIN",
  UNSUPPORTED_PROTOCOL: "TRYAGAIN", // the cluster is being upgraded
  NO_LEADER: "CLUSTERDOWN",
  NO_QUORUM: "CLUSTERDOWN",
  NO_CLUSTER: "CLUSTERDOWN",
};

/** Rethrows the error of a read. It has no effect, so its outcome is never unknown. */
export function failedRead(error: unknown): never {
  if (!(error instanceof KvError) || error.outcome !== "unknown") throw error;
  throw new KvError("NO_QUORUM", error.message, error.details);
}

/** @throws any other error, which is a bug */
export function failureOf(error: unknown): Failure {
  if (error instanceof RedisError) return { error: error.message };
  if (!(error instanceof KvError)) throw error;
  const text = binaryOf(messageWithoutOutcome(error));
  if (error.outcome === "unknown") return { error: `UNKNOWN it may have happened: ${text}` };
  return { error: `${PREFIXES[error.code] ?? error.code} ${text}` };
}
