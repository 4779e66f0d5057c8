// Notices a write inside a transaction's function that lacks its `tx`. Such a write commits by
// itself, in every run. Programs also do that on purpose, so it only causes a warning. A read
// without `tx` is often intended, and warns only if the transaction then writes what it has read.
// unfollowed-reads.ts does the same for live queries.
//
// An AsyncLocalStorage tells the function's calls from concurrent ones. Before Node.js 24, an
// enabled one triples the cost of each `await` in the process. There, only the first transactions
// are tracked, none in production, and the storage is disabled whenever none of them runs.
import { AsyncLocalStorage } from "node:async_hooks";
import { mayTrack, outsideLiveQuery } from "./unfollowed-reads.ts";
import { warnOfCollection, warnWithCode } from "./warnings.ts";

const COSTLY_TRANSACTIONS_MAX = 100;
/** The keys and collections that one run remembers. */
const READS_MAX = 10_000;

/** One run of a function. Timers and sockets may keep it for ever, so its end empties it. */
interface Run {
  active: ActiveRun | undefined;
}

interface ActiveRun {
  readonly tracker: WriteTracker;
  readonly outer: Run | undefined;
  /** What it has read without `tx`: whole keys, and the whole prefixes of collections. */
  reads?: Set<string>;
}

const storage = new AsyncLocalStorage<Run | undefined>();
/** By their `tx`. A function that never ends must not stay in memory. */
const runs = new WeakMap<object, Run>();
let activeRuns = 0;
let transactions = 0;

/** Tracks the runs of one transaction. */
export class WriteTracker {
  /** Shared by a client and its prefixes. */
  readonly connection: object;
  /** Of the client that runs the transaction. */
  readonly prefix: string;
  readonly #isEnabled = mayTrack(++transactions <= COSTLY_TRANSACTIONS_MAX);

  constructor(connection: object, prefix = "") {
    this.prefix = prefix;
    this.connection = connection;
  }

  /** Calls the function, and tracks it until `endTracking`. */
  track<Tx extends object, Result>(tx: Tx, work: (tx: Tx) => Result): Result {
    if (!this.#isEnabled) return work(tx);
    const run = { active: { tracker: this, outer: currentRun() } };
    runs.set(tx, run);
    activeRuns++;
    return storage.run(run, work, tx);
  }
}

export function endTracking(tx: object): void {
  const run = runs.get(tx);
  if (!run?.active) return;
  run.active = undefined;
  if (--activeRuns === 0) storage.disable();
}

/** For the library's own work, including all that it starts. */
export function untracked<Result>(work: () => Result): Result {
  return currentRun() ? storage.run(undefined, outsideLiveQuery<Result>, work) : outsideLiveQuery(work);
}

function currentRun(): Run | undefined {
  return activeRuns === 0 ? undefined : storage.getStore();
}

/** For each kind of write, its name in the warning, and the remedy. */
const WRITES = {
  put: ["kv.put", "use tx.put"],
  putJson: ["kv.putJson", "use tx.putJson"],
  putMany: ["kv.putMany", "use tx.put"],
  append: ["kv.append", "use tx.get and tx.put"],
  expire: ["kv.expire", "use tx.get and tx.put"],
  increment: ["kv.increment", "use tx.increment"],
  delete: ["kv.delete", "use tx.delete"],
  deleteMany: ["kv.deleteMany", "use tx.delete"],
  deletePrefix: ["kv.deletePrefix", "use tx.delete"],
  commit: ["kv.atomic or a nested kv.transaction", "make its changes with the outer tx"],
  add: ["stream.add", "use tx.add(stream, value)"],
  deleteStream: ["stream.delete", "call it before the transaction"],
  "collection.insert": ["insert", "pass { tx }"],
  "collection.insertMany": ["insertMany", "insert each record with { tx }"],
  "collection.upsert": ["upsert", "pass { tx }"],
  "collection.put": ["put", "pass { tx }"],
  "collection.update": ["update", "pass { tx }"],
  "collection.delete": ["delete", "pass { tx }"],
  "collection.clear": ["clear", "delete each record with { tx }"],
} as const;

/** Call it before each write that the application asks for without a `tx`. */
export function noticeWrite(connection: object, write: keyof typeof WRITES, collection?: string): void {
  for (let run = currentRun()?.active; run; run = run.outer?.active) {
    if (run.tracker.connection !== connection) continue;
    const [call, remedy] = WRITES[write];
    const effect = "It commits by itself, and again after each conflict";
    const advice = `${remedy}, or move it after the transaction`;
    const text = `${call} was called in a transaction's function, but without its tx. ${effect}: ${advice}`;
    if (collection === undefined) warnWithCode("HOLDFAST_WRITE_WITHOUT_TX", text);
    else warnOfCollection(collection, "HOLDFAST_WRITE_WITHOUT_TX", text);
  }
}

/**
 * Call it for each read that the application asks for without a `tx`.
 * @param subject A key, or the root of a collection, after the client's prefix.
 */
export function noticeRead(connection: object, prefix: string, subject: string): void {
  for (let run = currentRun()?.active; run; run = run.outer?.active) {
    if (run.tracker.connection !== connection) continue;
    run.reads ??= new Set();
    if (run.reads.size < READS_MAX) run.reads.add(prefix + subject);
  }
}

/** Call it for each write with a `tx`. @param subject As in `noticeRead`. */
export function noticeChange(tx: object, subject: string, collection?: string): void {
  const run = runs.get(tx)?.active;
  if (!run?.reads?.has(run.tracker.prefix + subject)) return;
  const code = "HOLDFAST_READ_WITHOUT_TX";
  const effect = "That read misses the transaction's own writes, and the commit does not validate it";
  if (collection === undefined)
    warnWithCode(code, `a transaction writes a key that it has read with kv.get. ${effect}: use tx.get`);
  else
    warnOfCollection(
      collection,
      code,
      `a transaction writes after a read without its tx. ${effect}: read by id or by an index, and pass { tx }`,
    );
}
