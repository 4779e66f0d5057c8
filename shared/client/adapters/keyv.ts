// A store for Keyv, and so for cache-manager, NestJS and everything else that takes a Keyv:
//
//   const cache = new Keyv({ store: new KeyvStore(kv), namespace: "users" });
//
// Keyv serializes the values. There are no multi-key methods: without them, Keyv calls the
// single-key ones concurrently. As a cache, the store fails fast while the cluster is down.

import type { Entry, KvClient } from "../client.ts";
import { closable } from "../closable.ts";
import { type AdapterOptions, atLeastOnce, checkAdapter, checkReachable, deleteAll, wholeTtl } from "./common.ts";

/** Between a namespace and a key. */
const SEPARATOR = "::";

/** Each Keyv needs a store of its own, because it sets the store's namespace. */
export class KeyvStore {
  /** Keyv only offers `iterator` if it knows the dialect. */
  readonly opts = { dialect: "redis" };
  namespace?: string;
  readonly #kv: KvClient;
  readonly #prefix: string;

  /** @param options `prefix`: default `cache:`. @throws KvError BAD_REQUEST */
  constructor(kv: KvClient, options: AdapterOptions = {}) {
    checkAdapter(kv, options);
    this.#kv = kv;
    this.#prefix = options.prefix ?? "cache:";
  }

  async get(key: string): Promise<string | undefined> {
    return (await this.#kv.get(this.#keyPrefix() + key))?.text();
  }

  async set(key: string, value: string, ttlMs?: number): Promise<void> {
    const options = { ttlMs: ttlMs ? wholeTtl(ttlMs) : undefined };
    await atLeastOnce(() => this.#kv.put(this.#keyPrefix() + key, value, options));
  }

  /** Returns whether there was a value. */
  async delete(key: string): Promise<boolean> {
    return (await atLeastOnce(() => this.#kv.delete(this.#keyPrefix() + key))).found !== false;
  }

  async clear(): Promise<void> {
    const prefix = this.#keyPrefix();
    await deleteAll(this.#kv, prefix, (key) => this.#isOwn(key.slice(prefix.length)));
  }

  /** @param namespace If it is given, Keyv 6 filters the keys by it. */
  iterator(namespace?: string): AsyncGenerator<[key: string, value: string], void> {
    let scan: AsyncGenerator<Entry, void> | undefined;
    const pairs = async function* (store: KeyvStore): AsyncGenerator<[key: string, value: string], void> {
      const prefix = store.#keyPrefix();
      scan = store.#kv.scan({ prefix, values: true });
      for await (const entry of scan) {
        const key = entry.key.slice(prefix.length);
        if (namespace !== undefined || store.#isOwn(key)) yield [key, entry.text()];
      }
    };
    return closable(pairs(this), () => void scan?.return());
  }

  /** Without a namespace, the prefix also matches the keys of all namespaces. Skip those. */
  #isOwn(key: string): boolean {
    return this.namespace !== undefined || !key.includes(SEPARATOR);
  }

  /** @throws KvError NO_LEADER */
  #keyPrefix(): string {
    checkReachable(this.#kv);
    return this.namespace === undefined ? this.#prefix : `${this.#prefix}${this.namespace}${SEPARATOR}`;
  }
}
