// `kv.watch`: the change stream as an async iterator, with backpressure.
//
// Changes are buffered in two batches: one is being delivered while the next one fills. Within a
// batch, changes to one key are coalesced. A batch ends with a cursor, so what was delivered up to
// a cursor is a state that the cluster had (W6).
import { KvError } from "../../errors.ts";
import { queueMicrotask } from "../../process/timers.ts";
import { valueWeight } from "../../model/record.ts";
import type { WatchedChange } from "../../protocol/client-messages.ts";
import { onAbort } from "../waits/abort.ts";
import { ChangeFeed } from "./change-feed.ts";
import { closable } from "../waits/closable.ts";
import { Entry } from "../values/entry.ts";
import type { LeaderFinder } from "../connection/leader-finder.ts";
import type { WatchOptions } from "../values/options.ts";
import { type ReadyInChange, readyInChange } from "./ready-in-change.ts";
import { UncoveredChanges } from "./uncovered.ts";
import type { WatchBudget } from "./watch-budget.ts";

/** One change of a key. */
export interface Change {
  readonly key: string;
  /** Text or bytes. Null: the key was deleted, or has expired. */
  readonly value: string | Uint8Array | null;
  /** The entry as `get` returns it. Null: the key was deleted, or has expired. */
  readonly entry: Entry | null;
  readonly version: string;
  /** Pass it as `since` to resume from here. Undefined until all existing keys are delivered. */
  readonly cursor: string | undefined;
}

/** The limits of buffered changes. Above either, the watch is paused. */
const WAITING_MAX = 10_000;
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
/** The memory of a change, besides its key and value. */
const CHANGE_BYTES = 256;

interface Waiting {
  readonly key: string;
  readonly entry: Entry | null;
  readonly version: string;
  readonly bytes: number;
}

interface Batch {
  /** By key, in order. */
  readonly changes: Map<string, Waiting>;
  /** Undefined while the batch is incomplete. */
  cursor: string | undefined;
}

/**
 * The result of `kv.watch`. Loop over it with `for await`. The loop throws if the watch cannot
 * continue, for example with CURSOR_EXPIRED.
 */
export class Watch implements AsyncIterable<Change>, Disposable {
  /** Resolves when the loop has handled all keys that existed at the start. */
  readonly #handled: Promise<void>;
  /** The same, or when they wait for a loop that has not begun. */
  readonly #handledOrWaiting: Promise<void>;
  readonly #feed: ChangeFeed;
  readonly #budget: WatchBudget;
  readonly #closed: () => void;
  /** What is being delivered. */
  #batch = emptyBatch();
  #next: Batch | undefined;
  /** The changes in both. */
  #waitingBytes = 0;
  #hasLoop = false;
  /** False while the loop handles a change. */
  #isIdle = true;
  #isReady = false;
  /** From a read of `ready` during a change until the loop asks for the next one. */
  #readyInChange: ReadyInChange | undefined;
  /**
   * The version of every existing key. After a reset, it reveals deletes whose tombstones the
   * cluster has purged. A watch with `since` ends on a reset, and so needs no such map.
   */
  readonly #present: Map<string, string> | undefined;
  /** Keys that existed before a reset, and that the new listing has not included yet. */
  #unconfirmed: Set<string> | undefined;
  #sinceCursor: UncoveredChanges | undefined;
  #cursor: string | undefined;
  #ended = false;
  #error: KvError | undefined;
  /** The iterators that wait for a change. */
  readonly #sleepers: (() => void)[] = [];
  #resolveReady: () => void = () => {};
  #resolveWaiting: () => void = () => {};
  #rejectReady: (error: KvError) => void = () => {};
  #unsubscribeAbort: (() => void) | undefined;

  /**
   * @param clientPrefix Stripped from the keys of changes.
   * @param closed Called once, at the end.
   */
  constructor(
    { finder, watchBudget }: { readonly finder: LeaderFinder; readonly watchBudget: WatchBudget },
    { prefix = "", since, signal }: WatchOptions,
    clientPrefix: string,
    closed: () => void,
  ) {
    this.#budget = watchBudget;
    this.#closed = closed;
    this.#cursor = since === "now" ? undefined : since;
    this.#present = since === undefined ? new Map() : undefined;
    this.#handled = new Promise((resolve, reject) => {
      this.#resolveReady = () => {
        this.#isReady = true;
        resolve();
      };
      this.#rejectReady = reject;
    });
    this.#handledOrWaiting = new Promise((resolve, reject) => {
      this.#resolveWaiting = resolve;
      this.#handled.then(resolve, reject);
    });
    this.#handledOrWaiting.catch(() => {}); // the loop gets the error, too
    this.#feed = new ChangeFeed(
      finder,
      { prefix, clientPrefix, since },
      {
        started: (cursor) => void (this.#cursor = cursor),
        reset: (isRewound) => this.#reset(isRewound),
        changed: (changes) => this.#changed(changes),
        reached: ({ cursor }) => this.#reached(cursor),
        failed: (error, isTransient) => (isTransient ? this.#uncovered?.disconnected() : this.#end(error)),
      },
    );
    this.#feed.start();
    if (signal?.aborted === true) queueMicrotask(() => this.close()); // the caller gets the watch before it ends
    else this.#unsubscribeAbort = onAbort(signal, () => this.close());
  }

  /**
   * Resolves when the loop has handled all keys that existed at the start. Before the loop, it
   * resolves when the watch is established, so that the loop will miss no later change. To wait for
   * a full cache, start the loop before you read this. Rejects if the watch ends first. Inside the
   * loop it would wait for itself, so it also rejects if the current change takes another minute.
   */
  get ready(): Promise<void> {
    if (!this.#isIdle && !this.#isReady && !this.#ended)
      return (this.#readyInChange ??= readyInChange(this.#handled)).ready;
    return this.#hasLoop ? this.#handled : this.#handledOrWaiting;
  }

  /**
   * The position up to which the loop has handled all changes. It advances even when nothing
   * changes, so this is the cursor to save for resuming after a restart.
   */
  get cursor(): string | undefined {
    return this.#cursor;
  }

  /** Ends the loop, and discards buffered changes. `using` calls it for you. */
  close(): void {
    this.#batch = emptyBatch();
    this.#next = undefined;
    this.#end(undefined);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** @throws KvError if the watch cannot continue, such as BAD_REQUEST or CURSOR_EXPIRED */
  [Symbol.asyncIterator](): AsyncGenerator<Change, void, undefined> {
    return closable(this.#deliver(), () => this.close());
  }

  async *#deliver(): AsyncGenerator<Change, void, undefined> {
    this.#hasLoop = true;
    this.#isIdle = false;
    try {
      for (;;) {
        const next = this.#take();
        if (next) yield next;
        else if (this.#error) throw this.#error;
        else if (this.#ended) return;
        else {
          this.#isIdle = true;
          await new Promise<void>((resolve) => this.#sleepers.push(resolve));
          this.#isIdle = false;
        }
      }
    } finally {
      this.close();
    }
  }

  /** The loop asks for more, so it has handled what was delivered. */
  #take(): Change | undefined {
    this.#readyInChange?.stopTimer();
    this.#readyInChange = undefined;
    if (this.#batch.changes.size === 0 && this.#batch.cursor !== undefined) {
      this.#cursor = this.#batch.cursor;
      this.#resolveReady();
      this.#batch = this.#next ?? emptyBatch();
      this.#next = undefined;
    }
    const [next] = this.#batch.changes.values();
    if (!next) return undefined;
    const { key, entry, version, bytes } = next;
    this.#batch.changes.delete(key);
    this.#countBytes(-bytes);
    if (!this.#isAbove(1 / 2) && !this.#budget.isExceededBy(this, 1 / 2)) this.#feed.resume();
    const value = entry === null ? null : entry.isText ? entry.text() : entry.bytes;
    return { key, value, entry, version, cursor: this.#cursor };
  }

  #wake(): void {
    for (const wake of this.#sleepers.splice(0)) wake();
  }

  /** W13. A watch with `since` has none, because it cannot start over. */
  get #uncovered(): UncoveredChanges | undefined {
    return this.#present && (this.#sinceCursor ??= new UncoveredChanges());
  }

  get #waitingCount(): number {
    return this.#batch.changes.size + (this.#next?.changes.size ?? 0);
  }

  /** @param part Of the limits. */
  #isAbove(part: number): boolean {
    return this.#waitingCount > WAITING_MAX * part || this.#waitingBytes > WAITING_BYTES_MAX * part;
  }

  #countBytes(added: number): void {
    this.#waitingBytes += added;
    if (!this.#ended) this.#budget.update(this, this.#waitingBytes);
  }

  #end(error: KvError | undefined): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#readyInChange?.stopTimer();
    this.#budget.update(this, 0);
    this.#error = error;
    this.#rejectReady(error ?? new KvError("CANCELLED", "the watch was closed"));
    this.#feed.close();
    this.#unsubscribeAbort?.();
    this.#closed();
    this.#wake();
  }

  /** A full listing follows. A key that is not in it has been deleted. */
  #reset(isRewound: boolean): void {
    if (this.#present) {
      this.#unconfirmed = new Set(this.#present.keys());
      if (isRewound) for (const key of this.#unconfirmed) this.#present.set(key, ""); // equals no version
      return;
    }
    const why = isRewound
      ? "the cluster was rolled back to before this cursor"
      : "this cursor is too old: deletes since then have been purged, or lost with a node";
    this.#end(new KvError("CURSOR_EXPIRED", `${why}. Discard your copy, and watch without since`));
  }

  #changed(changes: readonly WatchedChange[]): void {
    for (const change of changes) {
      if (this.#uncovered?.add(change)) this.#present?.set(change.key, ""); // equals no version
      this.#add(change);
    }
    const keepsUp = this.#hasLoop && this.#isIdle; // so the slow loops do not pause it
    if (this.#isAbove(1) || (!keepsUp && this.#budget.isExceededBy(this))) {
      this.#feed.pause();
      if (!this.#hasLoop) this.#resolveWaiting(); // no cursor comes until a loop makes room
    }
    this.#wake();
  }

  #reached(cursor: string): void {
    if (this.#sinceCursor?.mayBeLost && !this.#unconfirmed) return this.#feed.startOver();
    this.#sinceCursor = undefined;
    if (this.#unconfirmed) {
      const version = cursor.split("-", 1)[0] ?? "";
      for (const key of this.#unconfirmed) this.#add({ key, value: null, version });
      this.#unconfirmed = undefined;
    }
    // Every idle watch gets here once a second, which is no reason to wake its loop.
    if (this.#isIdle && this.#batch.changes.size === 0) {
      this.#cursor = cursor;
      return this.#resolveReady();
    }
    (this.#next ?? this.#batch).cursor = cursor;
    if (!this.#hasLoop) this.#resolveWaiting();
    this.#wake();
  }

  #add({ key, value, version, expiresAt, ttlMs }: WatchedChange): void {
    this.#unconfirmed?.delete(key);
    if (this.#present && !recordIfNew(this.#present, key, value === null ? undefined : version)) return;
    const entry = value === null ? null : new Entry({ key, value, version, expiresAt, ttlMs });
    const batch = this.#batch.cursor === undefined ? this.#batch : (this.#next ??= emptyBatch());
    batch.cursor = undefined;
    const bytes = CHANGE_BYTES + key.length + valueWeight(value);
    this.#countBytes(bytes - (batch.changes.get(key)?.bytes ?? 0));
    batch.changes.set(key, { key, entry, version, bytes });
  }
}

function emptyBatch(): Batch {
  return { changes: new Map(), cursor: undefined };
}

/**
 * Records the version.
 * @returns false for a duplicate
 */
function recordIfNew(present: Map<string, string>, key: string, version: string | undefined): boolean {
  if (present.get(key) === version) return false;
  if (version === undefined) present.delete(key);
  else present.set(key, version);
  return true;
}
