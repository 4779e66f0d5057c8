// Carries the protocol messages of a forwarded request to the leader, with the client library.
//
// Operations on keys go through its retry loop. So a write has an operation id (C8), a client id
// (C14) and a deadline (C15). Every other message gets a connection of its own, because closing
// that is what ends a watch or a report of progress. It is only resent if it has had no effect.

import { checkFitsLine } from "../../../shared/client/connection/line-fit.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { OperationIds } from "../../../shared/client/requests/retries/operation-ids.ts";
import { KeyOrder } from "../../../shared/client/requests/queues/per-key-ordering.ts";
import { RetryLoop } from "../../../shared/client/requests/retries/retry-loop.ts";
import { retryTransient } from "../../../shared/client/requests/retries/retry-transient.ts";
import { isAboutKey, mayChange } from "../../../shared/client/requests/retries/retry.ts";
import { errorAnswer, KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";
import { monotonicMs, wallClockMs } from "../../../shared/process/clock.ts";
import { clearInterval, setInterval } from "../../../shared/process/timers.ts";
import type { CoordinatorMessage } from "../../../shared/protocol/client-messages.ts";
import { isBatchable } from "../../../shared/protocol/operations.ts";
import { mayRead } from "../../../shared/protocol/roles.ts";
import type { OpenLocal } from "../backend.ts";
import type { Lease } from "./clients.ts";

type Message = CoordinatorMessage & { readonly timeoutMs?: number };

const RETRY_MS = 50;
/** A stalled leader neither answers nor closes its connections. */
const PING_MS = 1_000;
/** Longer than any deadline of backend.ts. */
const CALL_MS_MAX = 2 * DEADLINE_MS_MAX;
const NOT_SENT: readonly unknown[] = ["NOT_LEADER", "NO_LEADER", "SHUTTING_DOWN", "NODE_UNREACHABLE"];

/** Its requests end with the lease. */
export function openAtLeader(lease: Lease, valueBytesMax: number): OpenLocal {
  return (answered) => {
    const order = new KeyOrder();
    // Only the writes of one HTTP request have an order, so each request has ids of its own (C25).
    const ids = new OperationIds(lease.client.grant);
    let ownSession: Session | undefined;
    const ask = async (message: Message, onProgress: (line: object) => void): Promise<object> => {
      checkFitsLine(message, valueBytesMax);
      if (isBatchable(message.op) || message.op === "scan") return await retried(lease, message, order, ids);
      const call = (session: Session): Promise<object> => callOnce(lease, (ownSession = session), message, onProgress);
      return await withLeader(lease, call, message.timeoutMs);
    };
    return {
      send: ({ id, ...message }) => {
        const reply = (answer: object): void => answered({ ...answer, id });
        void ask(message as Message, reply)
          .catch(refusalOf)
          .then(reply);
        return true;
      },
      setBehind: (behind) => (behind ? ownSession?.pauseReading() : ownSession?.resumeReading()),
      close: () => {},
    };
  };
}

/** Without the details that the library adds, which REST's errors do not have. */
function refusalOf(thrown: unknown): object {
  if (!(thrown instanceof KvError)) return errorAnswer(new KvError("INTERNAL", String(thrown)));
  const { op: _op, last: _last, late: _late, cluster: _cluster, ...details } = thrown.details;
  return errorAnswer(new KvError(thrown.code, thrown.message, details));
}

async function retried(
  { client, ending, ...lease }: Lease,
  asked: Message,
  order: KeyOrder,
  ids: OperationIds,
): Promise<object> {
  // The session gives each attempt the time that is left.
  const { timeoutMs = lease.timeoutMs, ...fields } = asked;
  const message = (mayChange(asked) ? { ...fields, operation: ids.next("#") } : fields) as Message;
  const key = "key" in message ? message.key : undefined;
  const place = key === undefined ? null : order.enter(key, mayChange(message));
  const deadline = { deadlineAtMs: monotonicMs() + timeoutMs, signal: ending.signal };
  client.budget.earn();
  try {
    const answer = await new RetryLoop({ message, place, startedAtMs: wallClockMs(), ...deadline }, client).run(null);
    place?.leave("effect");
    return answer;
  } catch (thrown) {
    const error = thrown as KvError;
    place?.leave(error.outcome === "unknown" || isAboutKey(error) ? "effect" : "none");
    if (error.code === "CANCELLED" && ending.signal.aborted) throw ending.signal.reason;
    // The library's text does not name the key.
    if (message.op === "get" && error.code === "NOT_FOUND") throw new KvError(error.code, `no value under "${key}"`);
    throw failureOf(message, error);
  }
}

async function callOnce(
  { ending: { signal } }: Lease,
  session: Session,
  message: Message,
  onProgress: (line: object) => void,
): Promise<object> {
  let hasBegun = false;
  const progressed = (line: object): void => {
    hasBegun = true;
    onProgress(line);
  };
  return await session.call(message, progressed, { timeoutMs: CALL_MS_MAX, signal }).catch((error: KvError) => {
    throw hasBegun ? new KvError("LOST", error.message) : failureOf(message, error);
  });
}

/** An unanswered read has had no effect. Only the library's own errors have an `op`. */
function failureOf(message: Message, error: KvError): KvError {
  const isUnanswered = error.outcome === "unknown" && "op" in error.details;
  return isUnanswered && mayRead("coordinator", message) ? new KvError("NO_LEADER", error.message) : error;
}

/**
 * Runs an action on a new session with the leader, and again if it is turned away.
 * @param waitMs For a leader.
 */
export async function withLeader<Result>(
  { client: { finder }, ending: { signal }, timeoutMs }: Lease,
  action: (session: Session) => Promise<Result>,
  waitMs = timeoutMs,
): Promise<Result> {
  const deadline = { deadlineAtMs: monotonicMs() + waitMs, signal };
  const attempt = async (): Promise<Result> => {
    await finder.wait(deadline);
    if (finder.session === null) throw finder.noLeader(`searched for ${waitMs} ms`);
    const session = await finder.open(finder.session.address, { signal });
    const pings = setInterval(() => void session.giveUpIfSilent(), PING_MS);
    try {
      if (session.hello.role !== "leader") throw new KvError("NO_LEADER", `${session.address} no longer leads`);
      return await action(session);
    } finally {
      clearInterval(pings);
      session.abandon("its request has ended");
    }
  };
  return await retryTransient(attempt, {
    ...deadline,
    pauseMs: RETRY_MS,
    shouldRetry: (error) => NOT_SENT.includes((error as KvError).code),
    onRetry: () => finder.session && finder.checkLeader(finder.session),
  });
}
