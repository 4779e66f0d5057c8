// What `live` returns: a copy of the entries with a prefix, kept current by a watch.
//
// Changes are applied when their cursor arrives, so the copy only ever shows a state that the
// cluster had (W6). If the watch has to begin again, the copy stays as it is until all entries have
// arrived.
import { KvError } from "../errors.ts";
import { LIVE_BYTES_MAX } from "../limits.ts";
import { monotonicMs } from "../process/clock.ts";
import type { WatchedChange } from "../protocol/client-messages.ts";
import { valueWeight } from "../model/record.ts";
import { ChangeFeed } from "./change-feed.ts";
import { Entry } from "./entry.ts";
import type { LeaderFinder } from "./connection/leader-finder.ts";
import type { LiveOptions } from "./options.ts";

/** Pause before a copy that has become too large is tried again. */
const TOO_LARGE_MS = 60_000;

interface Item<Value> {
  readonly entry: Entry;
  readonly bytes: number;
  /** Undefined until somebody reads it. */
  parsed?: { readonly value: Value };
}

/** `MapIterator`, which TypeScript has only since version 5.6. */
type Items<Item> = ReturnType<ReadonlyMap<string, Item>["values"]>;

interface LiveContext {
  readonly finder: LeaderFinder;
  readonly clientPrefix: string;
  /** Called once: all present entries are there, or they cannot be had. */
  readonly begun: (error?: KvError) => void;
  /** Called once, at the end. */
  readonly closed: () => void;
}

/**
 * The present entries with a prefix, as a read-only Map that stays current. `kv.live` returns it.
 *
 * ```ts
 * const config = await kv.live({ prefix: "config:" });
 * config.get("config:colour")?.text(); // no await
 * ```
 */
export class LiveMap<Value = Entry> implements ReadonlyMap<string, Value>, Disposable {
  readonly #context: LiveContext;
  readonly #prefix: string;
  readonly #parse: ((entry: Entry) => Value) | undefined;
  readonly #items = new Map<string, Item<Value>>();
  #bytes = 0;
  /** What was told since the last cursor. Null: deleted. */
  #told = new Map<string, Item<Value> | null>();
  #toldBytes = 0;
  /** Whether `#told` begins with all present entries. */
  #isWhole = false;
  /** Whether `#told` may have other values under the versions that are known (W7). */
  #isRewound = false;
  #feed: ChangeFeed | undefined;
  #retry: NodeJS.Timeout | undefined;
  #hasBegun = false;
  #isClosed = false;
  #currentAtMs = Number.NEGATIVE_INFINITY;
  #error: KvError | undefined;
  readonly #listeners = new Set<(key: string) => void>();

  constructor({ prefix = "", parse }: LiveOptions<Value>, context: LiveContext) {
    this.#prefix = prefix;
    this.#parse = parse;
    this.#context = context;
    this.#follow();
  }

  get size(): number {
    return this.#items.size;
  }

  has(key: string): boolean {
    return this.#items.has(key);
  }

  /** The same object until the entry changes. @throws what `parse` throws */
  get(key: string): Value | undefined {
    const item = this.#items.get(key);
    return item && this.#valueOf(item);
  }

  *entries(): Items<[string, Value]> {
    for (const [key, item] of this.#items) yield [key, this.#valueOf(item)];
  }

  keys(): Items<string> {
    return this.#items.keys();
  }

  *values(): Items<Value> {
    for (const item of this.#items.values()) yield this.#valueOf(item);
  }

  [Symbol.iterator](): Items<[string, Value]> {
    return this.entries();
  }

  forEach(callback: (value: Value, key: string, map: ReadonlyMap<string, Value>) => void): void {
    for (const [key, value] of this) callback(value, key, this);
  }

  /**
   * Calls back after an entry has changed, come or gone.
   *
   * ```ts
   * const stop = config.onChange((key) => console.log(key, config.get(key)?.text()));
   * ```
   * @returns a function that ends this
   */
  onChange(listener: (key: string) => void): () => void {
    const own = (key: string): void => listener(key); // the same function may be passed twice
    this.#listeners.add(own);
    return () => void this.#listeners.delete(own);
  }

  /**
   * How old the copy may be, in ms: it has every write that was confirmed before that. This is
   * about a second while all is well. It grows on a slow link, and while the leader is out of reach.
   */
  get ageMs(): number {
    return Math.round(monotonicMs() - this.#currentAtMs);
  }

  /** Why the copy gets no changes at the moment. Undefined: it is current. */
  get error(): KvError | undefined {
    return this.#error;
  }

  /** Ends the updates. The entries stay readable. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearTimeout(this.#retry);
    this.#feed?.close();
    this.#error ??= new KvError("CANCELLED", "the copy was closed");
    this.#begin(this.#error);
    this.#context.closed();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #valueOf(item: Item<Value>): Value {
    if (!this.#parse) return item.entry as Value; // without `parse`, the type is Entry
    item.parsed ??= { value: this.#parse(item.entry) };
    return item.parsed.value;
  }

  #begin(error?: KvError): void {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    this.#context.begun(error);
  }

  // The watch.

  #follow(): void {
    const { finder, clientPrefix } = this.#context;
    const about = { prefix: this.#prefix, clientPrefix };
    this.#feed = new ChangeFeed(finder, about, {
      reset: (isRewound) => this.#reset(isRewound),
      changed: (changes) => this.#changed(changes),
      reached: ({ asOfMs }) => this.#reached(asOfMs),
      failed: (error, isTransient) => this.#failed(error, isTransient),
    });
    this.#feed.start();
  }

  #reset(isRewound: boolean): void {
    this.#forget(true);
    this.#isRewound ||= isRewound;
  }

  #forget(isWhole: boolean): void {
    this.#told = new Map();
    this.#toldBytes = 0;
    this.#isWhole = isWhole;
  }

  #changed(changes: readonly WatchedChange[]): void {
    for (const { key, value, ...about } of changes) {
      const bytes = key.length + valueWeight(value);
      this.#toldBytes += bytes - (this.#told.get(key)?.bytes ?? 0);
      this.#told.set(key, value === null ? null : { entry: new Entry({ key, value, ...about }), bytes });
    }
    if (this.#toldBytes > LIVE_BYTES_MAX) this.#tooLarge();
  }

  #reached(asOfMs: number): void {
    const told = this.#told;
    if (this.#isWhole) for (const key of this.#items.keys()) if (!told.has(key)) told.set(key, null);
    this.#forget(false);
    this.#currentAtMs = asOfMs;
    this.#error = undefined;
    const changed = [...told].filter(([key, item]) => this.#replace(key, item));
    this.#isRewound = false;
    this.#begin();
    for (const [key] of changed) for (const listener of this.#listeners) queueMicrotask(() => listener(key));
    if (this.#bytes > LIVE_BYTES_MAX) this.#tooLarge();
  }

  /** @returns false if nothing is different */
  #replace(key: string, item: Item<Value> | null): boolean {
    const known = this.#items.get(key);
    const isSame = known?.entry.version === item?.entry.version && !(this.#isRewound && item !== null);
    if (isSame) return false;
    this.#bytes += (item?.bytes ?? 0) - (known?.bytes ?? 0);
    if (item) this.#items.set(key, item);
    else this.#items.delete(key);
    return true;
  }

  #failed(error: KvError, isTransient: boolean): void {
    this.#error = error;
    if (this.#hasBegun && !isTransient) {
      this.#isRewound = true; // such as after the cluster was replaced
      this.#feed?.startOver();
    } else if (!this.#hasBegun && (!isTransient || error.code === "NO_LEADER")) this.close();
  }

  /** Keeps what it has, and looks again later. */
  #tooLarge(): void {
    const which = this.#prefix === "" ? "all entries" : `the entries that begin with ${JSON.stringify(this.#prefix)}`;
    const text = `${which} have more than ${LIVE_BYTES_MAX / 1024 / 1024} MiB, which is the limit of live; use a longer prefix, or get`;
    this.#error = new KvError("TOO_LARGE", text);
    this.#feed?.close();
    this.#forget(false);
    if (this.#hasBegun) this.#retry = setTimeout(() => this.#follow(), TOO_LARGE_MS);
    else this.close();
  }
}
