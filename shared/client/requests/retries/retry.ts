// The retry policy: which errors are retried, with what backoff and budget.
//
// A retry is safe if the first attempt had no effect (OVERLOADED, for example). If its outcome is
// unknown, a read is simply repeated. A write is resent with the same operation id, which makes the
// retry idempotent (C8).

import type { ErrorCode } from "../../../errors.ts";
import { KvError } from "../../../errors.ts";
import type { DataRequest, ScanRequest, WithoutId } from "../../../protocol/client-messages.ts";
import { changesKeys, type RequestOf } from "../../../protocol/operations.ts";
import { parsePair } from "../../../model/record.ts";
import type { FailedEnd } from "../queues/per-key-ordering.ts";

/** Errors that are not listed here are never retried. */
const REACTIONS: Partial<Readonly<Record<ErrorCode, "find leader" | "retry">>> = {
  NOT_LEADER: "find leader",
  NO_LEADER: "find leader",
  SHUTTING_DOWN: "find leader",
  OVERLOADED: "retry",
  NO_QUORUM: "retry",
  MOVING: "retry",
  LOST: "retry",
  TIMEOUT: "retry",
};

/** What a failed attempt says about later operations on the same connection. */
export function endOf({ code, outcome }: KvError): FailedEnd {
  if (outcome === "unknown") return "lost";
  return code === "NOT_LEADER" || code === "SHUTTING_DOWN" ? "turned away" : "refused";
}

/** Whether the leader has refused because of a key's current value. */
export function isAboutKey({ code }: KvError): boolean {
  return code === "CONDITION_FAILED" || code === "NOT_FOUND" || code === "OUT_OF_BOUNDS";
}

/** The missing one of two replicas. The leader is about to continue without it (M11). */
export function awaitedNode({ details: { waitsFor } }: KvError): string | undefined {
  return typeof waitsFor === "string" ? waitsFor : undefined;
}

/** Whether it can change a key. A transaction can have nothing but checks. */
export function mayChange(message: {
  readonly op: string;
  readonly changes?: readonly unknown[] | undefined;
}): boolean {
  return changesKeys(message.op) && message.changes?.length !== 0;
}

/** Attempts per operation. A redirect to another leader, or the wait for a node, does not count. */
const ATTEMPTS_MAX = 3;

export type OperationMessage = WithoutId<DataRequest | ScanRequest>;
export type AtomicMessage = WithoutId<RequestOf<"atomic">>;
export type SnapshotMessage = WithoutId<RequestOf<"snapshot">>;

/**
 * What to do after a failed attempt. `find leader`: ask another coordinator. `retry`: costs one
 * retry from the budget if the attempt was refused, unless it waits for a node. `times`: how often
 * that was the answer.
 */
export type Decision =
  | { readonly kind: "fail"; readonly error: KvError }
  | { readonly kind: "find leader" | "retry"; readonly times: number };

/** A caller that sends a write again after an unknown outcome passes the same object each time. */
export interface Doubt {
  /** The first attempt that may have had an effect. */
  first?: { readonly error: KvError; readonly epoch: number; readonly after: string };
}

/** The failed attempts of one operation, and what follows from them. */
export class AttemptHistory<Message extends OperationMessage | AtomicMessage | SnapshotMessage = OperationMessage> {
  readonly #message: Message;
  readonly #writes: boolean;
  #attempts = 0;
  #moves = 0;
  #waits = 0;
  readonly #doubt: Doubt;

  constructor(message: Message, doubt: Doubt = {}) {
    this.#message = message;
    this.#doubt = doubt;
    this.#writes = mayChange(message);
  }

  /**
   * The message for the next attempt. A retried write says when its first attempt with an unknown
   * outcome was sent, which bounds how far back the leader has to search for it.
   */
  get message(): Message {
    const { first } = this.#doubt;
    if (!this.#writes || first === undefined) return this.#message;
    return { ...this.#message, firstEpoch: first.epoch, firstAfter: first.after };
  }

  /** Whether an attempt may have changed something. */
  get mayHaveHappened(): boolean {
    return this.#writes && this.#doubt.first !== undefined;
  }

  /** Attempts that a lost leader has not answered say nothing about its successor. */
  resetCount(): void {
    this.#attempts = 0;
  }

  /**
   * Records a failed attempt.
   * @param after A version that the leader had issued before the attempt was sent. In epoch 0 if
   * none is known: a write with an unknown outcome is then not retried.
   * @param awaitsStandby The leader is cut off from its nodes, so a retry there is useless (C22).
   */
  failed(error: KvError, after: string, awaitsStandby = false): Decision {
    if (error.outcome === "unknown") this.#doubt.first ??= { error, epoch: parsePair(after)?.[0] ?? 0, after };
    const reaction = REACTIONS[error.code];
    if (reaction === undefined || error.details["aborted"] === true) return this.#fail(error);
    if (this.#writes && this.#doubt.first?.epoch === 0) return this.#fail(error);
    if (reaction === "find leader" || awaitsStandby) return { kind: "find leader", times: ++this.#moves };
    if (awaitedNode(error) !== undefined) return { kind: reaction, times: ++this.#waits };
    return ++this.#attempts < ATTEMPTS_MAX ? { kind: reaction, times: this.#attempts } : this.#fail(error);
  }

  /**
   * The error for the caller when there will be no further attempt.
   *
   * If an earlier attempt of a write may have had an effect, the outcome stays unknown, whatever
   * the last attempt was refused with. Only an answer about the key itself settles it.
   */
  finalError(last: KvError): KvError {
    const first = this.#doubt.first?.error;
    if (!this.#writes || first === undefined || last.outcome === "unknown" || isAboutKey(last)) return last;
    const text = `${first.message}; the retry failed: ${last.message}`;
    const isAborted = last.details["aborted"] === true;
    return new KvError("TIMEOUT", text, { ...first.details, last: last.code, ...(isAborted && { aborted: true }) });
  }

  #fail(error: KvError): Decision {
    return { kind: "fail", error: this.finalError(error) };
  }
}

/** One retry for ten operations: clients add at most 10 % to the load of an overloaded cluster. */
const RETRIES_PER_OPERATION = 0.1;
/** The burst allowance, for a cluster that refuses operations only briefly. */
const BUDGET_MAX = 1_000;

/** A token bucket that limits a client's retries of refused operations. Starts full. */
export class RetryBudget {
  #left = BUDGET_MAX;

  /** A new operation begins. */
  earn(): void {
    this.#left = Math.min(BUDGET_MAX, this.#left + RETRIES_PER_OPERATION);
  }

  /** Takes one retry. Returns false if none is left. */
  spend(): boolean {
    if (this.#left < 1) return false;
    this.#left -= 1;
    return true;
  }
}
