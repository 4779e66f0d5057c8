// Queues one client's callers of `lock`, so that a crowd costs no more than a few waiters (U5).
//
// Only the first few for each lock wait at the leader. The others wait here, without requests. Each
// draws a ticket from the leader when it arrives, and later joins the leader's queue at that place.
// So it stays ahead of other clients' waiters that have come after it.
import { monotonicMs } from "../../process/clock.ts";
import { setImmediate } from "../../process/timers.ts";
import { SetQueue } from "../../set-queue.ts";
import type { LeaderFinder } from "../connection/leader-finder.ts";
import type { Session } from "../connection/session.ts";
import { type Deadline, waitFor } from "../waits/deadline.ts";
import { abortedError, acquire, checkTimes, type Lock, lockedError, type Store, type WaitInQueue } from "./lock.ts";
import type { LockOptions } from "../values/options.ts";
import { isFinal } from "../requests/retries/retry-transient.ts";

/** More than one, so that the next waiter is in the leader's queue when the first gets the lock. */
const AT_LEADER_MAX = 4;
/** How much longer than its `waitMs` the leader's advice may take. */
const ADVICE_MS_MAX = 1_000;

interface Ticket {
  /** Another leader has other numbers. */
  readonly session: Session | null;
  /** Undefined until the leader has answered. */
  number?: number | undefined;
  /** Resolves when the leader has answered, or has failed to. */
  readonly drawn: Promise<unknown>;
}

/** The callers that wait for one lock. */
interface Crowd {
  atLeader: number;
  /** Each callback passes a place at the leader on to a caller. */
  readonly waiting: SetQueue<() => void>;
  /** Shared by those that arrive in one iteration of the event loop. */
  ticket?: Ticket | undefined;
  /** What all of them would fail with, such as a revoked token. */
  finalError?: Error;
}

export class LockWaiters {
  readonly #finder: LeaderFinder;
  readonly #timeoutMs: number;
  readonly #crowds = new Map<string, Crowd>();

  constructor(finder: LeaderFinder, timeoutMs: number) {
    this.#finder = finder;
    this.#timeoutMs = timeoutMs;
  }

  /** @param key The name with the client's prefix. @throws KvError as `KvClient.lock` does */
  async acquire(kv: Store, name: string, key: string, options: LockOptions): Promise<Lock> {
    checkTimes(options);
    const { waitMs = 0, signal } = options;
    if (waitMs === 0) return await acquire(kv, this.#queueAtLeader(key), name, options);
    const calledAtMs = monotonicMs();
    const until = { deadlineAtMs: calledAtMs + waitMs, signal };
    const crowd: Crowd = this.#crowds.get(key) ?? { atLeader: 0, waiting: new SetQueue() };
    this.#crowds.set(key, crowd);
    const ticket = crowd.atLeader < AT_LEADER_MAX ? undefined : (crowd.ticket ??= this.#drawTicket(crowd, key));
    if (ticket) await this.#waitHere(crowd, name, waitMs, until);
    else crowd.atLeader++;
    try {
      if (crowd.finalError) throw crowd.finalError;
      if (ticket) await untilDrawn(ticket, until);
      return await acquire(kv, this.#queueAtLeader(key, ticket), name, options, calledAtMs);
    } catch (error) {
      if (isFinal(error)) crowd.finalError = error as Error;
      throw error;
    } finally {
      const next = crowd.waiting.shift();
      if (next) next();
      else if (--crowd.atLeader === 0) this.#crowds.delete(key);
    }
  }

  /** Resolves when an earlier caller has passed its place on. */
  async #waitHere({ waiting }: Crowd, name: string, waitMs: number, until: Deadline): Promise<void> {
    const result = await waitFor(until, (done) => {
      waiting.add(done);
      return () => waiting.delete(done);
    });
    if (result === "aborted") throw abortedError();
    if (result === "deadline")
      throw this.#finder.session ? lockedError(name, waitMs) : this.#finder.noLeader(`waited for ${waitMs} ms`);
  }

  #drawTicket(crowd: Crowd, key: string): Ticket {
    const { session } = this.#finder;
    const request = { op: "waitlock", key, waiter: "", waitMs: 0 } as const;
    const drawn = Promise.resolve(session?.call(request, undefined, { timeoutMs: this.#timeoutMs })).then(
      (answer): unknown => (ticket.number = answer?.ticket),
      () => {}, // without a number, they join the queue at its end
    );
    const ticket: Ticket = { session, drawn };
    setImmediate(() => (crowd.ticket = undefined));
    return ticket;
  }

  #queueAtLeader(key: string, own?: Ticket): WaitInQueue {
    return async (waiter, waitMs, signal) => {
      const { session } = this.#finder;
      const ticket = own?.session === session ? own.number : undefined;
      const request = { op: "waitlock", key, waiter, waitMs, ...(ticket !== undefined && { ticket }) } as const;
      const limits = { timeoutMs: waitMs + Math.min(this.#timeoutMs, ADVICE_MS_MAX), signal };
      // If it fails, the put finds out what is wrong.
      return (await session?.call(request, undefined, limits).catch(() => undefined))?.isFirst;
    };
  }
}

/** Without its number, a caller would fall behind those that share its ticket. */
async function untilDrawn({ drawn }: Ticket, until: Deadline): Promise<void> {
  await waitFor(until, (resolve) => {
    void drawn.then(resolve);
    return () => {};
  });
}
