// Commits a batch of adds, with the checks and changes that came with them.
//
// It is one transaction, in which the leader numbers the messages (S1), so writers do not conflict.
// Two things go beyond `kv.atomic`: it waits while a stream is locked (S2), and it resolves an
// unknown outcome by looking for its messages (S3).
import { KvError } from "../../errors.ts";
import { DEADLINE_MS_MAX } from "../../limits.ts";
import { lockKey } from "../../model/stream.ts";
import { monotonicMs, wallClockMs } from "../../process/clock.ts";
import { sleep } from "../../process/timers.ts";
import type { AtomicRequest } from "../../protocol/atomic.ts";
import type { Committed } from "../requests/results.ts";
import { conflictingKey } from "../requests/retries/retry-conflicts.ts";
import { isFinal, retryTransient } from "../requests/retries/retry-transient.ts";
import { type Doubt, isAboutKey } from "../requests/retries/retry.ts";
import { encodeChunks, type NewMessage, randomId } from "./format.ts";
import { checkIsLock } from "./lock.ts";
import { type Finding, lookUp } from "./look-up.ts";
import type { StreamStore } from "./store.ts";

const RETRY_MS = 20;

/** One call of `add`, or one atomic commit with messages. */
export interface Addition extends AtomicRequest {
  readonly messages: readonly NewMessage[];
  /** Whether a commit with it may have been applied. */
  isInDoubt: boolean;
  /** Its caller has aborted, so it is not sent again. */
  isAborted: boolean;
}

export interface Added extends Committed {
  /** The id of its first message in the first stream. Undefined if that has expired since (S3). */
  readonly id: number | undefined;
}

/** One try to commit a batch. If it is known to have failed, the next one gets another id. */
interface Attempt {
  readonly id: string;
  readonly request: AtomicRequest;
  /** Its messages in the first stream. */
  readonly count: number;
}

export class StreamCommit {
  readonly #store: StreamStore;
  readonly #streams: readonly string[];
  readonly #additions: readonly Addition[];
  /** Of each request. Undefined: that of the client. */
  readonly #timeoutMs: number | undefined;
  /** For the waits between its requests. */
  readonly #patienceMs: number;
  /** Since when its requests end without a result, as in a failover. */
  #interruptedAtMs: number | undefined;

  /** @param streams Every addition has a message for each of them. */
  constructor(store: StreamStore, streams: readonly string[], additions: readonly Addition[], timeoutMs?: number) {
    this.#store = store;
    this.#streams = streams;
    this.#additions = additions;
    this.#timeoutMs = timeoutMs;
    this.#patienceMs = timeoutMs ?? store.timeoutMs;
  }

  /** @returns nothing for an addition that was aborted before it was sent */
  async run(): Promise<ReadonlyMap<Addition, Added>> {
    while (this.#wanted.length > 0) {
      const added = await this.#store.pacer
        .run(this.#streams.length, this.#patienceMs, () => this.#runOnce())
        .catch((error: unknown) => this.#conflicted(error));
      if (added) return added;
    }
    return new Map();
  }

  get #wanted(): readonly Addition[] {
    return this.#additions.filter(({ isAborted }) => !isAborted);
  }

  /** @returns undefined if it was aborted or interrupted, and is known not to have committed */
  async #runOnce(): Promise<ReadonlyMap<Addition, Added> | undefined> {
    const additions = this.#wanted;
    if (additions.length === 0) return undefined;
    setInDoubt(additions, true);
    const first = await this.#send(this.#attemptOf(additions)).catch((error: unknown) => {
      setInDoubt(additions, isUnknown(error));
      throw error;
    });
    setInDoubt(additions, first !== undefined);
    if (!first) return undefined;
    const added = new Map<Addition, Added>();
    let { id } = first;
    for (const addition of additions) {
      added.set(addition, { id, version: first.version });
      id &&= id + this.#countIn(addition.messages);
    }
    return added;
  }

  #countIn(messages: readonly NewMessage[]): number {
    return messages.filter(({ stream }) => stream === this.#streams[0]).length;
  }

  #attemptOf(additions: readonly Addition[]): Attempt {
    const id = randomId();
    const messages = additions.flatMap((addition) => addition.messages);
    // The callers' checks come first, so that one that fails is reported without a retry.
    const checks = additions.flatMap((addition) => addition.checks);
    const changes = additions.flatMap((addition) => addition.changes);
    for (const stream of this.#streams) {
      const own = messages.filter((message) => message.stream === stream);
      checks.push({ key: lockKey(stream), version: null }); // S2
      changes.push(...encodeChunks(id, own, this.#store.valueBytesMax()));
    }
    // T17: a refusal splits the batch, so that only an addition that gives way gets it.
    const givesWay = additions.some((addition) => addition.givesWay) || undefined;
    return { id, request: { checks, changes, givesWay }, count: this.#countIn(messages) };
  }

  /** @returns undefined if it has not committed, and may be tried again */
  async #send(attempt: Attempt): Promise<Added | undefined> {
    const doubt: Doubt = {};
    const sentAtMs = wallClockMs();
    try {
      return await this.#request(attempt, doubt);
    } catch (error) {
      if (!isUnknown(error)) throw error;
      // C8: only so long can the leader tell whether a retry was applied. The monotonic clock may
      // pause while this machine sleeps.
      const shouldResend = (): boolean => wallClockMs() - sentAtMs < DEADLINE_MS_MAX;
      const resolve = (): Promise<Added | undefined> => this.#resolve(attempt, doubt, shouldResend);
      const retry = { pauseMs: RETRY_MS, deadlineAtMs: monotonicMs() + this.#patienceMs };
      const added = await retryTransient(resolve, retry).catch((last: unknown) => {
        if (isUnknown(last) && isFinal(last)) throw untraceable();
        throw last instanceof KvError && isAboutKey(last) ? last : error;
      });
      return added ?? (await this.#interrupted(error));
    }
  }

  async #request(attempt: Attempt, doubt: Doubt): Promise<Added> {
    const request = { ...attempt.request, operation: attempt.id };
    const { version, firstId } = await this.#store.commit(request, {
      timeoutMs: this.#timeoutMs,
      doubt,
    });
    if (firstId !== undefined) return { version, id: firstId };
    // A retry has found the commit by another key. It has succeeded, whatever the lookup says.
    const found = await this.#lookUp(attempt, doubt).catch(() => undefined);
    return { version, id: typeof found === "object" ? found.id : undefined };
  }

  #lookUp({ id, count }: Attempt, doubt: Doubt): Promise<Finding> {
    const lost = { id, count, stream: this.#streams[0] as string, after: doubt.first?.after ?? "" };
    return lookUp(this.#store, lost, this.#timeoutMs);
  }

  /**
   * S3: if the chunks do not show what has become of the commit, the leader may know (T10).
   * @returns undefined if it has not committed, and never will
   * @throws if the outcome stays unknown, or the leader has refused it because of a key's value
   */
  async #resolve(attempt: Attempt, doubt: Doubt, shouldResend: () => boolean): Promise<Added | undefined> {
    const found = await this.#lookUp(attempt, doubt);
    if (found === "absent") return undefined;
    if (found !== "unclear") return found;
    if (!shouldResend()) throw new Error("it is too late for a retry");
    return await this.#request(attempt, doubt);
  }

  /**
   * Waits until the next run is due.
   * @throws any error but a locked stream, such as a failed check of a caller
   */
  async #conflicted(error: unknown): Promise<undefined> {
    const key = conflictingKey(error);
    const stream = this.#streams.find((name) => key === lockKey(name));
    if (stream === undefined) throw error;
    this.#interruptedAtMs = undefined;
    const options = { consistency: "quorum", timeoutMs: this.#timeoutMs } as const;
    await checkIsLock(this.#store.client, lockKey(stream), options).catch((last: unknown) => this.#interrupted(last));
    await sleep(Math.random() * RETRY_MS);
  }

  /**
   * A request has failed, and no commit is in doubt. One without a result is tried again, but not
   * for ever: the slot of one of the callers' keys may be unavailable.
   * @throws the reason to give up
   */
  async #interrupted(error: unknown): Promise<undefined> {
    if (!isUnknown(error)) throw error;
    this.#interruptedAtMs ??= monotonicMs();
    if (monotonicMs() - this.#interruptedAtMs >= this.#patienceMs)
      throw new KvError("NO_QUORUM", "the cluster did not answer in time; nothing was changed", { last: error.code });
    await sleep(RETRY_MS);
  }
}

function untraceable(): KvError {
  const cause = "the response was lost, and the stream has no older message left to compare with";
  return new KvError("TIMEOUT", `${cause}, so it is unknown whether the add was applied`, { final: true });
}

function setInDoubt(additions: readonly Addition[], isInDoubt: boolean): void {
  for (const addition of additions) addition.isInDoubt = isInDoubt;
}

function isUnknown(error: unknown): error is KvError {
  return error instanceof KvError && error.outcome === "unknown";
}
