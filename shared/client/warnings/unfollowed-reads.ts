// Notices a read in the function of a live query that the query does not follow, so that its result
// would go stale. Programs may also do that on purpose, so it only causes a warning.
//
// An AsyncLocalStorage tells the function's calls from concurrent ones. Before Node.js 24, an
// enabled one triples the cost of each `await` in the process. There, only the first runs of each
// query are tracked, and none in production. The storage is disabled whenever no run is tracked.
import { AsyncLocalStorage } from "node:async_hooks";
import { warnOfLiveQuery } from "./warnings.ts";

const CHEAP_FROM_NODE = 24;
const COSTLY_RUNS_MAX = 10;

const USE_INDEX = "read an index with { tx }";
const READ_OUTSIDE = "read it in the loop";

/** For each way to read, its name in the warning, and the remedy. */
const READS = {
  get: ["kv.get", "use tx.get"],
  getMany: ["kv.getMany", "use tx.get for each key"],
  scan: ["kv.scan", "use tx.scan"],
  scanPage: ["kv.scanPage", "use tx.scan"],
  count: ["kv.count", "count the keys of tx.scan, or records with { tx }"],
  check: ["a check of kv.atomic", "use tx.get"],
  transaction: ["a nested kv.transaction", "use the tx of watchQuery"],
  watchQuery: ["a nested kv.watchQuery", "use the outer tx"],
  watch: ["kv.watch", "use tx.get or tx.scan"],
  live: ["a map of kv.live", "use tx.get or tx.scan"],
  stream: ["stream.read", READ_OUTSIDE],
  queue: ["a getter of BullMQ", READ_OUTSIDE],
  collection: ["a collection's get, getMany, find, list, iterate or count", "pass { tx }"],
  "collection.all": ["a collection's all, tenants, or count without an index", USE_INDEX],
  "collection.watch": ["a collection's watch", "use list with { tx }"],
  "collection.check": ["a collection's check", READ_OUTSIDE],
} as const;

export type UnfollowedRead = keyof typeof READS;

/** One run of a function. Timers and sockets may keep it for ever. */
interface TrackedRun {
  hasEnded: boolean;
  /** Only its first read warns, because one public method may call another. */
  hasWarned: boolean;
}

const storage = new AsyncLocalStorage<TrackedRun | undefined>();
let activeRuns = 0;

/**
 * Whether the process can afford an AsyncLocalStorage for a call.
 * @param isAmongFirst It is within a small budget.
 */
export function mayTrack(isAmongFirst: boolean): boolean {
  if (Number.parseInt(process.versions.node) >= CHEAP_FROM_NODE) return true;
  return isAmongFirst && process.env["NODE_ENV"] !== "production";
}

/** Tracks the runs of one live query, which never overlap. */
export class ReadTracker {
  #runs = 0;
  #run: TrackedRun | undefined;

  /** Whether the last run has read without its `tx`, as far as is known. */
  get hasWarned(): boolean {
    return this.#run?.hasWarned === true;
  }

  /** Calls the function, and tracks it until `end`. */
  track<Result>(work: () => Result): Result {
    this.#run = mayTrack(++this.#runs <= COSTLY_RUNS_MAX) ? { hasEnded: false, hasWarned: false } : undefined;
    if (!this.#run) return work();
    activeRuns++;
    return storage.run(this.#run, work);
  }

  end(): void {
    if (!this.#run || this.#run.hasEnded) return;
    this.#run.hasEnded = true;
    if (--activeRuns === 0) storage.disable();
  }
}

function currentRun(): TrackedRun | undefined {
  return activeRuns === 0 ? undefined : storage.getStore();
}

/** For the library's own reads, including all that they start. */
export function outsideLiveQuery<Result>(work: () => Result): Result {
  return currentRun() ? storage.run(undefined, work) : work();
}

/** Call it for each read that the application asks for, except with the `tx` of a live query. */
export function noticeUnfollowed(read: UnfollowedRead): void {
  const run = currentRun();
  if (!run || run.hasEnded || run.hasWarned) return;
  run.hasWarned = true;
  const [call, remedy] = READS[read];
  warnOfLiveQuery(`reads without its tx, in ${call}, so a change of that value causes no new result: ${remedy}`);
}
