// One key of a transaction: its place in the key's queue, and what happens to it while the
// transaction has the lock.
//
// When a transaction is committed, the next one that wants the key gets the lock at once (T11). It
// knows what the key is about to have, and writes it when the one before has written it.
import { type Coroutine, Future, gather, wait } from "../coroutine.ts";
import type { KvError } from "../../../shared/errors.ts";
import type { ReadResult, WriteOp } from "../../../shared/protocol/node-messages.ts";
import { compare, originOf, type Stamp, type Version, ZERO } from "../../../shared/model/record.ts";
import { type Current, isExpired } from "../sequencer/apply-update.ts";
import type { Epoch } from "../sequencer/epoch.ts";
import type { KeyTask } from "../sequencer/key-queue.ts";
import { type ClientNumber, notSettled, RECOVERY, type Ticking } from "../sequencer/operation.ts";
import { askReplicas, type ReplicaIo } from "../sequencer/replica-io.ts";
import { buildWrite, type WriteContent } from "../sequencer/replicate.ts";
import type { Slot } from "../sequencer/slot.ts";

export class LockedKey implements KeyTask, Ticking {
  readonly key: string;
  readonly slot: number;
  readonly operation: KeyTask["operation"] & { readonly level: "quorum" };
  readonly joins = false;
  /** Whether the client has its answer. */
  answered = false;
  isCommitted = false;
  wanted: (() => void) | undefined;
  /** False: the deadline came first. */
  readonly acquired = new Future<boolean>();
  readonly #epoch: Epoch;
  readonly #slot: Slot;
  #deadline: number;
  #isReleased = false;
  #io: ReplicaIo | undefined;
  /** The transaction that had the lock before, until it has written the key. */
  #before: LockedKey | undefined;
  /** What that one has written, or is about to write. */
  #found: Current | undefined;
  /** What this transaction is about to write. */
  #after: Current | undefined;
  /** Done when it has written the key, or will not. Has the version that the key has then. */
  readonly #written = new Future<Version>();
  /** The version that the transaction before has written. */
  #latest: Version = ZERO;
  #hasFollower = false;

  constructor(epoch: Epoch, key: string, slot: number, client: ClientNumber, deadline: number) {
    this.key = key;
    this.slot = slot;
    this.operation = { type: "write", level: "quorum", key, slot, client };
    this.#epoch = epoch;
    this.#slot = epoch.slot(slot);
    this.#deadline = deadline;
  }

  /** Asks for the lock. */
  lock(): void {
    this.#epoch.ticks.add(this);
    this.#epoch.queues.acquire(this);
  }

  start(): void {
    this.acquired.resolve(true);
  }

  /** T11: the lock of a committed transaction can be taken over. */
  follow(holder: KeyTask): boolean {
    const { client } = this.operation;
    if (client === RECOVERY || !(holder instanceof LockedKey) || !holder.#after) return false;
    holder.#hasFollower = true;
    this.#before = holder;
    this.#found = holder.#after;
    this.isCommitted = true;
    holder.#written.whenDone((version) => {
      this.#before = undefined;
      this.#latest = version;
      this.isCommitted = this.#after !== undefined;
    });
    return true;
  }

  /** The transaction has happened. */
  commit(after: Current, wanted: () => void): void {
    this.#after = after;
    this.isCommitted = true;
    this.wanted = wanted;
    this.#epoch.queues.committed(this.key);
  }

  /** Gives the lock back, once the transaction before has written the key. */
  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#before?.wanted?.();
    if (this.#before) this.#before.#written.whenDone(() => this.#giveBack());
    else this.#giveBack();
  }

  #giveBack(): void {
    this.#written.resolve(this.#latest);
    this.isCommitted = false;
    if (this.#hasFollower) return;
    if (this.acquired.done || !this.#epoch.queues.withdraw(this)) this.#epoch.queues.release(this.key, [this]);
  }

  tick(now: number): boolean {
    if (this.#isReleased) return false;
    if (now < this.#deadline || this.acquired.done || !this.#epoch.queues.withdraw(this)) return true;
    this.#isReleased = true;
    this.acquired.resolve(false);
    return false;
  }

  interrupt(slots: ReadonlySet<number>): void {
    if (slots.has(this.slot)) this.#io?.interrupt();
  }

  /** What the key has, if this leader knows it (C7, T11). An expired value has to be deleted first. */
  get known(): Current | undefined {
    const cached = this.#epoch.readCache.get(this.key, this.#slot);
    const known = this.#found ?? (cached && { ...cached, version: originOf(cached) });
    return known && !isExpired(known, this.#epoch.time()) ? known : undefined;
  }

  /** The value that a quorum agrees on (C5, C6). */
  *agree(): Coroutine<ReadResult | KvError> {
    const { timers, readCache } = this.#epoch;
    const before = this.#before;
    before?.wanted?.();
    if (before) yield* wait(gather(timers, [before.#written], this.#deadline - timers.now, () => false));
    if (this.#before) return notSettled();
    const agreed = yield* this.#ask(this.#deadline, (io) => io.agree(this.operation));
    if (!(agreed instanceof Error)) readCache.found(this.key, agreed, this.#slot);
    return agreed;
  }

  /** Deletes the key, because its value has expired (E3). */
  *deleteExpired(): Coroutine<ReadResult | KvError> {
    const stored = yield* this.#write({ value: null, operation: "" }, 0, this.#deadline);
    return stored ? { status: "ok", version: stored.version, value: null, expiresAt: 0 } : notSettled();
  }

  /**
   * Writes the key for a transaction that is committed. Goes on until a quorum has it, or until the
   * leadership ends.
   * @param own The transaction's own version. It can be used while the slot has this stamp: nobody
   *   else can have written the key since (T5).
   */
  *apply(content: Omit<WriteContent, "key">, expiresAt: number, own?: OwnVersion): Coroutine<WriteOp | undefined> {
    const { ticks, timers, disabledRules, readCache } = this.#epoch;
    if (this.#before && !disabledRules.has("T11")) yield* wait(this.#before.#written);
    const mayUseOwn = own !== undefined && compare(this.#latest, own.version) < 0;
    for (let first = mayUseOwn ? own : undefined; !ticks.ended; first = undefined) {
      this.#deadline = timers.now + APPLY_MS;
      const stored = yield* this.#write(content, expiresAt, this.#deadline, first);
      if (!stored) continue;
      // The next transaction on this key often checks it.
      readCache.found(this.key, stored, stored);
      this.#written.resolve(stored.version);
      return stored;
    }
    return undefined;
  }

  *#write(
    content: Omit<WriteContent, "key">,
    expiresAt: number,
    deadline: number,
    own?: OwnVersion,
  ): Coroutine<WriteOp | undefined> {
    const { key } = this;
    const epoch = this.#epoch;
    const slot = this.#slot;
    const result = yield* this.#ask(deadline, function* (io): Coroutine<WriteOp | undefined> {
      const isLatest = own !== undefined && (own.stamp === slot.stamp || epoch.disabledRules.has("T5-fresh"));
      const version = isLatest ? own.version : epoch.nextVersion();
      const issued = buildWrite(slot, version, { key, ...content }, expiresAt);
      const replication = yield* io.replicate(issued, "quorum");
      return replication.hasQuorum ? issued : undefined;
    });
    return result instanceof Error ? undefined : result;
  }

  *#ask<T>(deadline: number, step: (io: ReplicaIo) => Coroutine<T>): Coroutine<T | KvError> {
    return yield* askReplicas(this.#epoch, this.operation, deadline, (io) => {
      this.#io = io;
      return step(io);
    });
  }
}

/** A version, and the stamp that the slot of a key had when it was given out. */
export interface OwnVersion {
  readonly version: Version;
  readonly stamp: Stamp;
}

/** One attempt to write a key. */
const APPLY_MS = 2_000;
