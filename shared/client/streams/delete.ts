// `stream.delete`: deletes the chunks of a stream, oldest first, and the head with the last ones
// (S7).
//
// Every commit checks the version that the head had before the chunks were listed. So the last one
// leaves no chunk behind, and none touches a stream that has begun anew. A deletion that is
// interrupted leaves a stream whose first messages seem to have expired.
import { KvError } from "../../errors.ts";
import { ATOMIC_KEYS_MAX } from "../../limits.ts";
import { headKey, lockKey, messagePrefix } from "../../model/stream.ts";
import { sleep } from "../../process/timers.ts";
import type { AtomicChange } from "../../protocol/atomic.ts";
import { partlyDeleted } from "../../protocol/delete-pages.ts";
import { attempt } from "../attempt.ts";
import type { CommitOptions } from "../options.ts";
import { conflictingKey } from "../requests/retry-conflicts.ts";
import { headOf, randomId } from "./format.ts";
import { checkIsLock, LOCK_MS } from "./lock.ts";
import type { StreamStore } from "./store.ts";

/** Each commit has room for the head and the lock. */
const PAGE_KEYS = ATOMIC_KEYS_MAX - 2;
const PAUSE_MS_MAX = 20;

export class StreamDeletion {
  readonly #store: StreamStore;
  readonly #stream: string;
  readonly #options: CommitOptions;
  readonly #id = randomId();
  /** The lock keeps busy writers away, which would otherwise fail every commit (S2). */
  #hasLock = false;
  #deleted = 0;

  constructor(store: StreamStore, stream: string, options: CommitOptions) {
    this.#store = store;
    this.#stream = stream;
    this.#options = options;
  }

  async run(): Promise<void> {
    for (let isContended = false; ; isContended = true) {
      try {
        if (isContended) await this.#lock();
        return await this.#deleteAll();
      } catch (error) {
        if (conflictingKey(error) === undefined) throw partlyDeleted("stream.delete", error, this.#deleted);
        await sleep(Math.random() * PAUSE_MS_MAX);
      }
    }
  }

  /** @throws KvError CONDITION_FAILED if another client has it */
  async #lock(): Promise<void> {
    const { client } = this.#store;
    const options = { ...this.#options, consistency: "quorum" } as const;
    const key = lockKey(this.#stream);
    // It has lost a commit in spite of the lock, so that may have expired.
    if (this.#hasLock) await client.delete(key, { ...options, found: false });
    this.#hasLock = false;
    const { error } = await attempt(client.put(key, this.#id, { ...options, ifAbsent: true, ttlMs: LOCK_MS }));
    this.#hasLock = !error;
    if (!error) return;
    await checkIsLock(client, key, options);
    throw new KvError(error.code, error.message, { key });
  }

  /** @throws KvError CONDITION_FAILED if the head has changed */
  async #deleteAll(): Promise<void> {
    const { client } = this.#store;
    const [head, lock] = [headKey(this.#stream), lockKey(this.#stream)];
    const entry = await client.get(head, { ...this.#options, consistency: "quorum" });
    headOf(this.#stream, entry); // any other value is not ours to delete
    const checks = [{ key: head, version: entry?.version ?? null }];
    const range = { prefix: messagePrefix(this.#stream), pageKeys: PAGE_KEYS };
    let cursor: string | undefined;
    do {
      const page = await client.scanPage({ ...range, cursor, ...this.#options });
      ({ cursor } = page);
      const keys = cursor === undefined ? [...page.keys, head] : page.keys;
      const changes = keys.map((key): AtomicChange => ({ op: "delete", key }));
      const renewal = { op: "put", key: lock, value: this.#id, ttlMs: LOCK_MS } as const;
      if (this.#hasLock) changes.push(cursor === undefined ? { op: "delete", key: lock } : renewal);
      if (changes.length > 0) await this.#store.commit({ checks, changes, operation: randomId() }, this.#options);
      this.#deleted += page.keys.length;
    } while (cursor !== undefined);
  }
}
