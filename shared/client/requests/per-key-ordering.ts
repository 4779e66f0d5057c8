// Keeps the operations of one client on one key in the order in which they were started.
//
// The coordinator carries out what one connection sends in its order, so operations can follow each
// other without waiting for answers. The order is only in danger when an operation is sent again,
// or takes another connection. So:
//   - An operation waits while an earlier one on its key is unsent, or took another connection.
//   - A retry waits until no later operation on its key is in flight.
//   - If a later one has taken effect, there is no retry any more: a write would undo the later one,
//     and a read would return it.
//   - The same holds if a later write may have taken effect, because its answer was lost.
// Two reads never get in each other's way.

import { TransientMap } from "../../timers.ts";
import type { AtomicRequest } from "../atomic.ts";

export class KeyOrder {
  /** The last place in the queue of each key. A key without running operations has no entry. */
  readonly #last = new TransientMap<string, KeyPlace>();

  /** Puts an operation behind all earlier ones on its key. The caller must `leave` the place. */
  enter(key: string, writes: boolean, isJoint = false): Place {
    const place = new KeyPlace(this.#last, key, writes, isJoint);
    this.#last.set(key, place);
    return place;
  }

  /** The same for a transaction. If it changes anything, it counts as a write of all its keys. */
  enterAll({ checks, changes }: AtomicRequest): Place {
    const keys = new Set([...checks, ...changes].map(({ key }) => key));
    return new JointPlace([...keys].map((key) => this.enter(key, changes.length > 0, keys.size > 1)));
  }

  /** How many keys have running operations. */
  get size(): number {
    return this.#last.size;
  }
}

/**
 * How an attempt has failed. `lost`: nobody knows whether it took effect. `refused`: it did not,
 * but what was sent after it may have. `turned away`: nothing that was sent after it did either.
 */
export type FailedEnd = "lost" | "refused" | "turned away";

/** The place of an operation among the others on its keys. */
export interface Place {
  /**
   * Whether a later operation has taken effect, or may have. Sending this one again would reverse
   * the two.
   */
  readonly overtaken: boolean;
  /** Whether the operation may be sent on this connection now. */
  maySend(connection: object): boolean;
  sent(connection: object): void;
  /**
   * The attempt failed, and the operation may be sent again.
   * @param end Left out: it goes another way, and this was no attempt.
   */
  returned(end?: FailedEnd): void;
  /**
   * The operation has ended.
   * @param outcome `none` if it certainly changed nothing, and its caller learned nothing.
   */
  leave(outcome: "effect" | "none"): void;
  /**
   * Calls back once, when `maySend` may have another answer. Returns a function that cancels it.
   */
  onChange(callback: () => void): () => void;
}

/** The places of a transaction, one for each of its keys. */
class JointPlace implements Place {
  readonly #places: readonly Place[];

  constructor(places: readonly Place[]) {
    this.#places = places;
  }

  get overtaken(): boolean {
    return this.#places.some(({ overtaken }) => overtaken);
  }

  maySend(connection: object): boolean {
    return this.#places.every((place) => place.maySend(connection));
  }

  sent(connection: object): void {
    for (const place of this.#places) place.sent(connection);
  }

  returned(end?: FailedEnd): void {
    for (const place of this.#places) place.returned(end);
  }

  leave(outcome: "effect" | "none"): void {
    for (const place of this.#places) place.leave(outcome);
  }

  onChange(callback: () => void): () => void {
    const cancels = this.#places.map((place) => place.onChange(callback));
    return () => {
      for (const cancel of cancels) cancel();
    };
  }
}

/** The place of one operation in the queue of its key: a link in a chain. */
class KeyPlace implements Place {
  readonly writes: boolean;
  /** Whether its operation has other keys as well. */
  readonly #isJoint: boolean;
  /** Later places have higher ones. */
  readonly number: number;
  earlier: KeyPlace | null;
  later: KeyPlace | null = null;
  /** The connection on which the operation is in flight, or null. */
  connection: object | null = null;
  /** Null as long as the operation is the only one on its key. */
  queue: KeyQueue | null = null;
  readonly #lastOfKey: TransientMap<string, KeyPlace>;
  readonly #key: string;
  #lastEnd: FailedEnd | undefined;
  #onChange: (() => void) | null = null;

  /** Use `KeyOrder.enter`. */
  constructor(lastOfKey: TransientMap<string, KeyPlace>, key: string, writes: boolean, isJoint: boolean) {
    this.#isJoint = isJoint;
    this.#lastOfKey = lastOfKey;
    this.#key = key;
    this.writes = writes;
    this.earlier = lastOfKey.get(key) ?? null;
    this.number = this.earlier === null ? 0 : this.earlier.number + 1;
    if (this.earlier === null) return;
    this.earlier.later = this;
    this.queue = this.earlier.queue ??= new KeyQueue(this.earlier);
    if (writes) this.queue.writes++;
  }

  get overtaken(): boolean {
    return this.queue?.hasOvertaken(this) === true;
  }

  /**
   * Whether a later write that was lost may have overtaken this one. If this is a lost write, too,
   * the leader finds out which of the two came first (C8). For a transaction it only looks for a
   * key that nobody has written since (T10), and then carries it out behind the later write.
   */
  get yieldsToLostWrites(): boolean {
    return this.#lastEnd === "refused" || (this.#lastEnd === "lost" && (!this.writes || this.#isJoint));
  }

  get waits(): boolean {
    return this.#onChange !== null;
  }

  maySend(connection: object): boolean {
    return this.queue === null || this.queue.maySend(this, connection);
  }

  sent(connection: object): void {
    this.connection = connection;
    this.queue?.sent(this);
    this.#wakeNext();
  }

  returned(end?: FailedEnd): void {
    if (this.connection !== null) this.queue?.returned(this);
    this.connection = null;
    // Once a write was lost, it stays so: each retry looks for that attempt.
    if (this.#lastEnd !== "lost" || !this.writes) this.#lastEnd = end;
    if (end === "lost" && this.writes) this.queue?.lost(this);
    this.#wakeNext();
  }

  leave(outcome: "effect" | "none"): void {
    const { earlier, later, queue } = this;
    this.#listen(null);
    if (outcome === "effect") queue?.tookEffect(this);
    queue?.left(this);
    if (earlier !== null) earlier.later = later;
    if (later !== null) later.earlier = earlier;
    else if (earlier !== null) this.#lastOfKey.set(this.#key, earlier);
    else this.#lastOfKey.delete(this.#key);
    queue?.firstWaiting()?.wake();
  }

  onChange(callback: () => void): () => void {
    this.#listen(callback);
    return () => {
      if (this.#onChange === callback) this.#listen(null);
    };
  }

  /** Wakes only the first that waits: as long as it cannot go, no later one can. */
  #wakeNext(): void {
    const next = this.queue === null ? this : this.queue.firstWaiting();
    next?.wake();
  }

  wake(): void {
    const callback = this.#onChange;
    this.#listen(null);
    callback?.();
  }

  #listen(callback: (() => void) | null): void {
    if (this.queue !== null) this.queue.waiting += Number(callback !== null) - Number(this.waits);
    this.#onChange = callback;
  }
}

/**
 * What the operations on one key have in common. There can be thousands of them, so the usual
 * questions are answered without a look at each.
 */
class KeyQueue {
  /** How many of the operations write. */
  writes: number;
  /** How many of them wait to be woken. */
  waiting: number;
  #first: KeyPlace | null;
  #inFlight = 0;
  /**
   * Whether exactly the first operations are in flight, all on one connection. That is so until one
   * of them fails, or reads go another way than writes.
   */
  #isInOrder = true;
  /** If so, the last one in flight. */
  #lastInFlight: KeyPlace | null = null;
  /** The numbers of the latest operations that have taken effect, and of the latest lost write. */
  readonly #latest = { write: -1, read: -1, lostWrite: -1 };

  constructor(first: KeyPlace) {
    this.#first = first;
    this.writes = first.writes ? 1 : 0;
    this.waiting = first.waits ? 1 : 0;
    if (first.connection !== null) this.sent(first);
  }

  /** Two reads never get in each other's way. */
  mayConflict({ writes }: KeyPlace): boolean {
    return writes || this.writes > 0;
  }

  maySend(place: KeyPlace, connection: object): boolean {
    if (!this.mayConflict(place) || this.#isNext(place, connection)) return true;
    for (let other = place.earlier; other !== null; other = other.earlier)
      if ((place.writes || other.writes) && other.connection !== connection) return false;
    for (let other = place.later; other !== null; other = other.later)
      if ((place.writes || other.writes) && other.connection !== null) return false;
    return true;
  }

  #isNext({ earlier }: KeyPlace, connection: object | null): boolean {
    const last = this.#lastInFlight;
    return this.#isInOrder && earlier === last && (last === null || last.connection === connection);
  }

  hasOvertaken({ number, writes, yieldsToLostWrites }: KeyPlace): boolean {
    const { write, read, lostWrite } = this.#latest;
    return number < write || (writes && number < read) || (yieldsToLostWrites && number < lostWrite);
  }

  tookEffect({ number, writes }: KeyPlace): void {
    const kind = writes ? "write" : "read";
    this.#latest[kind] = Math.max(this.#latest[kind], number);
  }

  lost({ number }: KeyPlace): void {
    this.#latest.lostWrite = Math.max(this.#latest.lostWrite, number);
  }

  sent(place: KeyPlace): void {
    this.#isInOrder = this.#isNext(place, place.connection);
    this.#lastInFlight = place;
    this.#inFlight++;
  }

  /** The operation is no longer in flight, and may be sent again. */
  returned(place: KeyPlace): void {
    const wasLast = place === this.#lastInFlight;
    this.#ended(place);
    if (!wasLast && this.#inFlight > 0) this.#isInOrder = false;
  }

  /** The operation has ended. Called before it leaves the chain. */
  left(place: KeyPlace): void {
    if (place.connection !== null) this.#ended(place);
    if (place.writes) this.writes--;
    if (place === this.#first) this.#first = place.later;
  }

  #ended(place: KeyPlace): void {
    if (--this.#inFlight === 0) {
      this.#isInOrder = true;
      this.#lastInFlight = null;
    } else if (place === this.#lastInFlight) this.#lastInFlight = place.earlier;
  }

  firstWaiting(): KeyPlace | null {
    if (this.waiting === 0) return null;
    let place = this.#isInOrder && this.#lastInFlight !== null ? this.#lastInFlight.later : this.#first;
    while (place !== null && !place.waits) place = place.later;
    return place;
  }
}
