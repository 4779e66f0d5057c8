// A driver for unstorage, and so for Nitro and Nuxt:
//
//   const storage = createStorage({ driver: storageDriver(kv) });
//
// Nitro and Nuxt name the driver and the cluster's addresses in their configuration:
//
//   storage: { data: { driver: "holdfast/unstorage", addresses: "127.0.0.1:7401" } }
//
// unstorage serializes all values as text, bytes included.

import { queueMicrotask } from "../process/timers.ts";
import { connect, type ConnectOptions, KvError, type KvClient } from "../client/client.ts";
import { retryTransient } from "../client/requests/retries/retry-transient.ts";
import { type AdapterOptions, atLeastOnce, checkAdapter, deleteAll, detached, putUnlessExpired } from "./common.ts";

export type { AdapterOptions };

const RESUBSCRIBE_PAUSE_MS = 1_000;

export interface StorageDriver {
  readonly name: string;
  hasItem(key: string): Promise<boolean>;
  getItem(key: string): Promise<string | null>;
  /** @param options `ttl`: in seconds, as for unstorage's other drivers. */
  setItem(key: string, value: string, options?: { readonly ttl?: number }): Promise<void>;
  removeItem(key: string): Promise<void>;
  getKeys(base?: string): Promise<string[]>;
  clear(base?: string): Promise<void>;
  /** Waits until the cluster answers. Returns a function that unsubscribes. */
  watch?(callback: (event: "update" | "remove", key: string) => void): Promise<() => void>;
  /** Closes the connection, if the driver opened it. */
  dispose?(): Promise<void>;
}

export type WatchingDriver = StorageDriver & Required<Pick<StorageDriver, "watch">>;

/** For the driver of unstorage that connects by itself. */
export interface DriverOptions extends AdapterOptions, ConnectOptions {
  /** `host:port` of coordinators or storage nodes, or the directory of a store, as for `connect`. */
  readonly addresses: string | readonly string[];
  /** Nitro also passes the name of the driver. */
  readonly driver?: string;
}

/** Returns a driver that connects on first use. */
export default function driver({ addresses, prefix, driver: _name, ...options }: DriverOptions): WatchingDriver {
  let opening: Promise<KvClient> | undefined;
  const disposal = new AbortController();
  const open = async (): Promise<WatchingDriver> => {
    opening ??= connect(addresses, options);
    try {
      return storageDriver(await opening, { prefix });
    } catch (error) {
      opening = undefined; // the next call tries again
      throw error;
    }
  };
  // After a failed watch, unstorage would not call the driver again. So a watch waits out an outage.
  const openPatiently = (): Promise<WatchingDriver> =>
    retryTransient(open, { pauseMs: RESUBSCRIBE_PAUSE_MS, signal: disposal.signal }).catch(adviseUnwatch);
  return {
    name: "holdfast",
    hasItem: async (key) => await (await open()).hasItem(key),
    getItem: async (key) => await (await open()).getItem(key),
    setItem: async (key, value, itemOptions) => await (await open()).setItem(key, value, itemOptions),
    removeItem: async (key) => await (await open()).removeItem(key),
    getKeys: async (base) => await (await open()).getKeys(base),
    clear: async (base) => await (await open()).clear(base),
    watch: async (callback) => await (await openPatiently()).watch(callback),
    async dispose() {
      disposal.abort();
      const kv = await opening?.catch(() => undefined); // its caller has the error
      await kv?.close();
    },
  };
}

/** @param options `prefix`: default `storage:`. @throws KvError BAD_REQUEST */
export function storageDriver(kv: KvClient, options: AdapterOptions = {}): WatchingDriver {
  checkAdapter(kv, options);
  const { prefix = "storage:" } = options;
  return detached<WatchingDriver>({
    name: "holdfast",
    async hasItem(key) {
      return (await kv.get(prefix + key)) !== null;
    },
    async getItem(key) {
      return (await kv.get(prefix + key))?.text() ?? null;
    },
    async setItem(key, value, { ttl } = {}) {
      const ttlMs = ttl ? ttl * 1_000 : undefined;
      await atLeastOnce(() => putUnlessExpired(kv, prefix + key, value, ttlMs));
    },
    async removeItem(key) {
      await atLeastOnce(() => kv.delete(prefix + key, { found: false }));
    },
    async getKeys(base = "") {
      const keys: string[] = [];
      for await (const key of kv.scan({ prefix: prefix + base })) keys.push(key.slice(prefix.length));
      return keys;
    },
    async clear(base = "") {
      await deleteAll(kv, prefix + base);
    },
    async watch(callback) {
      const controller = new AbortController();
      await subscribePatiently(kv, prefix, controller.signal, (key, isDeleted) =>
        callback(isDeleted ? "remove" : "update", key.slice(prefix.length)),
      ).catch(adviseUnwatch);
      return () => controller.abort();
    },
  });
}

/** unstorage counts a failed watch as running, so a second one would report nothing. */
function adviseUnwatch(error: unknown): never {
  if (!(error instanceof KvError)) throw error;
  throw new KvError(error.code, `${error.message}. Call storage.unwatch() before you watch again`, error.details);
}

type OnChange = (key: string, isDeleted: boolean) => void;

/** A new watch gives up if the leader has too many, and waits out every other outage itself. */
function subscribePatiently(kv: KvClient, prefix: string, signal: AbortSignal, onChange: OnChange): Promise<void> {
  return retryTransient(() => subscribe(kv, prefix, signal, onChange), {
    pauseMs: RESUBSCRIBE_PAUSE_MS,
    signal,
    shouldRetry: (failure) => failure instanceof KvError && failure.code === "OVERLOADED",
  });
}

/** Reports every change until the signal aborts. Resolves once the watch is established. */
async function subscribe(kv: KvClient, prefix: string, signal: AbortSignal, onChange: OnChange): Promise<void> {
  const watch = kv.watch({ prefix, since: "now", signal });
  const consume = async (): Promise<void> => {
    // An error of the listener is the application's, and must not end the watch.
    for await (const { key, entry } of watch) queueMicrotask(() => onChange(key, entry === null));
  };
  consume()
    .catch(async (error: unknown) => {
      // The disconnect outlasted the history of deletes. Skip the gap and resubscribe.
      if (!(error instanceof KvError) || error.code !== "CURSOR_EXPIRED") return; // `ready` has the error
      await subscribePatiently(kv, prefix, signal, onChange);
    })
    .catch(() => {}); // the watch or the client was closed, or the token is no longer valid
  await watch.ready;
}
