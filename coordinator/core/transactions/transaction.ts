// Changes several keys at one moment, or none of them (T1 to T10). An example, with the keys in two
// slots:
//
//   lock     a and b, in all queues at one moment
//   look     at what is checked or incremented
//   record   "3.7: a = 1, b = 2" in the journals of both slots. Both stored: it has happened
//   apply    a = 1 and b = 2, like any other write, and unlock them
//
// If the leader dies in between, the next one finds the journals and goes on (recovery.ts).
import { all, type Coroutine, Future, run, sleep, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import type { JournalRecord } from "../../../shared/model/journal.ts";
import { DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import { originOf, type Version } from "../../../shared/model/record.ts";
import { type Content, type Current, isExpired } from "../sequencer/apply-update.ts";
import type { Epoch } from "../sequencer/epoch.ts";
import { isOlder, isRetry } from "../sequencer/first-attempt.ts";
import {
  type AtomicOperation,
  type EndReason,
  failed,
  neverBegan,
  type Ticking,
  type WriteOutcome,
} from "../sequencer/operation.ts";
import { changesOf } from "./changes.ts";
import type { Journals } from "./journals.ts";
import { LockedKey, type OwnVersion } from "./locked-key.ts";

/** Pause before a journal that was refused is written again. */
const RETRY_MS = 50;
/**
 * A transaction that waits for company is written once more, in the next journal. For a larger one
 * that costs more than a sync of its own.
 */
const COMPANY_BYTES_MAX = 8 * 1024;
const NOTHING: ReadonlyMap<string, Current> = new Map();

export class Transaction implements Ticking {
  readonly operation: AtomicOperation;
  readonly #epoch: Epoch;
  readonly #journals: Journals;
  readonly #reply: (outcome: WriteOutcome) => void;
  readonly #keys: ReadonlyMap<string, LockedKey>;
  #isAnswered = false;
  /** Whether it may be in a journal. */
  #isSent = false;
  /** Done when too few replicas of a journal answer any more. */
  readonly #hopeless = new Future<(KvError | undefined)[]>();

  /** @param reply Called once. */
  constructor(epoch: Epoch, journals: Journals, operation: AtomicOperation, reply: (outcome: WriteOutcome) => void) {
    this.operation = operation;
    this.#epoch = epoch;
    this.#journals = journals;
    this.#reply = reply;
    const { client, deadline, slots } = operation;
    this.#keys = new Map([...slots].map(([key, slot]) => [key, new LockedKey(epoch, key, slot, client, deadline)]));
  }

  start(): void {
    this.#epoch.ticks.add(this);
    run(this.#carryOut());
  }

  tick(now: number): boolean {
    if (now >= this.operation.deadline && this.#isSent)
      this.#answer(failed(new KvError("TIMEOUT", "too few replicas confirmed the changes in time")));
    const refusal = this.#isSent && !this.#isAnswered ? this.#missingQuorum() : undefined;
    if (refusal) this.#hopeless.resolve([refusal]);
    return !this.#isAnswered;
  }

  #missingQuorum(): KvError | undefined {
    for (const { slot } of this.#keys.values()) {
      const refusal = this.#epoch.missingQuorum(slot, "write");
      if (refusal) return refusal;
    }
    return undefined;
  }

  abandon(reason: EndReason): void {
    this.#answer(failed(reason(this.#isSent)));
  }

  #answer(outcome: WriteOutcome): void {
    if (this.#isAnswered) return;
    this.#isAnswered = true;
    for (const key of this.#keys.values()) key.answered = true;
    this.#reply(outcome);
  }

  #release(): void {
    for (const key of this.#keys.values()) key.release();
  }

  *#carryOut(): Coroutine<void> {
    const early = this.#isOff("T2-version") ? this.#epoch.nextVersion() : undefined;
    const refusal = (yield* this.#lock()) ?? (yield* this.#decide(early));
    if (!refusal) return;
    this.#release();
    this.#answer(refusal);
  }

  #isOff(rule: string): boolean {
    return this.#epoch.disabledRules.has(rule);
  }

  /** T2: asks for all locks at one moment, so that two transactions never wait for each other. */
  *#lock(): Coroutine<WriteOutcome | undefined> {
    const keys = [...this.#keys.values()];
    for (const key of keys) {
      key.lock();
      if (this.#isOff("T2-order")) yield* wait(key.acquired);
    }
    const acquired = yield* wait(all(keys.map((key) => key.acquired)));
    const late = keys.find((_key, index) => acquired[index] === false);
    return late && this.#couldNotLook(neverBegan(this.#epoch.slot(late.slot).held));
  }

  /** Has all locks. @returns undefined if it has happened, and was answered */
  *#decide(early: Version | undefined): Coroutine<WriteOutcome | undefined> {
    let after = this.#changesOfKnown();
    if (!after) {
      const before = yield* this.#look();
      if (before instanceof KvError) return this.#couldNotLook(before);
      if ("type" in before) return before;
      const found = this.#changes(before);
      if (found instanceof KvError) return failed(found);
      if (found.size === 0) return { type: "written", version: this.#epoch.nextVersion() };
      after = found;
    }
    const refusal = this.#missingQuorum() ?? (yield* wait(this.#journals.announce()));
    if (refusal) return this.#couldNotLook(refusal);
    const { slots, deadline } = this.operation;
    if (!(yield* this.#journals.capacity([...slots.values()], deadline))) return this.#couldNotLook(journalFull());
    return yield* this.#commit(early ?? this.#epoch.nextVersion(), after);
  }

  /** For a retry the outcome is unknown: its first attempt may have happened. */
  #couldNotLook(error: KvError): WriteOutcome {
    if (!isRetry(this.operation)) return failed(error);
    return failed(new KvError("TIMEOUT", `the first attempt's outcome could not be found out: ${error.message}`));
  }

  #changes(before: ReadonlyMap<string, Current>): ReadonlyMap<string, Content> | KvError {
    const { time, valueBytesMax } = this.#epoch;
    return changesOf(this.operation, before, { time: time(), valueBytesMax });
  }

  // What is there before.

  /** The keys whose values matter. */
  get #readKeys(): LockedKey[] {
    const { checks, changes } = this.operation;
    const read = isRetry(this.operation) ? changes : changes.filter(({ op }) => op === "increment");
    return [...new Set([...checks, ...read].map(({ key }) => key))].map((key) => this.#keys.get(key) as LockedKey);
  }

  /**
   * Asks nobody if this leader knows all values that matter (C7). Undefined: it has to look. A
   * refusal is such a case, too, because no write would confirm that this leader still leads.
   */
  #changesOfKnown(): ReadonlyMap<string, Content> | undefined {
    if (isRetry(this.operation)) return undefined; // T10
    const before = new Map<string, Current>();
    for (const { key, known } of this.#readKeys) {
      if (!known) return undefined;
      before.set(key, known);
    }
    const after = this.#changes(before);
    return after instanceof KvError || after.size === 0 ? undefined : after;
  }

  /** @returns the values of the keys that matter, or the outcome of the first attempt */
  *#look(): Coroutine<ReadonlyMap<string, Current> | WriteOutcome | KvError> {
    const { earliest } = this.operation;
    const keys = this.#readKeys;
    if (keys.length === 0) return NOTHING;
    const found = new Map<string, ReadResult>();
    const results = yield* wait(all(keys.map((key) => run(key.agree()))));
    for (const [index, { key }] of keys.entries()) {
      const result = results[index] as ReadResult | KvError;
      if (result instanceof KvError) return result;
      found.set(key, result);
    }
    const earlier = earliest && this.#firstAttempt(found, earliest);
    if (earlier) return earlier;
    // E3, E4: an expired value is absent, once a quorum has its tombstone.
    const time = this.#epoch.time();
    const expired = keys.filter(({ key }) => isExpired(found.get(key) as ReadResult, time));
    const deleted = yield* wait(all(this.#isOff("E3") ? [] : expired.map((key) => run(key.deleteExpired()))));
    const failure = deleted.find((result) => result instanceof KvError);
    if (failure) return failure;
    for (const { key } of expired) found.set(key, { status: "ok", version: [0, 0], value: null, expiresAt: 0 });
    return new Map([...found].map(([key, result]) => [key, { ...result, version: originOf(result) }]));
  }

  /** T10: looks for the first attempt in the keys that it would have written. */
  #firstAttempt(found: ReadonlyMap<string, ReadResult>, earliest: Version): WriteOutcome | undefined {
    const { changes, operation } = this.operation;
    if (this.#isOff("T10")) return undefined;
    const written = changes.map(({ key }) => [key, found.get(key) as ReadResult] as const);
    const own = written.find(([, result]) => operation !== "" && result.operation === operation);
    if (own) return { type: "written", version: originOf(own[1]) };
    if (written.some(([key, result]) => isOlder(this.#epoch, key, result, earliest))) return undefined;
    const text = "all keys were written since: whether the first attempt came before cannot be told";
    return failed(new KvError("TIMEOUT", text));
  }

  // The change.

  *#commit(version: Version, after: ReadonlyMap<string, Content>): Coroutine<WriteOutcome | undefined> {
    const epoch = this.#epoch;
    const { versions } = epoch.doubts;
    const group = versions.began();
    const involved = [...this.#keys.values()].filter(({ key }) => after.has(key) || !this.#isOff("T3"));
    const slots = [...new Set(involved.map(({ slot }) => slot))];
    const owned = new Map(slots.map((slot) => [slot, this.#ownVersion(version, slot)]));
    for (const slot of slots) this.#journals.add(slot, this.#recordOf(version, slots, slot, after));
    this.#isSent = true;
    const stored = slots.map((slot) => run(this.#store(slot)));
    const errors = yield* wait(firstOf([all(this.#isOff("T1") ? stored.slice(0, 1) : stored), this.#hopeless]));
    const error = errors.find((one) => one !== undefined);
    if (error) {
      yield* this.#withdraw(slots, version);
      versions.settled(group);
      return this.#couldNotLook(error.outcome === "unknown" ? notStored() : error);
    }
    if (epoch.ticks.ended) return undefined;
    this.#answer({ type: "written", version });
    if (!this.#isOff("W6")) this.#announce(after, version);
    for (const [key, content] of after)
      this.#keys.get(key)?.commit({ ...content, version }, () => this.#journals.goOn());
    // T4: keeps the lock of the keys that change, so that reads wait until they are written.
    for (const key of this.#keys.values()) if (!after.has(key.key) || this.#isOff("T4")) key.release();
    const isWanted = [...after.keys()].some((key) => epoch.queues.isWanted(key));
    if (!isWanted && this.operation.bytes < COMPANY_BYTES_MAX) yield* wait(this.#journals.company());
    yield* wait(all([...after].map(([key, content]) => run(this.#apply(key, content, version, owned)))));
    this.#journals.remove(slots, version);
    this.#release();
    if (this.#isOff("W6")) this.#announce(after, version);
    versions.settled(group);
    return undefined;
  }

  /** W6: watchers hear of all changes together, before anything that begins now. */
  #announce(after: ReadonlyMap<string, Content>, version: Version): void {
    for (const [key, { value, expiresAt }] of after) this.#epoch.onStored?.({ key, value, expiresAt, version });
  }

  #ownVersion(version: Version, slot: number): OwnVersion | undefined {
    const { held, stamp } = this.#epoch.slot(slot);
    return held && !this.#isOff("T5-fresh") ? undefined : { version, stamp };
  }

  #recordOf(id: Version, slots: readonly number[], slot: number, after: ReadonlyMap<string, Content>): JournalRecord {
    const here = [...this.#keys.values()].filter((key) => key.slot === slot);
    const writes = here.flatMap(({ key }) => {
      const content = after.get(key);
      return content ? [[key, content.value, content.expiresAt] as const] : [];
    });
    const checked = here.filter(({ key }) => !after.has(key)).map(({ key }) => key);
    return { id, operation: this.operation.operation, slots, writes, checked };
  }

  /** @returns why the journal could not be stored */
  *#store(slot: number): Coroutine<KvError | undefined> {
    const { timers, ticks } = this.#epoch;
    const { deadline } = this.operation;
    for (;;) {
      const outcome = yield* wait(this.#journals.store(slot, deadline));
      if (outcome.type === "written") return undefined;
      // Unknown, and there is time left: the slot began to move.
      if (outcome.error.outcome !== "unknown" || timers.now >= deadline || ticks.ended) return outcome.error;
    }
  }

  /** T8: "failed" needs proof. One journal without the record is enough. */
  *#withdraw(slots: readonly number[], version: Version): Coroutine<void> {
    this.#journals.remove(slots, version);
    if (this.#isOff("T8")) return;
    const removed = new Future<void>();
    for (const slot of slots) run(this.#storeWithout(slot, removed));
    yield* wait(removed);
  }

  *#storeWithout(slot: number, removed: Future<void>): Coroutine<void> {
    const { timers, ticks } = this.#epoch;
    while (!removed.done && !ticks.ended) {
      const outcome = yield* wait(this.#journals.store(slot, timers.now + DEADLINE_MS_DEFAULT));
      if (outcome.type === "written") removed.resolve();
      else yield* wait(sleep(timers, RETRY_MS));
    }
  }

  *#apply(
    key: string,
    { value, expiresAt }: Content,
    origin: Version,
    owned: ReadonlyMap<number, OwnVersion | undefined>,
  ): Coroutine<void> {
    const locked = this.#keys.get(key) as LockedKey;
    const content = { value, operation: this.operation.operation, origin };
    yield* locked.apply(content, expiresAt, owned.get(locked.slot));
    if (!this.#isOff("T6")) return;
    this.#journals.remove([locked.slot], origin);
    yield* wait(this.#journals.store(locked.slot, this.operation.deadline));
  }
}

function firstOf<T>(futures: readonly Future<T>[]): Future<T> {
  const first = new Future<T>();
  for (const future of futures) future.whenDone((value) => first.resolve(value));
  return first;
}

function notStored(): KvError {
  return new KvError("NO_QUORUM", "too few replicas confirmed the changes in time; nothing was changed");
}

function journalFull(): KvError {
  const cause = "earlier transactions in the same partition did not finish in time";
  return new KvError("OVERLOADED", `${cause}; nothing was changed: send fewer at a time`);
}
