// Makes locks fair (U5): the clients that wait for a lock form a queue, and only the first one
// tries it. A release wakes that one at once.
//
// This is only advice, as the conditional put still decides (client/locks/lock.ts). So the queues
// live in this process's memory, and form again after a failover.
//
// A request is answered after `LOCK_POLL_MS` at the latest. That lets the first waiter notice a
// lease that has expired, and shows which waiters are still alive.
//
// A queue is sorted by ticket. A client with many waiters draws their tickets in advance, and keeps
// most of them to itself (shared/client/locks/lock-waiters.ts).
import { partitionPoint } from "../../../shared/binary-search.ts";
import { KvError } from "../../../shared/errors.ts";
import { LOCK_QUEUES_BYTES_MAX } from "../../../shared/limits.ts";
import type { WireValue } from "../../../shared/model/record.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import type { Timer, Timers } from "../../../shared/timers.ts";
import type { Replies } from "../replies.ts";
import type { ClientNumber } from "../sequencer/operation.ts";

/** A waiter that has its answer loses its place unless it asks again within this time. */
const ABSENT_MS_MAX = 1_000;
/** Estimated memory of a waiter, without its key. */
const WAITER_BYTES = 600;

interface Queue {
  readonly key: string;
  /** By name. */
  readonly waiters: Map<string, Waiter>;
  /** By ticket, with the first one at the end, where it is cheap to remove. */
  readonly sorted: Waiter[];
  /** False from when the first waiter was told to try, until the lock is released. */
  mayBeFree: boolean;
}

interface Waiter {
  readonly queue: Queue;
  readonly name: string;
  readonly client: ClientNumber;
  readonly ticket: number;
  /** The id of its unanswered request. */
  request?: number | undefined;
  timer?: Timer;
}

export class LockQueues {
  readonly #timers: Timers;
  readonly #replies: Pick<Replies, "answer">;
  readonly #queues = new Map<string, Queue>();
  readonly #byClient = new Map<ClientNumber, Set<Waiter>>();
  #bytes = 0;
  #lastTicket = 0;

  constructor(timers: Timers, replies: Pick<Replies, "answer">) {
    this.#timers = timers;
    this.#replies = replies;
  }

  /** @throws KvError OVERLOADED */
  wait(client: ClientNumber, { id, key, waiter: name, waitMs, ticket }: RequestOf<"waitlock">): void {
    const queue = this.#queues.get(key);
    const known = queue?.waiters.get(name);
    if (waitMs === 0) {
      this.#replies.answer(client, id, { isFirst: !queue || firstOf(queue) === known, ticket: ++this.#lastTicket });
      if (known) this.#remove(known);
      return;
    }
    if (known && known.client !== client) this.#remove(known);
    const waiter = known?.client === client ? known : this.#add(client, key, name, ticket);
    this.#answer(waiter, false);
    waiter.request = id;
    this.#setTimer(waiter, waitMs, () => this.#answer(waiter, firstOf(waiter.queue) === waiter));
    this.#wakeFirst(waiter.queue);
  }

  /** A conditional write has succeeded, which may have taken or released a lock. */
  written(key: string, value: WireValue | null): void {
    const queue = this.#queues.size > 0 ? this.#queues.get(key) : undefined;
    if (!queue) return;
    queue.mayBeFree = value === null;
    const holder = typeof value === "string" ? queue.waiters.get(value) : undefined;
    if (holder) this.#forget(holder);
    this.#wakeFirst(queue);
  }

  disconnected(client: ClientNumber): void {
    for (const waiter of this.#byClient.get(client) ?? []) this.#remove(waiter);
    this.#byClient.delete(client);
  }

  #add(client: ClientNumber, key: string, name: string, ticket = ++this.#lastTicket): Waiter {
    if (this.#bytes >= LOCK_QUEUES_BYTES_MAX) throw new KvError("OVERLOADED", "too many clients wait for locks");
    this.#bytes += WAITER_BYTES + key.length;
    const queue: Queue = this.#queues.get(key) ?? {
      key,
      waiters: new Map<string, Waiter>(),
      sorted: [],
      mayBeFree: true,
    };
    const waiter = { queue, name, client, ticket };
    this.#queues.set(key, queue);
    queue.waiters.set(name, waiter);
    queue.sorted.splice(countAfter(queue, ticket), 0, waiter);
    this.#byClient.set(client, (this.#byClient.get(client) ?? new Set<Waiter>()).add(waiter));
    return waiter;
  }

  /** It leaves without the lock, perhaps in the middle of its attempt. */
  #remove(waiter: Waiter): void {
    const { queue } = waiter;
    queue.mayBeFree ||= firstOf(queue) === waiter;
    this.#forget(waiter);
    this.#wakeFirst(queue);
  }

  #forget(waiter: Waiter): void {
    const { queue, name, client } = waiter;
    this.#answer(waiter, false);
    waiter.timer?.cancel();
    this.#bytes -= WAITER_BYTES + queue.key.length;
    this.#byClient.get(client)?.delete(waiter);
    queue.waiters.delete(name);
    queue.sorted.splice(queue.sorted.indexOf(waiter, countAfter(queue, waiter.ticket)), 1);
    if (queue.waiters.size === 0) this.#queues.delete(queue.key);
  }

  #wakeFirst(queue: Queue): void {
    const first = firstOf(queue);
    if (queue.mayBeFree && first) this.#answer(first, true);
  }

  /** Does nothing unless the waiter has an unanswered request. */
  #answer(waiter: Waiter, isFirst: boolean): void {
    if (waiter.request === undefined) return;
    this.#replies.answer(waiter.client, waiter.request, { isFirst });
    waiter.request = undefined;
    if (isFirst) waiter.queue.mayBeFree = false;
    this.#setTimer(waiter, ABSENT_MS_MAX, () => this.#remove(waiter));
  }

  #setTimer(waiter: Waiter, delayMs: number, callback: () => void): void {
    waiter.timer?.cancel();
    waiter.timer = this.#timers.after(delayMs, callback);
  }
}

function firstOf({ sorted }: Queue): Waiter | undefined {
  return sorted.at(-1);
}

/** How many waiters have a later ticket. */
function countAfter({ sorted }: Queue, ticket: number): number {
  return partitionPoint(sorted, (waiter) => waiter.ticket > ticket);
}
