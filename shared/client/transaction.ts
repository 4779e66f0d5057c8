// `kv.transaction`: serializable, optimistic transactions. The function reads keys and buffers
// writes. The commit is one `atomic` request that also validates the versions that were read. After
// a conflict, the function runs again.
//
// Reads are not from a snapshot. So the function's result or exception only counts once its read
// set has been validated.
import { allSettled } from "../all-settled.ts";
import { type ErrorCode, KvError } from "../errors.ts";
import type { Atomic } from "./atomic.ts";
import type { Committed } from "./results.ts";
import type { Entry } from "./entry.ts";
import { warnIfIgnored } from "./warnings.ts";
import { toJson } from "./json.ts";
import { type Bounds, type CommitOptions, NO_OPTIONS, type OperationOptions, type PutOptions } from "./options.ts";
import { retryConflicts, CONCURRENT } from "./requests/retry-conflicts.ts";
import type { StreamOf } from "./streams/stream.ts";

const RUNS_MAX = 20;
/** The read set cannot be validated: too many keys, or a read-only token. */
const NOT_CHECKABLE: ReadonlySet<ErrorCode> = new Set(["BAD_REQUEST", "TOO_LARGE", "FORBIDDEN"]);

interface Store {
  get(key: string, options: OperationOptions): Promise<Entry | null>;
  atomic(): Atomic;
}

export class Transaction {
  readonly #store: Store;
  readonly #options: CommitOptions;
  readonly #atomic: Atomic;
  readonly #read = new Map<string, Promise<Entry | null>>();
  readonly #written = new Set<string>();
  #hasMessages = false;
  #isCommitted = false;

  /** Use `kv.transaction`. */
  constructor(store: Store, options: CommitOptions) {
    this.#store = store;
    this.#options = options;
    this.#atomic = store.atomic();
  }

  /** For adapters: the client that commits the changes, if they are a `Transaction`. */
  static clientOf(changes: object): object | undefined {
    return #store in changes ? changes.#store : undefined;
  }

  /** Reads a value. If another client changes it before the commit, the transaction runs again. */
  async get(key: string): Promise<Entry | null> {
    if (this.#written.has(key))
      throw new KvError("BAD_REQUEST", `read "${key}" before you write it: writes are buffered until the commit`);
    // At level `one`, every run might read the same stale value.
    const known = this.#read.get(key) ?? this.#store.get(key, { ...this.#options, consistency: "quorum" });
    this.#read.set(key, known);
    return await known;
  }

  /** Stores a value at commit. */
  put(key: string, value: string | Uint8Array, options?: Pick<PutOptions, "ttlMs" | "expiresAt">): void {
    this.#changes.put(key, value, options);
    this.#written.add(key);
  }

  /** Stores a value as JSON at commit. */
  putJson<Value>(key: string, value: Value, options?: Pick<PutOptions, "ttlMs" | "expiresAt">): void {
    this.put(key, toJson(key, value), options);
  }

  /** Deletes a key at commit. */
  delete(key: string): void;
  delete(key: string, options?: unknown): void {
    warnIfIgnored("tx.delete", options, "it has no options. For a condition, read the key with tx.get");
    this.#changes.delete(key);
    this.#written.add(key);
  }

  /**
   * Adds to a counter at commit. Concurrent increments do not conflict with it.
   * @param bounds If the counter would pass one, the transaction fails with OUT_OF_BOUNDS.
   */
  increment(key: string, by?: number | bigint, bounds?: Bounds): void {
    this.#changes.increment(key, by, bounds);
    this.#written.add(key);
  }

  /** Appends a message to a stream at commit. Concurrent adds do not conflict with it. */
  add<Value>(stream: StreamOf<Value>, value: Value): void {
    this.#changes.add(stream, value);
    this.#hasMessages = true;
  }

  /**
   * Called by `kv.transaction`.
   * @param hasFailed The function threw: validate the reads, and write nothing.
   * @throws KvError CONDITION_FAILED if a key that was read has changed
   */
  async commit(hasFailed = false): Promise<Committed | undefined> {
    const reads = await allSettled(this.#read.values());
    // A single read is always consistent. And if a read has failed, so has the function.
    if (hasFailed && (reads.length < 2 || reads.some(({ status }) => status === "rejected"))) return undefined;
    const atomic = hasFailed ? this.#store.atomic() : this.#atomic;
    for (const [key, entry] of this.#read) atomic.check(key, await entry);
    // After a failure, late writes are discarded like the others.
    this.#isCommitted = !hasFailed;
    if (this.#read.size === 0 && this.#written.size === 0 && !this.#hasMessages) return undefined;
    try {
      return await atomic.commit(this.#options);
    } catch (error) {
      if (hasFailed && error instanceof KvError && NOT_CHECKABLE.has(error.code)) return undefined;
      throw error;
    }
  }

  /** @throws KvError BAD_REQUEST if a write could not be part of the commit */
  get #changes(): Atomic {
    if (!this.#isCommitted) return this.#atomic;
    throw new KvError("BAD_REQUEST", "the transaction has ended: await its work inside the function; nothing was sent");
  }
}

/** @param work May run several times. */
export async function runTransaction<Result>(
  store: Store,
  work: (transaction: Transaction) => Promise<Result> | Result,
  options: CommitOptions = NO_OPTIONS,
): Promise<Result> {
  const run = async (): Promise<PromiseSettledResult<Result>> => {
    const transaction = new Transaction(store, options);
    const [ended] = await allSettled([(async () => await work(transaction))()]);
    await transaction.commit(ended.status === "rejected");
    return ended;
  };
  // Thrown outside the loop: a CONDITION_FAILED from the function itself is no conflict.
  const ended = await retryConflicts(run, { runsMax: RUNS_MAX, backoff: CONCURRENT, signal: options.signal });
  if (ended.status === "rejected") throw ended.reason;
  return ended.value;
}
