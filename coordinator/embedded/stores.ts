// The embedded stores of this process, one for each directory. A store opens with its first client
// and closes with its last.
//
// A development server loads this module again after each change, and must find the open store. So
// the table is a global. Openings and closings of one directory are serialized by a queue.

import type { Attachment, OpenOptions } from "../../shared/client/embedded/options.ts";
import { KvError } from "../../shared/errors.ts";
import { DEADLINE_MS_DEFAULT } from "../../shared/limits.ts";
import type { Transport } from "../../shared/net/sockets.ts";
import type { FileLayer } from "../../storage-node/engine/wal/files.ts";
import { checkCapacity } from "./capacity.ts";
import { realDirectory } from "./directory.ts";
import { type PortSettings, portSettings } from "./ports.ts";
import { Store } from "./store.ts";

const TABLE = Symbol.for("holdfast.embedded.stores");

/** By real path. An entry may come from another version of this file, so only `attach` is used. */
function table(): Map<string, Pick<SharedStore, "attach">> {
  if (!Object.hasOwn(globalThis, TABLE)) Object.defineProperty(globalThis, TABLE, { value: new Map() });
  return Reflect.get(globalThis, TABLE) as Map<string, SharedStore>;
}

/**
 * @param files For tests: file operations that fail.
 * @throws KvError
 */
export async function attach(given: string, options: OpenOptions, files?: FileLayer): Promise<Attachment> {
  portSettings(options); // refuses them before anything is created
  const directory = realDirectory(given);
  const shared = table().get(directory) ?? new SharedStore(directory, files);
  table().set(directory, shared);
  return await shared.attach(options);
}

/** The stores of this copy of the module that take resources of the process. */
const opened = new Set<SharedStore>();
const opening = new Set<SharedStore>();

class SharedStore {
  readonly #directory: string;
  readonly #files: FileLayer | undefined;
  /** The latest one. After a failure it stays, until the next `attach` replaces it. */
  #store: Store | undefined;
  /** What a client has asked for. A store that replaces a failed one opens them again. */
  #ports: PortSettings | undefined;
  /** Includes those that wait in the queue. */
  #clients = 0;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(directory: string, files: FileLayer | undefined) {
    this.#directory = directory;
    this.#files = files;
  }

  /** @throws KvError */
  async attach(options: OpenOptions): Promise<Attachment> {
    this.#clients++;
    try {
      const { cluster } = await this.#enqueue(() => this.#open(options));
      let released: Promise<void> | undefined;
      return {
        directory: this.#directory,
        dial: (address) => this.#dial(address, cluster),
        read: (key) => (this.#store?.cluster === cluster ? this.#store.read(key) : undefined),
        release: () => (released ??= this.#release()),
      };
    } catch (error) {
      await this.#release();
      throw error;
    }
  }

  #enqueue<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#queue.then(work);
    this.#queue = result.catch(() => {}); // its caller gets the error
    return result;
  }

  async #open(options: OpenOptions): Promise<Store> {
    let store = this.#store;
    if (store === undefined || !store.checkHealth()) {
      await store?.close();
      store = await this.#start(options.timeoutMs ?? DEADLINE_MS_DEFAULT);
    }
    const ports = portSettings(options) ?? this.#ports;
    if (ports) await store.serve(ports);
    this.#ports = ports;
    return store;
  }

  async #start(waitMs: number): Promise<Store> {
    opened.delete(this);
    checkCapacity(this.#directory, { open: opened.size, opening: opening.size });
    opening.add(this);
    this.#store = await Store.open(this.#directory, { waitMs, files: this.#files }).finally(() => opening.delete(this));
    opened.add(this);
    return this.#store;
  }

  /** `final` and `cluster` end a client's search for a leader at once. */
  #dial(address: string, cluster: string): Transport {
    const store = this.#store;
    if (store?.cluster === cluster && store.failure === undefined) return store.dial(address);
    const text = store?.failure?.message ?? `the store in ${this.#directory} was closed or replaced. Open it again`;
    throw new KvError("STORE_FAILED", text, { final: true, cluster });
  }

  async #release(): Promise<void> {
    if (--this.#clients > 0) return;
    await this.#enqueue(async () => {
      await this.#store?.close();
      opened.delete(this);
      this.#store = undefined;
      this.#ports = undefined;
      if (this.#clients === 0 && table().get(this.#directory) === this) table().delete(this.#directory);
    });
  }
}
