// A store for Keyv, and so for cache-manager, NestJS and everything else that takes a Keyv:
//
//   const cache = new Keyv({ store: new KeyvStore(kv), namespace: "users" });
//
// Keyv serializes the values. As a cache, the store fails fast while the cluster is down.
//
// Only Keyv 6 gets multi-key methods, because it would otherwise wait for one key at a time. Keyv 5
// calls the single-key ones concurrently. With multi-key methods it would skip its hooks, and its
// `getMany` would throw during an outage.
//
// There is no `has`. With it, Keyv 6 would leave the namespace to the store, and two Keyvs that
// share a store would read each other's values.
//
// Without a namespace, a key such as the IPv6 address `::1` looks like one of a namespace. So it is
// stored together with a marker, by which `clear` and `iterator` recognize it.

import type { Entry, KvClient } from "../client/client.ts";
import { closable } from "../client/waits/closable.ts";
import {
  type AdapterOptions,
  atLeastOnce,
  batchesOf,
  checkAdapter,
  checkReachable,
  deleteAll,
  detached,
  mapInChunks,
  putUnlessExpired,
  wholeTtl,
} from "./common.ts";

export type { AdapterOptions };

/** Between a namespace and a key. */
const SEPARATOR = "::";
/** Before the key in the name of its marker. It has the separator, so scans for own keys skip it. */
const MARKER = "(no namespace)::";
/** Each call has its own deadline, so a long list must not start all of them at once. */
const CONCURRENT_KEYS_MAX = 256;

interface KeyvEntry {
  readonly key: string;
  readonly value: string;
  /** In ms */
  readonly ttl?: number | undefined;
}

/**
 * Each Keyv needs a store of its own, because it sets the store's namespace.
 *
 * Keyv 5 and 6 store keys differently, so the cache is empty after that upgrade. cacheable 3 needs
 * Keyv 6. Keyv 6 clears a namespace one key at a time, so give a large cache a `prefix` instead.
 * `getMany` of Keyv 5 ignores `throwOnErrors`.
 */
export class KeyvStore {
  /** Keyv only offers `iterator` if it knows the dialect. */
  readonly opts = { dialect: "redis" };
  namespace?: string;
  readonly #kv: KvClient;
  readonly #prefix: string;
  /** Keyv 6 puts its namespace into each key, where it looks like a separator of the caller's. */
  #isKeyv6 = false;

  /** @param options `prefix`: default `cache:`. @throws KvError BAD_REQUEST */
  constructor(kv: KvClient, options: AdapterOptions = {}) {
    checkAdapter(kv, options);
    this.#kv = detached(kv);
    this.#prefix = options.prefix ?? "cache:";
  }

  /** Only Keyv 6 reads this, just before it looks for the methods of a store. */
  get capabilities(): undefined {
    this.#isKeyv6 = true;
    for (const [name, method] of Object.entries(multiKeyMethodsOf(this)))
      if (!(name in this)) Reflect.set(this, name, method); // a subclass may have its own
    return undefined;
  }

  async get(key: string): Promise<string | undefined> {
    return (await this.#kv.get(this.#keyPrefix() + key))?.text();
  }

  async set(key: string, value: string, ttlMs?: number): Promise<void> {
    if (this.#needsMarker(key)) return await this.#writeMarked(key, value, ttlMs || undefined);
    await atLeastOnce(() => putUnlessExpired(this.#kv, this.#keyPrefix() + key, value, ttlMs || undefined));
  }

  /** Returns whether there was a value. */
  async delete(key: string): Promise<boolean> {
    if (this.#needsMarker(key)) {
      const found = await this.#kv.get(this.#keyPrefix() + key);
      await this.#writeMarked(key, undefined);
      return found !== null;
    }
    return (await atLeastOnce(() => this.#kv.delete(this.#keyPrefix() + key))).found !== false;
  }

  async clear(): Promise<void> {
    const prefix = this.#keyPrefix();
    const isOwn = (key: string): boolean => this.#isOwn(key.slice(prefix.length));
    await deleteAll(this.#kv, prefix, this.namespace === undefined ? isOwn : undefined);
    for await (const keys of this.#keysOf(this.#markers()))
      await Promise.all(keys.map((key) => this.#writeMarked(key, undefined)));
  }

  /** @param namespace If it is given, Keyv 6 filters the keys by it. */
  iterator(namespace?: string): AsyncGenerator<[key: string, value: string], void> {
    let scan: AsyncGenerator<Entry, void> | undefined;
    let markers: AsyncGenerator<string, void> | undefined;
    const pairs = async function* (store: KeyvStore): AsyncGenerator<[key: string, value: string], void> {
      const prefix = store.#keyPrefix();
      [scan, markers] = [store.#kv.scan({ prefix, values: true }), store.#markers()];
      for await (const entry of scan) {
        const key = entry.key.slice(prefix.length);
        if (namespace !== undefined || store.#isOwn(key)) yield [key, entry.text()];
      }
      if (namespace !== undefined) return;
      for await (const keys of store.#keysOf(markers)) {
        const entries = await Promise.all(keys.map((key) => store.#kv.get(prefix + key)));
        for (const entry of entries) if (entry) yield [entry.key.slice(prefix.length), entry.text()];
      }
    };
    return closable(pairs(this), () => void Promise.all([scan?.return(), markers?.return()]));
  }

  /** Without a namespace, the prefix also matches the keys of all namespaces. Skip those. */
  #isOwn(key: string): boolean {
    return this.namespace !== undefined || !key.includes(SEPARATOR);
  }

  #needsMarker(key: string): boolean {
    return !this.#isKeyv6 && !this.#isOwn(`${key as string | number}`); // JavaScript may pass a number
  }

  #markers(): AsyncGenerator<string, void> | undefined {
    if (this.#isKeyv6 || this.namespace !== undefined) return undefined;
    return this.#kv.scan({ prefix: this.#prefix + MARKER });
  }

  /** The marked keys, in batches. */
  async *#keysOf(markers: AsyncIterable<string> | undefined): AsyncGenerator<string[], void> {
    for await (const batch of batchesOf(markers ?? [], CONCURRENT_KEYS_MAX))
      yield batch.map((marker) => marker.slice((this.#prefix + MARKER).length));
  }

  /** Stores or deletes a key and its marker atomically. */
  async #writeMarked(key: string, value: string | undefined, ttlMs?: number): Promise<void> {
    const [name, marker] = [this.#keyPrefix() + key, this.#prefix + MARKER + key];
    const options = { ttlMs: ttlMs === undefined ? undefined : wholeTtl(ttlMs) };
    await atLeastOnce(() =>
      value === undefined || (ttlMs !== undefined && ttlMs <= 0)
        ? this.#kv.atomic().delete(name).delete(marker).commit()
        : this.#kv.atomic().put(name, value, options).put(marker, "", options).commit(),
    );
  }

  /** @throws KvError NO_LEADER */
  #keyPrefix(): string {
    checkReachable(this.#kv);
    return this.namespace === undefined ? this.#prefix : `${this.#prefix}${this.namespace}${SEPARATOR}`;
  }
}

/** In the form of Keyv 6: each resolves with one result per key. */
function multiKeyMethodsOf(store: KeyvStore): object {
  const set = ({ key, value, ttl }: KeyvEntry): Promise<boolean> => store.set(key, value, ttl).then(() => true);
  const each: typeof mapInChunks = (items, work) => mapInChunks(items, work, CONCURRENT_KEYS_MAX);
  return {
    getMany: (keys: readonly string[]) => each(keys, (key) => store.get(key)),
    hasMany: (keys: readonly string[]) => each(keys, async (key) => (await store.get(key)) !== undefined),
    setMany: (entries: readonly KeyvEntry[]) => each(entries, set),
    deleteMany: (keys: readonly string[]) => each(keys, (key) => store.delete(key)),
  };
}
