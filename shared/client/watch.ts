// What `watch` returns: the changes of some keys, for as long as somebody wants them.
//
// Changes wait here in two batches: the one that is being delivered, and the one that collects what
// arrives meanwhile. If a key changes again in a batch, only its latest state is delivered. A batch
// ends with a cursor, so what was delivered up to a cursor is a state that the cluster had (W6).
import { KvError } from "../errors.ts";
import type { WatchedChange } from "../protocol/client-messages.ts";
import { onAbort } from "./requests/abort.ts";
import { ChangeFeed } from "./change-feed.ts";
import { Entry } from "./entry.ts";
import type { LeaderFinder } from "./connection/leader-finder.ts";
import type { WatchOptions } from "./options.ts";

/** One change of a key. */
export interface Change {
  readonly key: string;
  /** Text or bytes. Null: the key was deleted, or has expired. */
  readonly value: string | Uint8Array | null;
  /** The same as `get` returns it. Null: the key was deleted, or has expired. */
  readonly entry: Entry | null;
  readonly version: string;
  /**
   * Pass it as `since` to go on from here later. Undefined until all present keys were delivered.
   */
  readonly cursor: string | undefined;
}

/** Changes that wait here. With more, the connection is not read. */
const WAITING_MAX = 10_000;

interface Waiting {
  readonly key: string;
  readonly entry: Entry | null;
  readonly version: string;
}

interface Batch {
  /** By key, in order. */
  readonly changes: Map<string, Waiting>;
  /** Undefined while more of it may arrive. */
  cursor: string | undefined;
}

export class Watch implements AsyncIterable<Change>, Disposable {
  /**
   * Resolves when all keys that were present at the beginning have been delivered, and the loop has
   * handled them. Rejects if the watch ends before.
   */
  readonly ready: Promise<void>;
  readonly #feed: ChangeFeed;
  readonly #closed: () => void;
  /** What is being delivered. */
  #batch = emptyBatch();
  #next: Batch | undefined;
  /**
   * The version of every key that has a value, so that the loop hears of all deletes, also of those
   * that the cluster has forgotten. With `since`, a watch ends then, and needs no memory.
   */
  readonly #present: Map<string, string> | undefined;
  /** Keys that were present before everything had to be forgotten. */
  #unconfirmed: Set<string> | undefined;
  #cursor: string | undefined;
  #ended = false;
  #error: KvError | undefined;
  #wake: () => void = () => {};
  #resolveReady: () => void = () => {};
  #rejectReady: (error: KvError) => void = () => {};
  #forgetSignal: (() => void) | undefined;

  /**
   * @param clientPrefix The changes name their keys without it.
   * @param closed Called once, at the end.
   */
  constructor(
    finder: LeaderFinder,
    { prefix = "", since, signal }: WatchOptions,
    clientPrefix: string,
    closed: () => void,
  ) {
    this.#closed = closed;
    this.#cursor = since;
    this.#present = since === undefined ? new Map() : undefined;
    this.ready = new Promise((resolve, reject) => {
      this.#resolveReady = resolve;
      this.#rejectReady = reject;
    });
    this.ready.catch(() => {}); // the loop gets the error, too
    this.#feed = new ChangeFeed(
      finder,
      { prefix, clientPrefix, since },
      {
        reset: (isRewound) => this.#reset(isRewound),
        changed: (changes) => this.#changed(changes),
        reached: ({ cursor }) => this.#reached(cursor),
        failed: (error, isTransient) => void (isTransient || this.#end(error)),
      },
    );
    this.#feed.start();
    if (signal?.aborted === true) queueMicrotask(() => this.close()); // the caller gets the watch before it ends
    else this.#forgetSignal = signal && onAbort(signal, () => this.close());
  }

  /**
   * Everything up to here was delivered and handled. It moves on also when nothing changes, so save
   * this one if you want to continue after a restart.
   */
  get cursor(): string | undefined {
    return this.#cursor;
  }

  /** Ends the loop. It gets no more changes, also none that have arrived already. */
  close(): void {
    this.#batch = emptyBatch();
    this.#next = undefined;
    this.#end(undefined);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** @throws KvError if the watch cannot go on, such as BAD_REQUEST or CURSOR_EXPIRED */
  async *[Symbol.asyncIterator](): AsyncGenerator<Change, void, undefined> {
    try {
      for (;;) {
        const next = this.#take();
        if (next) yield next;
        else if (this.#error) throw this.#error;
        else if (this.#ended) return;
        else await new Promise<void>((resolve) => (this.#wake = resolve));
      }
    } finally {
      this.close();
    }
  }

  /** The loop asks for more, so it has handled what was delivered. */
  #take(): Change | undefined {
    if (this.#batch.changes.size === 0 && this.#batch.cursor !== undefined) {
      this.#cursor = this.#batch.cursor;
      this.#resolveReady();
      this.#batch = this.#next ?? emptyBatch();
      this.#next = undefined;
    }
    const [next] = this.#batch.changes.values();
    if (!next) return undefined;
    const { key, entry, version } = next;
    this.#batch.changes.delete(key);
    if (this.#waitingCount < WAITING_MAX / 2) this.#feed.resume();
    const value = entry === null ? null : entry.isText ? entry.text() : entry.bytes;
    return { key, value, entry, version, cursor: this.#cursor };
  }

  get #waitingCount(): number {
    return this.#batch.changes.size + (this.#next?.changes.size ?? 0);
  }

  #end(error: KvError | undefined): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#error = error;
    this.#rejectReady(error ?? new KvError("CANCELLED", "the watch was closed"));
    this.#feed.close();
    this.#forgetSignal?.();
    this.#closed();
    this.#wake();
  }

  // What the feed tells.

  /** All present keys follow. If a key does not come again, it is gone. */
  #reset(isRewound: boolean): void {
    if (this.#present) {
      this.#unconfirmed = new Set(this.#present.keys());
      if (isRewound) for (const key of this.#unconfirmed) this.#present.set(key, ""); // equals no version
      return;
    }
    const why = isRewound
      ? "the cluster went back to data from before this cursor"
      : "this cursor is too old: deletes since then are forgotten";
    this.#end(new KvError("CURSOR_EXPIRED", `${why}. Forget what you have, and watch without since`));
  }

  #changed(changes: readonly WatchedChange[]): void {
    for (const change of changes) this.#add(change);
    if (this.#waitingCount > WAITING_MAX) this.#feed.pause();
    this.#wake();
  }

  #reached(cursor: string): void {
    const version = cursor.split("-", 1)[0] ?? "";
    for (const key of this.#unconfirmed ?? []) this.#add({ key, value: null, version });
    this.#unconfirmed = undefined;
    (this.#next ?? this.#batch).cursor = cursor;
    this.#wake();
  }

  #add({ key, value, version, expiresAt, ttlMs }: WatchedChange): void {
    this.#unconfirmed?.delete(key);
    if (this.#present && !isNews(this.#present, key, value === null ? undefined : version)) return;
    const entry = value === null ? null : new Entry({ key, value, version, expiresAt, ttlMs });
    const batch = this.#batch.cursor === undefined ? this.#batch : (this.#next ??= emptyBatch());
    batch.cursor = undefined;
    batch.changes.set(key, { key, entry, version });
  }
}

function emptyBatch(): Batch {
  return { changes: new Map(), cursor: undefined };
}

/** Remembers the version. @returns false if it was told again */
function isNews(present: Map<string, string>, key: string, version: string | undefined): boolean {
  if (present.get(key) === version) return false;
  if (version === undefined) present.delete(key);
  else present.set(key, version);
  return true;
}
