// Makes retries idempotent: remembers the outcomes of recent writes by operation id (C8). An
// example: the answer to `put k 1` (id "a7") is lost, and the client sends it again. The table
// still knows that a7 became version 7.1, and returns that.
//
// Outcomes are kept for at least a minute, unless there are very many. Later retries are answered
// by searching for the id in the stored value instead (first-attempt.ts).
import { fnv1a } from "../../../shared/model/hash.ts";
import { OPERATIONS_REMEMBERED_MAX, OPERATIONS_REMEMBERED_MS } from "../../../shared/limits.ts";
import { valueWeight, type WireValue } from "../../../shared/model/record.ts";
import type { WriteOutcome } from "../sequencer/operation.ts";

/**
 * An answer with a longer `previous` is not kept, because there can be a hundred thousand of them.
 * The outcome of a retry is then unknown.
 */
const PREVIOUS_CHARS_MAX = 64;

type Written = Extract<WriteOutcome, { type: "written" }>;

/**
 * What to do with an attempt. "first": apply it. "retry": find out first whether an earlier attempt
 * was applied. "known": one is running or has succeeded; `join` returns its outcome.
 */
type Attempt = "first" | "retry" | "known";

// An operation's state in the table. Zero and above: it succeeded, and this is the number in its
// version.

const RUNNING = -1;
/** It had no effect, and may be tried again. Or it has moved to the current generation. */
const NO_OUTCOME = -2;
/** It succeeded, and `fullOutcomes` has more than its version. */
const FULL_OUTCOME = -3;
/** It may have taken effect. */
const UNKNOWN = -4;
/** It is running, and an earlier attempt may have taken effect. */
const RUNNING_RETRY = -5;

/**
 * Has two generations. New operations go into the current one. When that is full or a minute old,
 * the previous one is cleared and takes its place. So nothing has to be removed one by one.
 */
export class DedupTable {
  #current = new Generation();
  #previous = new Generation();
  #currentSince = 0;
  /** Retries that wait for an attempt that is running. */
  readonly #waiting = new Map<string, ((outcome: WriteOutcome) => void)[]>();
  readonly #salt: number;

  /**
   * @param salt Random 32 bits. Without them, clients could choose ids that collide in the hash
   * table.
   */
  constructor(salt: number) {
    this.#salt = salt;
  }

  /**
   * Registers an attempt. Unless the result is "known", `end` has to be called with its outcome.
   * @param retried Whether the client marked it as a retry
   */
  begin(operation: string, now: number, retried: boolean): Attempt {
    const isFull = this.#current.table.size >= OPERATIONS_REMEMBERED_MAX / 2;
    if (isFull || now - this.#currentSince > OPERATIONS_REMEMBERED_MS) this.#rotate(now);
    const hash = fnv1a(operation, this.#salt);
    const previousEntry = this.#previous.table.find(operation, hash);
    const before = previousEntry < 0 ? NO_OUTCOME : this.#previous.table.outcomeOf(previousEntry);
    if (!mayBegin(before)) return "known";
    const { table } = this.#current;
    const entry = table.find(operation, hash);
    const latest = entry < 0 ? NO_OUTCOME : table.outcomeOf(entry);
    if (!mayBegin(latest)) return "known";
    const isRetry = retried || before === UNKNOWN || latest === UNKNOWN;
    const running = isRetry ? RUNNING_RETRY : RUNNING;
    if (entry < 0) table.add(operation, hash, running);
    else table.put(entry, running);
    return isRetry ? "retry" : "first";
  }

  /** Replies with the outcome of a "known" operation: at once, or when it ends. */
  join(operation: string, reply: (outcome: WriteOutcome) => void): void {
    const known = this.#outcomeIn(this.#current, operation) ?? this.#outcomeIn(this.#previous, operation);
    if (known === "running") this.#waiting.set(operation, [...(this.#waiting.get(operation) ?? []), reply]);
    else if (known) reply(known);
  }

  /**
   * Records the outcome of an attempt. If its outcome is unknown, all further attempts count as
   * retries until one succeeds, even if one of them fails: the unknown one may still arrive at the
   * replicas.
   */
  end(operation: string, outcome: WriteOutcome): void {
    const { table } = this.#current;
    const entry = table.find(operation, fnv1a(operation, this.#salt));
    if (entry < 0 || !isRunning(table, entry)) return;
    if (outcome.type === "written") this.#keep(entry, outcome);
    else {
      const isUnknown = outcome.error.outcome === "unknown" || table.outcomeOf(entry) === RUNNING_RETRY;
      table.put(entry, isUnknown ? UNKNOWN : NO_OUTCOME);
    }
    const waiting = this.#waiting.size > 0 ? this.#waiting.get(operation) : undefined;
    if (!waiting) return;
    this.#waiting.delete(operation);
    for (const reply of waiting) reply(outcome);
  }

  #keep(entry: number, outcome: Written): void {
    const [epoch, number] = outcome.version;
    const { answer, replicas } = outcome;
    const { table, fullOutcomes } = this.#current;
    if (answer === undefined && replicas === undefined) return table.put(entry, number, epoch);
    if (isLarge(answer)) return table.put(entry, UNKNOWN);
    table.put(entry, FULL_OUTCOME);
    fullOutcomes.set(entry, outcome);
  }

  #outcomeIn(generation: Generation, operation: string): Written | "running" | undefined {
    const entry = generation.table.find(operation, fnv1a(operation, this.#salt));
    if (entry < 0) return undefined;
    const outcome = generation.table.outcomeOf(entry);
    if (mayBegin(outcome)) return undefined;
    if (isRunning(generation.table, entry)) return "running";
    if (outcome === FULL_OUTCOME) return generation.fullOutcomes.get(entry);
    return { type: "written", version: [generation.table.epochOf(entry), outcome] };
  }

  /** Starts a new generation, and carries the running operations over. */
  #rotate(now: number): void {
    const previous = this.#current;
    this.#current = this.#previous;
    this.#current.clear();
    this.#previous = previous;
    this.#currentSince = now;
    for (let entry = 0; entry < previous.table.size; entry++) {
      if (!isRunning(previous.table, entry)) continue;
      const operation = previous.table.idOf(entry);
      this.#current.table.add(operation, fnv1a(operation, this.#salt), previous.table.outcomeOf(entry));
      previous.table.put(entry, NO_OUTCOME);
    }
  }
}

function isLarge(answer: { readonly previous?: WireValue | null } | undefined): boolean {
  return valueWeight(answer?.previous ?? null) > PREVIOUS_CHARS_MAX;
}

/** Whether a new attempt may begin: none is running, and none has succeeded. */
function mayBegin(outcome: number): boolean {
  return outcome === NO_OUTCOME || outcome === UNKNOWN;
}

function isRunning(table: OutcomeMap, entry: number): boolean {
  const outcome = table.outcomeOf(entry);
  return outcome === RUNNING || outcome === RUNNING_RETRY;
}

const FIRST_CAPACITY = 256;
/** Expected length of an operation id, for the first buffer. */
const ID_LENGTH = 24;

/**
 * A hash table from operation ids to numbers, in flat arrays. With a `Map` of strings, the garbage
 * collector would take a tenth of the coordinator's time: there are up to 50,000 ids at any time.
 * Entries are never removed one by one. The caller computes the hash, because it probes two of
 * these tables.
 */
export class OutcomeMap {
  size = 0;
  /**
   * Pairs of a hash and an entry's index plus one; zero is a free pair. Linear probing. At least
   * twice as many pairs as entries.
   */
  #buckets = new Uint32Array(4 * FIRST_CAPACITY);
  /** Where each id ends in `#ids`. It begins where the one before ends. */
  #idEnds = new Uint32Array(FIRST_CAPACITY);
  #outcomes = new Float64Array(FIRST_CAPACITY);
  #epochs = new Uint32Array(FIRST_CAPACITY);
  /** All ids in UTF-16, one after the other. */
  #ids = new Uint16Array(FIRST_CAPACITY * ID_LENGTH);

  /** The entry of an operation, or -1. */
  find(operation: string, hash: number): number {
    for (let bucket = this.#firstBucket(hash); ; bucket = this.#nextBucket(bucket)) {
      const entry = (this.#buckets[bucket + 1] as number) - 1;
      if (entry < 0) return -1;
      if (this.#buckets[bucket] === hash && this.#hasId(entry, operation)) return entry;
    }
  }

  /** Adds an operation that has no entry yet. */
  add(operation: string, hash: number, outcome: number): void {
    const begin = this.#idBegin(this.size);
    const end = begin + operation.length;
    if (this.size === this.#idEnds.length) this.#grow();
    if (end > this.#ids.length) this.#growIds(end);
    const entry = this.size++;
    for (let index = 0; index < operation.length; index++) this.#ids[begin + index] = operation.charCodeAt(index);
    this.#idEnds[entry] = end;
    this.#outcomes[entry] = outcome;
    this.#insert(entry, hash);
  }

  outcomeOf(entry: number): number {
    return this.#outcomes[entry] as number;
  }

  /** The epoch that was passed with the outcome. */
  epochOf(entry: number): number {
    return this.#epochs[entry] as number;
  }

  put(entry: number, outcome: number, epoch = 0): void {
    this.#outcomes[entry] = outcome;
    this.#epochs[entry] = epoch;
  }

  idOf(entry: number): string {
    return String.fromCharCode(...this.#ids.subarray(this.#idBegin(entry), this.#idEnds[entry]));
  }

  /** Removes everything, but keeps the memory. */
  clear(): void {
    this.size = 0;
    this.#buckets.fill(0);
  }

  #idBegin(entry: number): number {
    return entry === 0 ? 0 : (this.#idEnds[entry - 1] as number);
  }

  #hasId(entry: number, operation: string): boolean {
    const begin = this.#idBegin(entry);
    if ((this.#idEnds[entry] as number) - begin !== operation.length) return false;
    for (let index = 0; index < operation.length; index++)
      if (this.#ids[begin + index] !== operation.charCodeAt(index)) return false;
    return true;
  }

  #firstBucket(hash: number): number {
    return (hash << 1) & (this.#buckets.length - 1);
  }

  #nextBucket(bucket: number): number {
    return (bucket + 2) & (this.#buckets.length - 1);
  }

  #insert(entry: number, hash: number): void {
    let bucket = this.#firstBucket(hash);
    while (this.#buckets[bucket + 1] !== 0) bucket = this.#nextBucket(bucket);
    this.#buckets[bucket] = hash;
    this.#buckets[bucket + 1] = entry + 1;
  }

  #grow(): void {
    const capacity = 2 * this.#idEnds.length;
    this.#idEnds = copied(this.#idEnds, new Uint32Array(capacity));
    this.#outcomes = copied(this.#outcomes, new Float64Array(capacity));
    this.#epochs = copied(this.#epochs, new Uint32Array(capacity));
    const former = this.#buckets;
    this.#buckets = new Uint32Array(4 * capacity);
    for (let bucket = 0; bucket < former.length; bucket += 2) {
      const entry = (former[bucket + 1] as number) - 1;
      if (entry >= 0) this.#insert(entry, former[bucket] as number);
    }
  }

  #growIds(length: number): void {
    this.#ids = copied(this.#ids, new Uint16Array(Math.max(2 * this.#ids.length, length)));
  }
}

function copied<Numbers extends Uint16Array | Uint32Array | Float64Array>(from: Numbers, to: Numbers): Numbers {
  to.set(from);
  return to;
}

class Generation {
  readonly table = new OutcomeMap();
  /** Outcomes that are more than a version, by their entries. */
  readonly fullOutcomes = new Map<number, Written>();

  clear(): void {
    this.table.clear();
    this.fullOutcomes.clear();
  }
}
