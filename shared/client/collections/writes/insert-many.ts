// `insertMany`: cuts a stream of records into batches, and commits a few of them concurrently. It
// only reads on when one has ended, so its memory does not depend on the number of records.
//
// After an error, no further batch begins, but the running ones end. So the error can say exactly
// which records are stored (I11).
import { badRequest, KvError, withOutcome } from "../../../errors.ts";
import { isObject } from "../../../json.ts";
import { ATOMIC_BATCH_KEYS } from "../../../limits.ts";
import { clearTimeout, nextIteration, setTimeout } from "../../../process/timers.ts";
import { onAbort } from "../../waits/abort.ts";
import { limitsOf } from "../model/arguments.ts";
import { entriesOf, type StoredIndex } from "../model/format.ts";
import { withDetails } from "../values/record-codec.ts";
import type { Store } from "../store/store.ts";
import type { UpkeepOptions } from "../model/types.ts";
import type { TransactionView } from "../store/views.ts";
import { type Insertion, insertRecord } from "./write.ts";
import { storedFields } from "../values/record-json.ts";

// With the definition's key and the bytes of all keys, a batch still takes the fast path of `open`.
const BATCH_KEYS = ATOMIC_BATCH_KEYS - 1;
const BATCH_JSON_BYTES = 40 * 1024;
const RUNNING_BATCHES_MAX = 8;
/** How long the records of a slow source wait for a full batch. */
const LINGER_MS = 50;

type Source = Iterable<unknown> | AsyncIterable<unknown>;

interface Failure {
  readonly error: unknown;
}

class Batch {
  readonly records: Insertion[] = [];
  /** The ids and unique values of the records, as keys. */
  readonly claims = new Set<string>();
  /** An estimate: arrays and undeclared indexes need more, and then several commits. */
  keys = 0;
  bytes = 0;
  /** How many leading records are stored, and how many after those were in the last commit. */
  stored = 0;
  sent = 0;
  failure: Failure | undefined;
  ended: Promise<void> | undefined;
}

/**
 * @param validate Passes a record through the schema.
 * @returns the number of records
 * @throws KvError with `details.inserted`, `storedIds` and `unknownIds`
 */
export function insertMany(
  store: Store,
  source: unknown,
  validate: (record: unknown) => Insertion,
  options: UpkeepOptions,
): Promise<number> {
  if (!isObject(source) || !(Symbol.iterator in source || Symbol.asyncIterator in source))
    throw badRequest("insertMany needs an array or another iterable of records");
  // A caller may reuse its array. And a stream may never end, so `close` does not wait for one.
  const records = Array.isArray(source) ? source.slice() : (source as Source);
  const delaysClose = Symbol.iterator in source;
  const run = (): Promise<number> => new Load(store, options, delaysClose).run(records, validate);
  const { gate, explicitTimeoutMs } = store.internals;
  return delaysClose ? gate.hold(options.timeoutMs ?? explicitTimeoutMs, run) : run();
}

class Load {
  readonly #store: Store;
  readonly #options: UpkeepOptions;
  readonly #delaysClose: boolean;
  readonly #unique: readonly StoredIndex[];
  #filling = new Batch();
  #linger: NodeJS.Timeout | undefined;
  /** In order, from the first batch that is not stored completely. */
  readonly #started: Batch[] = [];
  /** The records before those batches. */
  #inserted = 0;
  #stopped: Failure | undefined;
  #onStop: (() => void) | undefined;

  constructor(store: Store, options: UpkeepOptions, delaysClose: boolean) {
    this.#store = store;
    this.#options = options;
    this.#delaysClose = delaysClose;
    const unique = store.declaration.indexes.filter((index) => index.unique);
    this.#unique = unique.map((index) => ({ ...index, number: 0, ready: true }));
  }

  async run(source: Source, validate: (record: unknown) => Insertion): Promise<number> {
    const { signal } = this.#options;
    const stopping = new Promise<void>((resolve) => (this.#onStop = resolve));
    const abort = (): void => this.#stop(new KvError("CANCELLED", "it was aborted by the caller", { aborted: true }));
    const unsubscribe = onAbort(signal, abort);
    if (signal?.aborted) abort();
    // An error does not wait for a source that is silent.
    await Promise.race([this.#read(source, validate), stopping]);
    unsubscribe();
    clearTimeout(this.#linger);
    for (const { ended } of this.#started.slice()) await ended;
    if (this.#stopped) throw this.#report(this.#stopped);
    return this.#inserted;
  }

  async #read(source: Source, validate: (record: unknown) => Insertion): Promise<void> {
    try {
      for await (const record of source) {
        if (!this.#stopped) await this.#add(validate(record));
        if (this.#stopped) return;
      }
      this.#flush();
    } catch (error) {
      this.#flush();
      this.#stop(error);
    }
  }

  async #add(record: Insertion): Promise<void> {
    const claims = claimsOf(record, this.#unique);
    const keys = claims.length + this.#store.declaration.indexes.length - this.#unique.length;
    const bytes = Buffer.byteLength(record.text);
    if (this.#filling.keys + keys > BATCH_KEYS || this.#filling.bytes + bytes > BATCH_JSON_BYTES) {
      this.#flush();
      await nextIteration();
    }
    while (!this.#stopped && this.#mustWait(claims)) await this.#started[0]?.ended;
    if (this.#stopped) return;
    const batch = this.#filling;
    if (batch.records.push(record) === 1) this.#linger = setTimeout(() => this.#flush(), LINGER_MS);
    for (const claim of claims) batch.claims.add(claim);
    batch.keys += keys;
    batch.bytes += bytes;
  }

  /** A duplicate must not overtake the record that it repeats, or that one would be refused. */
  #mustWait(claims: readonly string[]): boolean {
    if (this.#started.length >= RUNNING_BATCHES_MAX) return true;
    return this.#started.some((batch) => claims.some((claim) => batch.claims.has(claim)));
  }

  #flush(): void {
    clearTimeout(this.#linger);
    const batch = this.#filling;
    if (this.#stopped || batch.records.length === 0) return;
    this.#filling = new Batch();
    this.#started.push(batch);
    batch.ended = this.#commit(batch)
      .then(() => this.#advance())
      .catch((error: unknown) => this.#stop(error));
  }

  async #commit(batch: Batch): Promise<void> {
    const store = this.#store;
    const options = { ...limitsOf(this.#options), isBatch: true } as const;
    const insertRest = async (view: TransactionView): Promise<void> => {
      batch.sent = 0;
      batch.sent = await insertLeading(store, view, batch.records.slice(batch.stored));
    };
    try {
      while (batch.stored < batch.records.length) {
        const { at } = batch.records[batch.stored] as Insertion;
        const write = (): Promise<void> => store.write(at, options, insertRest);
        await (this.#delaysClose ? store.internals.gate.continue(write) : write());
        batch.stored += batch.sent;
      }
    } catch (error) {
      batch.failure = { error: withDetails(error, { id: batch.records[batch.stored]?.at.id }) };
      throw error;
    }
  }

  #advance(): void {
    const before = this.#inserted;
    for (const { records, stored } of this.#started.slice()) {
      if (stored < records.length) break;
      this.#inserted += stored;
      this.#started.shift();
    }
    if (this.#inserted > before) this.#options.onProgress?.({ records: this.#inserted });
  }

  #stop(error: unknown): void {
    this.#stopped ??= { error };
    this.#onStop?.();
  }

  /** The error of the first record that is not stored, unless a commit has an unknown outcome. */
  #report(stopped: Failure): unknown {
    const [first, ...later] = this.#started;
    const unknown = this.#started.filter(
      ({ failure }) => failure?.error instanceof KvError && failure.error.outcome === "unknown",
    );
    const { error } = (unknown[0] ?? first)?.failure ?? stopped;
    if (!(error instanceof KvError)) return error;
    const inserted = this.#inserted + (first?.stored ?? 0);
    const storedIds = later.flatMap((batch) => idsIn(batch, 0, batch.stored));
    const unknownIds = unknown.flatMap((batch) => idsIn(batch, batch.stored, batch.sent));
    const others = storedIds.length + unknownIds.length > 0 ? " (see details.storedIds and unknownIds for more)" : "";
    const state = `insertMany stopped, and has stored the first ${inserted} of its records${others}`;
    const text = `${state}: ${error.message.replace(/; nothing was (?:changed|sent)$/, "")}`;
    const report = new KvError(error.code, text, { ...error.details, inserted, storedIds, unknownIds });
    // A caller may repeat whatever has failed and is retryable.
    return inserted + storedIds.length > 0 ? withOutcome(report, "unknown") : report;
  }
}

function idsIn({ records }: Batch, start: number, count: number): string[] {
  return records.slice(start, start + count).map(({ at }) => at.id);
}

function claimsOf({ at, text }: Insertion, unique: readonly StoredIndex[]): string[] {
  return unique.length === 0 ? [at.key] : [at.key, ...entriesOf(at, storedFields(text), unique).keys()];
}

/**
 * Inserts records until one is refused, or does not fit. That one begins the next commit.
 * @returns how many
 * @throws KvError if the first is refused
 */
async function insertLeading(store: Store, view: TransactionView, records: readonly Insertion[]): Promise<number> {
  view.keysMax = BATCH_KEYS;
  if (!view.mayAssume) await prefetch(store, view, records);
  for (const [place, record] of records.entries())
    try {
      await insertRecord(store, view, record);
    } catch (error) {
      if (place === 0) throw error;
      return place;
    }
  return records.length;
}

/** Reads in one round trip what the inserts would read one after another. */
async function prefetch(store: Store, view: TransactionView, records: readonly Insertion[]): Promise<void> {
  const { definition } = await store.definition.read(view);
  const unique = definition.indexes.filter((index) => index.unique);
  const keys = records.flatMap((record) => claimsOf(record, unique)).filter((key) => store.fits(key));
  await view.getMany(keys.slice(0, BATCH_KEYS));
}
