// The client library: `import { connect } from "holdfast"`.
//
//   const kv = await connect("127.0.0.1:7401");
//   await kv.put("user:1", "Alice");
//   const entry = await kv.get("user:1");
//   console.log(entry?.text());
//   await kv.close();
//
// This file checks arguments and gives every write an id, so that a retry cannot apply it twice.
// What happens then is in operation.ts.

import { randomUUID } from "node:crypto";
import { KvError } from "../errors.ts";
import { DEADLINE_MS_DEFAULT, SCAN_LIMIT_DEFAULT } from "../limits.ts";
import { monotonicMs } from "../process/clock.ts";
import type { Level, UpdateName } from "../protocol/operations.ts";
import { checkIsSorted } from "../protocol/sorted-scan.ts";
import { Atomic } from "./atomic.ts";
import type { Entry } from "./entry.ts";
import { toJson } from "./json.ts";
import { finderAt, finderAtHome } from "./connection/discovery.ts";
import type { LeaderFinder } from "./connection/leader-finder.ts";
import { LiveMap } from "./live.ts";
import { acquire, type Lock } from "./lock.ts";
import { OperationRunner, type TimeLimits, type ToResult } from "./requests/operation.ts";
import {
  checkKey,
  checkLive,
  checkOptions,
  checkScan,
  checkWatch,
  type CommitOptions,
  type ConnectOptions,
  type DeleteOptions,
  type ExpireOptions,
  type IncrementOptions,
  type LiveOptions,
  type LockOptions,
  NO_OPTIONS,
  type OperationOptions,
  type PutOptions,
  type ScanOptions,
  type ScanPageOptions,
  type WatchOptions,
  wireValue,
} from "./options.ts";
import { runWithPrefix, wholeKey } from "./prefix.ts";
import {
  type Appended,
  type Counter,
  type Found,
  type ScanPage,
  toAppended,
  toBigCounter,
  toCount,
  toEntry,
  toFound,
  toNumberCounter,
  toPage,
  toWritten,
  type Written,
} from "./results.ts";
import { runTransaction, type Transaction } from "./transaction.ts";
import { type AskedUpdate, updateMessage } from "./requests/update-message.ts";
import { Watch } from "./watch.ts";
import type { ClientMessage, GetMessage, UpdateMessage } from "./connection/wire.ts";

export { attempt } from "./attempt.ts";
export type { Attempt } from "./attempt.ts";
export { KvError } from "../errors.ts";
export type { ErrorCode, Outcome } from "../errors.ts";
export type { TlsMaterial } from "../net/sockets.ts";
export type { Level } from "../protocol/operations.ts";
export type { Atomic, Committed } from "./atomic.ts";
export type { Entry } from "./entry.ts";
export type { LiveMap } from "./live.ts";
export type { Lock } from "./lock.ts";
export type { Appended, Counter, Deleted, Found, Previous, ScanPage, Written } from "./results.ts";
export type { TracedOperation } from "./tracing.ts";
export type { Transaction } from "./transaction.ts";
export type { Change, Watch } from "./watch.ts";
export type {
  CommitOptions,
  ConnectOptions,
  DeleteOptions,
  ExpireOptions,
  IncrementOptions,
  LiveOptions,
  LockOptions,
  OperationOptions,
  PutOptions,
  ScanOptions,
  ScanPageOptions,
  WatchOptions,
} from "./options.ts";

/**
 * Connects to a cluster.
 *
 * ```ts
 * const kv = await connect(["db1:7401", "db2:7401"], { timeoutMs: 5_000 });
 * const local = await connect(); // the cluster that `./runtime up` has started in this directory
 * ```
 *
 * Call `close` when you are done, or write `await using kv = …`: an open client keeps the process
 * alive.
 * @param addresses `host:port` of coordinators or storage nodes, as an array or separated by
 * commas. One that answers is enough. The client finds the others through it. Default: the cluster
 * of this directory, or else the one that the variable HOLDFAST_CONNECT names.
 * @throws KvError NO_LEADER if no leader was found in time. The message has the reason for each
 * address.
 */
export function connect(options?: ConnectOptions): Promise<KvClient>;
export function connect(addresses: string | readonly string[], options?: ConnectOptions): Promise<KvClient>;
export async function connect(
  first?: string | readonly string[] | ConnectOptions,
  second: ConnectOptions = {},
): Promise<KvClient> {
  const [addresses, options] = isAddresses(first) ? [first, second] : [undefined, first ?? second];
  checkOptions("connect", options);
  const finder = addresses === undefined ? finderAtHome(options) : finderAt(addresses, options);
  const timeoutMs = options.timeoutMs ?? DEADLINE_MS_DEFAULT;
  const result = await finder.wait({ deadlineAtMs: monotonicMs() + timeoutMs, signal: options.signal });
  if (result === "done") return new KvClient(finder, options);
  await finder.close();
  if (result === "aborted") throw new KvError("CANCELLED", "connecting was aborted by the caller", { aborted: true });
  throw finder.noLeader(`searched for ${timeoutMs} ms`);
}

function isAddresses(given: unknown): given is string | readonly string[] {
  return typeof given === "string" || Array.isArray(given);
}

/** A client of one cluster. Many operations can run at the same time. Use `connect` to get one. */
export class KvClient implements AsyncDisposable {
  readonly #finder: LeaderFinder;
  readonly #options: ConnectOptions;
  readonly #runner: OperationRunner;
  readonly #level: Level | undefined;
  /** All keys begin with it, and the caller does not see it. */
  readonly #prefix: string;
  /** The client that `prefix` was called on. It owns the connections, or its own parent does. */
  readonly #parent: KvClient | undefined;
  readonly #id = randomUUID();
  /** With those of clients that were made by `prefix`. */
  readonly #watches = new Set<{ close(): void }>();
  #counter = 0;
  #closing: Promise<void> | null = null;

  /** Use `connect`, or `prefix`. */
  constructor(finder: LeaderFinder, options: ConnectOptions, parent?: KvClient, prefix = "") {
    this.#finder = finder;
    this.#options = options;
    this.#runner = parent ? parent.#runner : new OperationRunner(finder, options.timeoutMs);
    this.#level = options.consistency;
    this.#parent = parent;
    this.#prefix = parent ? wholeKey(parent.#prefix, prefix) : "";
  }

  /**
   * Returns a client for the keys that begin with a prefix. It names them without the prefix.
   *
   * ```ts
   * const shop = kv.prefix("shop:");
   * await shop.put("apple", "3"); // stores "shop:apple"
   * for await (const key of shop.scan()) console.log(key); // apple
   * ```
   *
   * It uses the same connections. Its `close` ends its watches, and leaves the connections open.
   * @throws KvError BAD_REQUEST if the prefix is empty
   */
  prefix(prefix: string): KvClient {
    checkKey(prefix);
    return new KvClient(this.#finder, this.#options, this, prefix);
  }

  /**
   * Stores a value: text or bytes.
   *
   * ```ts
   * const { version } = await kv.put("user:1", "Alice");
   * await kv.put("user:1", "Bob", { ifVersion: version }); // only if nobody has changed it since
   * await kv.put("session:1", data, { ttlMs: 30 * 60_000 }); // expires after half an hour
   * ```
   *
   * If it fails, look at `error.outcome`. `failed`: nothing happened. `unknown`: it may have
   * happened.
   * @throws KvError CONDITION_FAILED (`details.version` is the current version; see `attempt`),
   * TOO_LARGE, TIMEOUT, …
   */
  put(key: string, value: string | Uint8Array, options: PutOptions = NO_OPTIONS): Promise<Written> {
    return this.#update("put", key, { value, options }, toWritten);
  }

  /**
   * Stores a value as JSON. `entry.json()` reads it.
   *
   * ```ts
   * await kv.putJson("user:1", { name: "Alice", age: 42 });
   * const user = (await kv.get("user:1"))?.json<User>();
   * ```
   * @throws KvError as `put` does, and BAD_REQUEST if JSON would lose something, such as a
   * function, a Map or NaN. A property that is undefined is left out.
   */
  async putJson<Value>(key: string, value: Value, options?: PutOptions): Promise<Written> {
    return await this.put(key, toJson(key, value), options);
  }

  /**
   * Deletes a key. It is not an error if there is no such key.
   *
   * ```ts
   * const { found } = await kv.delete("user:1");
   * ```
   * @throws KvError as `put` does
   */
  delete(key: string, options: DeleteOptions = NO_OPTIONS): Promise<Found> {
    return this.#update("delete", key, { options }, toFound);
  }

  /**
   * Changes when a key expires. Its value stays as it is.
   *
   * ```ts
   * await kv.expire("session:1", { ttlMs: 60_000 });
   * await kv.expire("session:1", { ttlMs: null }); // never
   * ```
   */
  expire(key: string, options: ExpireOptions): Promise<Found> {
    return this.#update("expire", key, { options }, toFound);
  }

  /**
   * Adds to a counter. A key without a value counts as 0. Many callers can do this at the same
   * time, and every increment counts once.
   *
   * ```ts
   * const { value } = await kv.increment("visits");
   * const { applied } = await kv.increment("hits:203.0.113.7", 1, { ttlMs: 60_000, max: 100 });
   * ```
   *
   * A counter is a 64-bit integer, stored as text. If `by` is a bigint, so is the result.
   * @throws KvError NOT_A_NUMBER if the value is not an integer, would leave 64 bits, or would pass
   * 2^53 and `by` is a number. Nothing is changed then.
   */
  increment(key: string, by?: number, options?: IncrementOptions): Promise<Counter<number>>;
  increment(key: string, by: bigint, options?: IncrementOptions): Promise<Counter<bigint>>;
  async increment(
    key: string,
    by: number | bigint = 1,
    options: IncrementOptions = NO_OPTIONS,
  ): Promise<Counter<number> | Counter<bigint>> {
    const isNumber = typeof by !== "bigint";
    if (isNumber && !Number.isSafeInteger(by))
      throw new KvError("BAD_REQUEST", `by must be a whole number, not ${String(by)}; nothing was sent`);
    const asked = { options, fields: { by: String(by) }, isNumber };
    const counter = await this.#update("increment", key, asked, toBigCounter);
    return isNumber ? toNumberCounter(counter, { key, by, max: options.max }) : counter;
  }

  /** Adds text or bytes to the end of a value. */
  append(key: string, value: string | Uint8Array, options: OperationOptions = NO_OPTIONS): Promise<Appended> {
    return this.#update("append", key, { value, options }, toAppended);
  }

  /**
   * Changes several keys at one moment, or none of them.
   *
   * ```ts
   * await kv.atomic()
   *   .check("email:a@b.c", null) // only if nobody has this address
   *   .put("email:a@b.c", "1")
   *   .putJson("user:1", user)
   *   .commit();
   * ```
   *
   * A transaction has at most 128 keys, and 256 KiB of keys and values.
   */
  atomic(): Atomic {
    return new Atomic({
      wireValue: (value) => wireValue(value, this.#finder.valueBytesMax),
      commit: (request, options) =>
        this.#run(
          { op: "atomic", ...request, operation: request.changes.length === 0 ? undefined : this.#nextId() },
          options,
          toWritten,
        ),
    });
  }

  /**
   * Reads and writes several keys as if nobody else was there.
   *
   * ```ts
   * await kv.transaction(async (tx) => {
   *   const balance = Number((await tx.get("alice"))?.text());
   *   if (balance < 10) throw new Error("too little");
   *   tx.put("alice", String(balance - 10));
   *   tx.increment("bob", 10);
   * });
   * ```
   *
   * All changes are made at the end, at one moment. If somebody has changed a key meanwhile that
   * was read, the function runs again: so it should do nothing else.
   * @throws KvError CONDITION_FAILED if that happens 20 times in a row. What the function throws
   * ends the transaction, and nothing is changed.
   */
  transaction<Result>(
    work: (transaction: Transaction) => Promise<Result> | Result,
    options: CommitOptions = NO_OPTIONS,
  ): Promise<Result> {
    return runTransaction(this, work, options);
  }

  /**
   * Takes a lock. Only one client has it at a time, and it is renewed until you release it.
   *
   * ```ts
   * await using lock = await kv.lock("nightly-report", { ttlMs: 10_000, waitMs: 5_000 });
   * ```
   * @throws KvError LOCKED if somebody else has it for all of `waitMs`; see `attempt`
   */
  async lock(name: string, options: LockOptions = NO_OPTIONS): Promise<Lock> {
    checkOptions("lock", options);
    return await acquire(this, name, options);
  }

  /**
   * Reads a value. Resolves with null if there is none.
   *
   * ```ts
   * const entry = await kv.get("user:1");
   * const name = entry?.text();
   * ```
   *
   * At level `one`, the value comes straight from a storage node and may be stale.
   */
  get(key: string, options: OperationOptions = NO_OPTIONS): Promise<Entry | null> {
    try {
      checkKey(key);
      checkOptions("get", options);
      const { consistency = this.#level } = options;
      const message: GetMessage = { op: "get", key, consistency };
      return this.#run(message, options, toEntry);
    } catch (error) {
      return rejected(error);
    }
  }

  /**
   * Reads many keys, thousands at a time. There is a result for each, as `Promise.allSettled`
   * returns them. This is not a transaction.
   */
  getMany(
    keys: readonly string[],
    options: OperationOptions = NO_OPTIONS,
  ): Promise<PromiseSettledResult<Entry | null>[]> {
    return this.#runner.many.run({ items: keys, start: (key) => this.get(key, options), unitsOf: () => 0 });
  }

  /**
   * Stores many values, as `getMany` reads them.
   * @param entries Pairs, or a Map. A generator is read step by step, so that millions of values
   * need not be in memory together.
   */
  putMany(
    entries: Iterable<readonly [key: string, value: string | Uint8Array]>,
    options: PutOptions = NO_OPTIONS,
  ): Promise<PromiseSettledResult<Written>[]> {
    return this.#runner.many.run({
      items: entries,
      start: ([key, value]) => this.put(key, value, options),
      unitsOf: ([, value]) => sizeOf(value),
    });
  }

  /** Deletes many keys, as `getMany` reads them. */
  deleteMany(keys: readonly string[], options: DeleteOptions = NO_OPTIONS): Promise<PromiseSettledResult<Found>[]> {
    return this.#runner.many.run({ items: keys, start: (key) => this.delete(key, options), unitsOf: () => 0 });
  }

  /**
   * Goes through all keys, or through those with a prefix.
   *
   * ```ts
   * for await (const key of kv.scan({ prefix: "user:" })) console.log(key);
   * for await (const entry of kv.scan({ prefix: "user:", values: true })) console.log(entry.key,
   * entry.text());
   * ```
   *
   * Keys with the same first part are sorted, which is the text before a `~`:
   *
   * ```ts
   * const latest = kv.scan({ prefix: "orders:ann~", reverse: true, limit: 20, values: true });
   * const ofMay = kv.scan({ prefix: "orders:ann~", from: "2026-05", to: "2026-06" });
   * ```
   *
   * With any other prefix they are not sorted. A key that exists during the whole scan appears
   * exactly once. If `values` is a variable, TypeScript expects keys: `scanPage` has a type for
   * both.
   */
  scan(options: ScanOptions & { readonly values: true }): AsyncGenerator<Entry, void, undefined>;
  scan(options?: ScanPageOptions & ScanOptions): AsyncGenerator<string, void, undefined>;
  async *scan(options: ScanPageOptions & ScanOptions = NO_OPTIONS): AsyncGenerator<string | Entry> {
    checkScan("scan", options, this.#prefix);
    const { limit = Infinity, ...asked } = options;
    const { pageKeys = SCAN_LIMIT_DEFAULT } = asked;
    let { cursor }: ScanPageOptions = options;
    let left = limit;
    do {
      const page = await this.scanPage({ ...asked, pageKeys: Math.min(pageKeys, left), cursor });
      yield* page.entries ?? page.keys;
      left -= page.keys.length;
      cursor = page.cursor;
    } while (cursor !== undefined && left > 0);
  }

  /**
   * One page of a scan, for lists that people browse.
   *
   * ```ts
   * const first = await kv.scanPage({ prefix: "user:", pageKeys: 20 });
   * const second = await kv.scanPage({ prefix: "user:", pageKeys: 20, cursor: first.cursor });
   * ```
   *
   * A page can have fewer keys than you asked for, even none. Only a missing cursor means the end.
   */
  async scanPage(options: ScanPageOptions = NO_OPTIONS): Promise<ScanPage> {
    checkScan("scanPage", options, this.#prefix);
    const { prefix = "", pageKeys: limit, cursor, values, reverse, from, to } = options;
    const range = { reverse, from, to };
    const what = { prefix: prefix === "" ? undefined : prefix, ...range };
    const { sorted, page } = await this.#run({ op: "scan", ...what, limit, cursor, values }, options, toPage);
    checkIsSorted(range, { sorted });
    return page;
  }

  /**
   * Tells how keys change: first all that are present, and then every change, as long as the loop
   * runs. It goes on by itself when the leader or the network fails.
   *
   * ```ts
   * for await (const { key, value } of kv.watch({ prefix: "config:" })) console.log(key, value);
   * ```
   *
   * Changes of one key arrive in order, and its latest state is never missed. If a key changes
   * quickly, states in between may be skipped.
   */
  watch(options: WatchOptions = NO_OPTIONS): Watch {
    checkWatch(options);
    this.#checkIsOpen();
    if (this.#prefix !== "") wholeKey(this.#prefix, options.prefix ?? "");
    const watch = new Watch(this.#finder, options, this.#prefix, () => this.#disown(watch));
    for (const owner of this.#owners()) owner.#watches.add(watch);
    return watch;
  }

  /**
   * Keeps a copy of all entries with a prefix in this process, for settings and feature flags.
   * It is a read-only Map that stays current, and reading it needs no `await`.
   *
   * ```ts
   * const flags = await kv.live({ prefix: "flag:", parse: (entry) => entry.json<Flag>() });
   * if (flags.get("flag:dark-mode")?.on) …
   * ```
   *
   * Resolves when all present entries are there. Then it goes on by itself when the leader or the
   * network fails. Keys and values may have 64 MiB.
   * @throws KvError TOO_LARGE, NO_LEADER, …
   */
  live(options?: LiveOptions): Promise<LiveMap>;
  live<Value>(options: LiveOptions<Value> & Required<Pick<LiveOptions<Value>, "parse">>): Promise<LiveMap<Value>>;
  async live<Value>(options: LiveOptions<Value> = NO_OPTIONS): Promise<LiveMap<Value>> {
    checkLive(options);
    this.#checkIsOpen();
    if (this.#prefix !== "") wholeKey(this.#prefix, options.prefix ?? "");
    return await new Promise((resolve, reject) => {
      const map: LiveMap<Value> = new LiveMap(options, {
        finder: this.#finder,
        clientPrefix: this.#prefix,
        begun: (error) => (error ? reject(error) : resolve(map)),
        closed: () => this.#disown(map),
      });
      for (const owner of this.#owners()) owner.#watches.add(map);
    });
  }

  /** @throws KvError if the connections are closed. Operations find that out by themselves. */
  #checkIsOpen(): void {
    for (const owner of this.#owners())
      if (!owner.#parent && owner.#closing)
        throw new KvError("SHUTTING_DOWN", "the client is closed; nothing was sent");
  }

  /** A watch has ended. */
  #disown(watch: { close(): void }): void {
    for (const owner of this.#owners()) owner.#watches.delete(watch);
  }

  /** This client, and those that end its watches when they are closed. */
  *#owners(): Iterable<KvClient> {
    yield this;
    if (this.#parent) yield* this.#parent.#owners();
  }

  /** How many keys there are. This is an estimate, but it costs next to nothing. */
  async count(options: Omit<OperationOptions, "consistency"> = NO_OPTIONS): Promise<{ readonly estimate: number }> {
    checkOptions("count", options);
    return this.#run({ op: "stats" }, options, toCount);
  }

  /**
   * False after an operation has waited in vain for a leader, until there is one again. The client
   * looks for it in the background. A cache can then do without the cluster at once.
   */
  get isReachable(): boolean {
    return this.#finder.isReachable;
  }

  /** Waits for running operations, then closes all connections. New operations fail at once. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    for (const watch of this.#watches) watch.close();
    if (this.#parent) return;
    await this.#runner.close();
    await this.#finder.close();
  }

  /** Sends any operation that changes one key. */
  #update<Result>(
    op: UpdateName,
    key: string,
    asked: AskedUpdate,
    toResult: ToResult<UpdateMessage, Result>,
  ): Promise<Result> {
    try {
      const defaults = { level: this.#level, valueBytesMax: this.#finder.valueBytesMax };
      return this.#run(updateMessage(op, key, asked, defaults, this.#nextId()), asked.options, toResult);
    } catch (error) {
      return rejected(error);
    }
  }

  /** Every operation goes through here, so that its keys get the client's prefix. */
  #run<Message extends ClientMessage, Result>(
    message: Message,
    limits: TimeLimits,
    toResult: ToResult<Message, Result>,
  ): Promise<Result> {
    if (this.#prefix === "") return this.#runner.run(message, limits, toResult);
    return runWithPrefix(this.#runner, this.#prefix, message, limits, toResult);
  }

  #nextId(): string {
    return `${this.#id}:${++this.#counter}`;
  }
}

/** In bytes or UTF-16 units. 0 for a wrong value, which `put` refuses. */
function sizeOf(value: unknown): number {
  if (value instanceof Uint8Array) return value.byteLength;
  return typeof value === "string" ? value.length : 0;
}

/** Bad arguments reject the promise, like all other errors. */
function rejected(error: unknown): Promise<never> {
  return Promise.reject(error instanceof Error ? error : new Error(String(error)));
}
