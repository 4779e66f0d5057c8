// Reads several keys at one moment (T18), under the locks that a commit would take.
//
// The client names the versions that it has read, and gets only the values that differ. So a quiet
// value never passes through the leader, and a busy key needs no second attempt.
import { all, type Coroutine, run, sleep, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import { SNAPSHOT_BYTES_MAX } from "../../../shared/limits.ts";
import { format, originOf, valueBytes } from "../../../shared/model/record.ts";
import type { ChangedKey } from "../../../shared/protocol/client-messages.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import type { Epoch } from "../epoch.ts";
import type { Permits } from "../permits.ts";
import { isExpired, lifetimeOf, OMITTED } from "../sequencer/apply-update.ts";
import {
  type EndReason,
  failed,
  neverBegan,
  type SnapshotOperation,
  type SnapshotOutcome,
  type Ticking,
  type Timing,
} from "../sequencer/operation.ts";
import { Waits } from "../sequencer/waits.ts";
import { LockedKey } from "./locked-key.ts";
import { deleteExpired, readEach } from "./read-keys.ts";

const CAPACITY_POLL_MS = 10;

export class LeaderSnapshot implements Ticking {
  readonly #epoch: Epoch;
  readonly #operation: SnapshotOperation;
  readonly #reply: (outcome: SnapshotOutcome, timing: Timing) => void;
  readonly #keys: readonly LockedKey[];
  readonly #waits: Waits;
  /** The size of the values in the answer. */
  #bytes = 0;
  #isAnswered = false;

  /** @param reply Called once. */
  constructor(epoch: Epoch, operation: SnapshotOperation, reply: (outcome: SnapshotOutcome, timing: Timing) => void) {
    this.#epoch = epoch;
    this.#operation = operation;
    this.#reply = reply;
    this.#waits = new Waits(epoch);
    const { client, deadline, slots } = operation;
    this.#keys = Array.from(slots, ([key, slot]) => new LockedKey(epoch, key, slot, client, deadline));
  }

  /** @param permits They bound the memory of all answers that are being built. */
  start(permits: Permits): void {
    this.#reportNeeds();
    this.#epoch.ticks.add(this);
    run(this.#execute(permits));
  }

  *#execute(permits: Permits): Coroutine<void> {
    while (!(yield* permits.run(() => this.#attempt()))) yield* wait(sleep(this.#epoch.timers, CAPACITY_POLL_MS));
  }

  /** Backpressure: it begins only while the client reads its answers. @returns whether it has ended */
  *#attempt(): Coroutine<boolean> {
    const { timers, clientHasCapacity } = this.#epoch;
    const { client, deadline } = this.#operation;
    if (timers.now >= deadline) this.#answer(tooBusy());
    else if (clientHasCapacity(client) && !this.#isAnswered) this.#answer(yield* this.#readLocked());
    return this.#isAnswered;
  }

  /** T2: requests all locks in one step. */
  *#readLocked(): Coroutine<readonly ChangedKey[] | KvError> {
    const keys = this.#keys;
    for (const key of keys) key.lock();
    const acquired = yield* wait(all(keys.map((key) => key.acquired)));
    const late = keys.find((_key, index) => acquired[index] === false);
    const changed = late ? neverBegan(this.#epoch.slot(late.slot).held) : yield* this.#readChanged();
    for (const key of keys) {
      key.answered = true;
      key.release();
    }
    return changed;
  }

  *#readChanged(): Coroutine<readonly ChangedKey[] | KvError> {
    const found = yield* readEach(this.#keys, (key) => this.#readSmall(key));
    if (found instanceof KvError) return found;
    const time = this.#epoch.time();
    const expired = this.#keys.filter(({ key }) => isExpired(found.get(key) as ReadResult, time));
    const failure = yield* deleteExpired(expired, found);
    if (failure) return failure;
    const changed: ChangedKey[] = [];
    for (const [index, locked] of this.#keys.entries()) {
      const known = found.get(locked.key) as ReadResult;
      if (!this.#hasChanged(locked, known)) continue;
      const result = known.value === OMITTED ? yield* this.#readLarge(locked, known) : known;
      if (result instanceof KvError) return result;
      changed.push(changedKey(index, result, time));
    }
    return changed;
  }

  /** Keeps a value only if it is for the answer. */
  *#readSmall(key: LockedKey): Coroutine<ReadResult | KvError> {
    const found = yield* key.quorumRead(this.#waits, false);
    if (found instanceof KvError || found.value === null || found.value === OMITTED) return found;
    return this.#hasChanged(key, found) && this.#hasRoom ? this.#counted(found) : { ...found, value: OMITTED };
  }

  *#readLarge(key: LockedKey, known: ReadResult): Coroutine<ReadResult | KvError> {
    if (!this.#hasRoom) return known;
    const found = yield* key.quorumRead(this.#waits);
    return found instanceof KvError ? found : this.#counted(found);
  }

  get #hasRoom(): boolean {
    return this.#bytes <= SNAPSHOT_BYTES_MAX;
  }

  #counted(found: ReadResult): ReadResult {
    this.#bytes += valueBytes(found.value ?? "");
    return found;
  }

  #hasChanged({ key }: LockedKey, found: ReadResult): boolean {
    return this.#operation.versions.get(key) !== (found.value === null ? null : format(originOf(found)));
  }

  tick(): boolean {
    if (!this.#isAnswered) this.#reportNeeds();
    return !this.#isAnswered;
  }

  /** M11. */
  #reportNeeds(): void {
    for (const { slot } of this.#keys) this.#epoch.fallback.needs(slot);
  }

  abandon(reason: EndReason): void {
    this.#answer(reason(false));
  }

  #answer(changed: readonly ChangedKey[] | KvError): void {
    if (this.#isAnswered) return;
    this.#isAnswered = true;
    const outcome: SnapshotOutcome =
      changed instanceof KvError
        ? failed(this.#epoch.fallback.explain(changed, [...this.#operation.slots.values()]))
        : { type: "snapshot", changed };
    this.#reply(outcome, this.#waits);
  }
}

function changedKey(index: number, found: ReadResult, time: number): ChangedKey {
  const { value } = found;
  if (value === OMITTED) return { index };
  if (value === null) return { index, found: null };
  return { index, found: { value, version: format(originOf(found)), ...lifetimeOf(found, time) } };
}

function tooBusy(): KvError {
  return new KvError("OVERLOADED", "other reads of several keys took the whole deadline: send fewer at a time");
}
