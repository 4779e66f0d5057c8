// Optimistic transactions of the Redis port. EXEC, scripts and read-modify-write commands commit
// here.
//
// A transaction loads keys into a working set, runs commands on it, and commits the writes
// atomically, on condition that the keys it read still have their versions. On a conflict,
// `runOptimistically` runs it again. One that only reads gets the new values from the leader instead
// (snapshots.ts), so busy keys cannot starve it.
//
// A connection's later requests for those keys wait for such a transaction, so its own requests are
// unordered (C23). They do not wait for a command that only reads.
import type { Entry, Level } from "../../../shared/client/client.ts";
import { conflictingKey, retryConflicts, SERIALIZED } from "../../../shared/client/requests/retries/retry-conflicts.ts";
import { unordered } from "../../../shared/client/requests/queues/unordered.ts";
import { knowing } from "../../../shared/client/requests/reads/known-text.ts";
import { KvError } from "../../../shared/errors.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import type { Reservation } from "../../../shared/net/memory-budget.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { isTooLarge } from "../../../shared/protocol/atomic.ts";
import type { Args } from "../arguments.ts";
import type { ConflictQueues } from "./conflict-queues.ts";
import type { KeptCollections } from "./kept-collections.ts";
import { type DataCommand, keysIn } from "../commands/data-command.ts";
import { WorkingSet, KEY_NOT_LOADED } from "./working-set.ts";
import { failedRead } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { Snapshots, Versions } from "./snapshots.ts";
import type { Store } from "../store.ts";
import type { Warnings } from "../warnings.ts";
import { type Expiry, type Item, encodeValue, type Stored, type Value, decodeValue } from "./values.ts";

/** Where a transaction reads and writes. */
export interface Target {
  readonly kv: Store;
  readonly snapshots: Snapshots;
  readonly consistency: Level;
  readonly conflicts: ConflictQueues;
  readonly reserve: () => Reservation;
  readonly warnings: Warnings;
  readonly kept: KeptCollections;
  /** What `kv` adds to each key. */
  readonly hiddenPrefix: string;
}

const CHANGED = "a key has changed; nothing was done";
/** Keys are read in groups of this size, so that large values stop the load early. */
const LOAD_GROUP_KEYS = 128;
const LOADED_BYTES_MAX = 128 * 1024 * 1024;

export class RedisTransaction {
  workingSet = new WorkingSet(new Map(), 0);
  /** Counts the values that it has loaded or derived, and the replies of its commands. */
  readonly reservation: Reservation;
  readonly #target: Target;
  readonly #readOptions: { readonly consistency: Level };
  readonly #mayWrite: boolean;
  readonly #versions = new Map<string, string | null>();
  /** The keys that the leader has last confirmed to be of one state. */
  #confirmed: Versions = new Map();
  #loadedBytes = 0;
  #reservedDerivedBytes = 0;
  /** The first failed read, or exceeded limit. It prevents the commit. */
  #failure: unknown;

  /** Without `mayWrite`, it shares its collections with other transactions. */
  constructor(target: Target, reservation: Reservation, { mayWrite = false } = {}) {
    const { consistency } = target;
    this.#mayWrite = mayWrite;
    this.#readOptions = mayWrite ? unordered({ consistency }) : { consistency };
    this.#target = target;
    this.reservation = reservation;
  }

  /** Reads keys, by their names in the cluster. @throws KvError, RedisError */
  async load(keys: readonly string[]): Promise<void> {
    const missing = [...new Set(keys)].filter((key) => !this.#versions.has(key));
    for (let at = 0; at < missing.length; at += LOAD_GROUP_KEYS) {
      if (this.#loadedBytes > LOADED_BYTES_MAX) throw tooLarge(`read ${LOADED_BYTES_MAX / 1024 / 1024} MiB`);
      await this.#loadGroup(missing.slice(at, at + LOAD_GROUP_KEYS));
    }
  }

  async #loadGroup(keys: readonly string[]): Promise<void> {
    const { kv, kept, hiddenPrefix } = this.#target;
    const get = (key: string): Promise<Entry | null> =>
      kv.get(key, knowing(this.#readOptions, kept.known(hiddenPrefix + key)));
    try {
      await Promise.all(keys.map((key) => get(key).then((entry) => this.#loaded(key, entry))));
    } catch (error) {
      this.#failure ??= error;
      failedRead(error);
    }
  }

  /** @throws KvError OVERLOADED */
  #loaded(key: string, entry: Entry | null): void {
    const item = this.#itemOf(key, entry);
    this.#versions.set(key, entry?.version ?? null);
    const stored = entry === null ? "" : storedValue(entry);
    this.#loadedBytes += stored.length;
    this.#target.warnings.measure(key, stored);
    // Keep the result of a blind write.
    if (!this.workingSet.items.has(key)) this.workingSet.items.set(key, item);
  }

  /** @throws KvError OVERLOADED */
  #itemOf(key: string, entry: Entry | null): Item | null {
    const { kept, hiddenPrefix } = this.#target;
    const name = hiddenPrefix + key;
    if (entry === null) {
      kept.drop(name);
      return null;
    }
    const stored = storedValue(entry);
    const { value, bytes } = this.#mayWrite ? kept.draft(name, stored) : kept.shared(name, stored);
    this.reservation.add(bytes);
    return { value, ttlMs: entry.ttlMs, expiresAt: entry.expiresAt };
  }

  /** Runs a command on the working set, loading its keys on demand. @throws RedisError, KvError */
  async run(command: DataCommand, args: Args, database: number): Promise<Reply> {
    this.workingSet.database = database;
    try {
      return this.#runLoaded(command, args);
    } catch (error) {
      if (error !== KEY_NOT_LOADED) throw error;
    }
    await this.load(keysIn(args, command.keys).map((arg) => this.workingSet.keyOf(arg)));
    return this.#runLoaded(command, args);
  }

  #runLoaded({ run }: DataCommand, args: Args): Reply {
    const reply = run(args, this.workingSet);
    this.reserveDerived();
    this.#checkKeyCount(this.workingSet.read.size);
    return reply;
  }

  /** @throws KvError TOO_LARGE */
  #checkKeyCount(checked: number): void {
    if (checked <= ATOMIC_CHECKED_KEYS_MAX && this.workingSet.changedKeys.size <= ATOMIC_KEYS_MAX) return;
    const error = tooLarge(`read ${ATOMIC_CHECKED_KEYS_MAX} keys and change ${ATOMIC_KEYS_MAX}`);
    this.#failure ??= error;
    throw error;
  }

  /**
   * Runs an action. If that only reads, it runs again until its keys are of one state.
   * @throws KvError, RedisError
   */
  async runOnOneState<Result>(
    action: (tx: RedisTransaction) => Promise<Result>,
    watched: Versions = new Map(),
  ): Promise<Result> {
    for (let run = 1; run <= RUNS_MAX; run++) {
      const result = await action(this).finally(() => this.check());
      const checks = this.#checks(watched);
      const isLeftToCommit = this.workingSet.changedKeys.size > 0 || this.#changedAmong(watched) !== undefined;
      // The key that it has used may have been read before an earlier write of one that it only names.
      const isSettled = this.#versions.size > 1 ? this.#isConfirmed(checks) : this.#isOneState(checks, watched);
      if (isLeftToCommit || isSettled || !(await this.#refresh(checks))) return result;
      this.workingSet = new WorkingSet(this.workingSet.items, 0);
    }
    throw new RedisError(CONTENDED);
  }

  /** The versions that the result depends on. */
  #checks(watched: Versions): Versions {
    const reads = Array.from(this.workingSet.read, (key) => [key, this.#versions.get(key) ?? null] as const);
    return new Map([...watched, ...reads]);
  }

  /** A watched key that was loaded with another version. */
  #changedAmong(watched: Versions): string | undefined {
    const versions = this.#versions;
    return [...watched].find(([key, version]) => versions.has(key) && versions.get(key) !== version)?.[0];
  }

  #isOneState(checks: Versions, watched: Versions): boolean {
    return (checks.size <= 1 && watched.size === 0) || this.#isConfirmed(checks);
  }

  #isConfirmed(checks: Versions): boolean {
    return [...checks.keys()].every((key) => this.#confirmed.has(key));
  }

  /** Replaces the values that have changed. @returns whether there were any */
  async #refresh(checks: Versions): Promise<boolean> {
    this.#checkKeyCount(checks.size);
    let hasChanged = false;
    const onChange = (key: string, entry: Entry | null): void => {
      hasChanged = true;
      this.workingSet.items.delete(key);
      this.#loaded(key, entry);
    };
    const refreshed = await this.#target.snapshots.refresh(checks, onChange).catch(failedRead);
    this.#confirmed = refreshed === "confirmed" ? checks : new Map();
    return hasChanged;
  }

  /** Call it after changes of the working set. @throws KvError TOO_LARGE, OVERLOADED */
  reserveDerived(): void {
    try {
      const added = this.workingSet.checkDerived() - this.#reservedDerivedBytes;
      if (added <= 0) return;
      this.reservation.add(added);
      this.#reservedDerivedBytes += added;
    } catch (error) {
      this.#failure ??= error;
      throw error;
    }
  }

  /** @throws KvError if a read or a limit has failed, even if a command caught the error */
  check(): void {
    if (this.#failure !== undefined) throw nothingChanged(this.#failure);
  }

  /** @throws KvError CONDITION_FAILED if a key that was watched or read has changed; TOO_LARGE */
  async commit(watched: Versions = new Map()): Promise<void> {
    const changed = this.#changedAmong(watched);
    if (changed !== undefined) throw new KvError("CONDITION_FAILED", CHANGED, { key: changed });
    const checks = this.#checks(watched);
    const changes = this.workingSet.changes();
    if (changes.size === 0 && this.#isOneState(checks, watched)) return;
    const [key = "", ...others] = new Set([...checks.keys(), ...changes.keys()]);
    if (others.length === 0 && watched.size === 0)
      return await commitSingleKey(this.#target, key, changes.get(key) ?? null, checks.get(key));
    this.#checkKeyCount(checks.size);
    const atomic = this.#target.kv.atomic();
    for (const [name, version] of checks) atomic.check(name, version);
    const written = new Map<string, Stored>();
    try {
      for (const [name, item] of changes) {
        if (item === null) {
          atomic.delete(name);
          continue;
        }
        const stored = encodeValue(item.value);
        written.set(name, stored);
        atomic.put(name, stored, expiryOf(item));
      }
      const committing = atomic.commit(unordered({})).catch(markIfTooLarge);
      await (changes.size === 0 ? committing.catch(failedRead) : committing);
      for (const [name, item] of changes) keep(this.#target, name, item, written.get(name));
    } finally {
      for (const [name, stored] of written) this.#target.warnings.measure(name, stored);
    }
  }
}

/**
 * Commits a single key with compare-and-set, which also works for values that are too large for a
 * transaction.
 * @param version Null if the key was absent. Undefined for a blind write
 */
async function commitSingleKey(
  target: Target,
  key: string,
  item: Item | null,
  version: string | null | undefined,
): Promise<void> {
  const { kv, consistency, warnings } = target;
  const options = unordered({ consistency, ...(version !== undefined && { ifVersion: version }) });
  if (item === null) {
    if (version !== null) await kv.delete(key, options);
    return keep(target, key, null, undefined);
  }
  const stored = encodeValue(item.value);
  try {
    await kv.put(key, stored, { ...expiryOf(item), ...options });
    keep(target, key, item, stored);
  } finally {
    warnings.measure(key, stored);
  }
}

function expiryOf({ ttlMs, expiresAt }: Expiry): Expiry {
  return expiresAt === undefined ? { ttlMs } : { expiresAt };
}

/** After the commit, when no command changes the draft any more. */
function keep({ kept, hiddenPrefix }: Target, key: string, item: Item | null, stored: Stored | undefined): void {
  if (item === null || stored === undefined) kept.drop(hiddenPrefix + key);
  else kept.keep(hiddenPrefix + key, item.value, stored);
}

export function valueOf(entry: Entry): Value {
  return decodeValue(storedValue(entry));
}

function storedValue(entry: Entry): string | Uint8Array {
  return entry.isText ? entry.text() : entry.bytes;
}

function tooLarge(limit: string): KvError {
  return new KvError("TOO_LARGE", `a transaction can ${limit}; nothing was done`, { exceedsTransaction: true });
}

/** Rethrows the error of a commit. Unlike a value that is too large, a transaction can be split. */
export function markIfTooLarge(error: unknown): never {
  if (!isTooLarge(error)) throw error;
  throw new KvError("TOO_LARGE", (error as KvError).message, { exceedsTransaction: true });
}

/** Rethrows an error, with the advice if it is about the limits of a transaction. */
export function adviseIfTooLarge(error: unknown, advice: string): never {
  if (!(error instanceof KvError) || error.details["exceedsTransaction"] !== true) throw error;
  throw new KvError(error.code, `${error.message}. ${advice}`);
}

/** A lost read reports an unknown outcome, but the transaction has certainly written nothing. */
function nothingChanged(error: unknown): unknown {
  if (!(error instanceof KvError) || error.details["exceedsTransaction"] === true) return error;
  const code = error.outcome === "unknown" ? "NO_QUORUM" : error.code;
  return new KvError(code, `nothing was changed: ${error.message}`, error.details);
}

export const RUNS_MAX = 64;
const QUEUED_MS_MAX = 30_000;
export const CONTENDED = "TRYAGAIN too much contention on this key; nothing was done";

/**
 * Runs an action in a transaction and commits it. Retries on a conflict.
 * @returns null if a watched key has changed
 * @throws KvError, RedisError. Then nothing was written, or the outcome is unknown
 */
export async function runOptimistically<Result>(
  target: Target,
  action: (tx: RedisTransaction) => Promise<Result>,
  watched: Versions = new Map(),
): Promise<Result | null> {
  const place = target.conflicts.place();
  const attempt = async (reservation: Reservation): Promise<Result | null> => {
    const tx = new RedisTransaction(target, reservation, { mayWrite: true });
    const result = await tx.runOnOneState(action, watched);
    await place.giveWay(tx.workingSet.changedKeys);
    try {
      await tx.commit(watched);
      return result;
    } catch (error) {
      const key = conflictingKey(error);
      if (key !== undefined && watched.has(key)) return null;
      throw error;
    }
  };
  const run = (): Promise<Result | null> => target.reserve().during(attempt);
  const deadlineAtMs = monotonicMs() + QUEUED_MS_MAX;
  const onConflict = async (key: string): Promise<void> => {
    await place.join(key);
    if (monotonicMs() > deadlineAtMs) throw new RedisError(CONTENDED);
  };
  try {
    return await retryConflicts(run, { runsMax: RUNS_MAX, backoff: SERIALIZED, onConflict });
  } catch (error) {
    throw conflictingKey(error) === undefined ? error : new RedisError(CONTENDED);
  } finally {
    place.leave();
  }
}
