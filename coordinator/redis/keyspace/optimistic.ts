// Changes that depend on what keys have.
//
// An update reads keys, lets commands work on a draft, and makes all changes at one moment. If
// somebody else has changed what was read, it begins again.
import type { Entry, Level } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import type { Words } from "../arguments.ts";
import { keyIn } from "./databases.ts";
import { type DataCommand, Draft, keysIn, Unread } from "./working-set.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { Store } from "../store.ts";
import { type Expiry, type Item, storedOf, type Value, valueIn } from "./values.ts";

/** The version that a key had. Null: it was absent. */
export type Seen = ReadonlyMap<string, string | null>;

/** Where an update reads and writes. */
export interface Target {
  readonly kv: Store;
  readonly consistency: Level;
}

const CHANGED = "a key has changed; nothing was done";

export class Update {
  readonly draft = new Draft(new Map(), 0);
  readonly #target: Target;
  readonly #versions = new Map<string, string | null>();
  /** Why nothing can be committed. */
  #failure: unknown;

  constructor(target: Target) {
    this.#target = target;
  }

  /** Reads keys, by their names in the cluster. @throws KvError, RedisError */
  async load(keys: readonly string[]): Promise<void> {
    const { kv, consistency } = this.#target;
    const missing = [...new Set(keys)].filter((key) => !this.#versions.has(key));
    if (this.#versions.size + missing.length > ATOMIC_KEYS_MAX)
      throw new KvError("TOO_LARGE", `a transaction has at most ${ATOMIC_KEYS_MAX} keys`);
    try {
      const entries = await Promise.all(missing.map((key) => kv.get(key, { consistency })));
      for (const [index, key] of missing.entries()) {
        const entry = entries[index] ?? null;
        this.#versions.set(key, entry?.version ?? null);
        // A command may have written the key without a look at it.
        if (!this.draft.items.has(key)) this.draft.items.set(key, itemOf(entry));
      }
    } catch (error) {
      this.#failure ??= error;
      throw error;
    }
  }

  /** Runs a command on the draft. @throws RedisError, KvError */
  async run({ run, keys }: DataCommand, words: Words, database: number): Promise<Reply> {
    this.draft.database = database;
    try {
      return run(words, this.draft);
    } catch (error) {
      if (!(error instanceof Unread)) throw error;
    }
    await this.load(keysIn(words, keys).map((word) => keyIn(database, word)));
    return run(words, this.draft);
  }

  /** @throws KvError if a read has failed, whatever the commands have made of that */
  check(): void {
    if (this.#failure !== undefined) throw nothingChanged(this.#failure);
  }

  /**
   * Makes all changes.
   * @param watched What must not have changed either
   * @throws KvError CONDITION_FAILED if somebody has changed a watched key, or one that was read
   */
  async commit(watched: Seen = new Map()): Promise<void> {
    const versions = this.#versions;
    for (const [key, version] of watched)
      if (versions.has(key) && versions.get(key) !== version) throw new KvError("CONDITION_FAILED", CHANGED, { key });
    const checks = new Map([...watched, ...Array.from(this.draft.read, (key) => [key, versions.get(key)] as const)]);
    const changes = this.draft.changes();
    const [key, ...others] = new Set([...checks.keys(), ...changes.keys()]);
    if (key === undefined) return;
    if (others.length === 0 && watched.size === 0) {
      const item = changes.get(key);
      if (item !== undefined) await write(this.#target, key, item, checks.get(key));
      return;
    }
    const atomic = this.#target.kv.atomic();
    for (const [name, version] of checks) atomic.check(name, version ?? null);
    for (const [name, item] of changes) {
      if (item === null) atomic.delete(name);
      else atomic.put(name, storedOf(item.value), expiryOf(item));
    }
    await atomic.commit();
  }
}

/**
 * Changes one key. Its version is enough, so this also works for values that are too large for a
 * transaction.
 * @param version Null if the key was absent. Undefined if it does not matter
 */
async function write(
  { kv, consistency }: Target,
  key: string,
  item: Item | null,
  version: string | null | undefined,
): Promise<void> {
  const options = { consistency, ifVersion: version ?? undefined };
  if (item !== null)
    await kv.put(key, storedOf(item.value), { ...expiryOf(item), ...options, ifAbsent: version === null || undefined });
  else if (version !== null) await kv.delete(key, options);
}

function expiryOf({ ttlMs, expiresAt }: Expiry): Expiry {
  return expiresAt === undefined ? { ttlMs } : { expiresAt };
}

function itemOf(entry: Entry | null): Item | null {
  return entry && { value: valueOf(entry), ttlMs: entry.ttlMs, expiresAt: entry.expiresAt };
}

export function valueOf(entry: Entry): Value {
  return valueIn(entry.isText ? entry.text() : entry.bytes);
}

/** The error of a read whose answer was lost says that the outcome is unknown. */
function nothingChanged(error: unknown): unknown {
  if (!(error instanceof KvError)) return error;
  const code = error.outcome === "unknown" ? "NO_QUORUM" : error.code;
  return new KvError(code, `nothing was changed: ${error.message}`, error.details);
}

/** How often a command retries if others write the same key. */
const ROUNDS_MAX = 64;
const BUSY = "TRYAGAIN others write this key all the time; nothing was done";

/**
 * Makes all changes of an action at one moment. Runs it again if somebody else has changed what it
 * has read.
 * @returns null if a watched key has changed
 * @throws KvError, RedisError. Then nothing was done, or the outcome is unknown
 */
export async function atOnce<Result>(
  target: Target,
  action: (update: Update) => Promise<Result>,
  watched: Seen = new Map(),
): Promise<Result | null> {
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const update = new Update(target);
    try {
      const result = await action(update).finally(() => update.check());
      await update.commit(watched);
      return result;
    } catch (error) {
      if (!(error instanceof KvError && error.code === "CONDITION_FAILED")) throw error;
      if (watched.has(String(error.details["key"]))) return null;
    }
  }
  throw new RedisError(BUSY);
}
