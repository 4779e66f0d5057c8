// Drives SQLite with better-sqlite3, as durably as Holdfast: in WAL mode, with a sync for each
// commit. Statements are prepared, and the table is clustered by its key.
//
// Its calls are synchronous, so concurrent callers run one after the other, each with its own
// sync. A batching application commits the puts of one turn of the event loop together.
import { setImmediate as nextTurn } from "node:timers/promises";
import { load } from "../../clients/packages.ts";
import { type Driver, peerCaller } from "../load/caller.ts";
import { inBatches } from "../load/turn-batches.ts";

export type Pair = readonly [key: string, value: string];

/** See `Target`. */
interface SqliteTarget {
  readonly address: string;
  readonly batched?: boolean;
  readonly tuned?: true;
}

/** What we use of better-sqlite3. */
export interface Database {
  exec(sql: string): void;
  prepare(sql: string): {
    run(...values: unknown[]): unknown;
    get(...values: unknown[]): unknown;
    all(...values: unknown[]): unknown[];
    pluck(): { get(...values: unknown[]): unknown; all(...values: unknown[]): string[] };
  };
  transaction<Work>(work: Work): Work;
  close(): void;
}

const SETUP = `PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
  CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID`;
/** At its best, it locks the file for one process and maps it, as `open` does. */
const TUNING = "PRAGMA locking_mode = EXCLUSIVE; PRAGMA mmap_size = 268435456";
export const SELECT = "SELECT value FROM kv WHERE key = ?";
export const UPSERT = "INSERT INTO kv VALUES (?, ?) ON CONFLICT DO UPDATE SET value = excluded.value";
/** Synchronous calls would starve the timer that ends a turn. */
const CALLS_PER_TURN = 256;

function openDatabase(file: string): Database {
  return new (load<new (file: string) => Database>("better-sqlite3"))(file);
}

/** Undefined if the package or its binary is missing. */
export function sqliteVersion(): string | undefined {
  try {
    const database = openDatabase(":memory:");
    const sqlite = String(database.prepare("SELECT sqlite_version()").pluck().get());
    database.close();
    return `SQLite ${sqlite}, better-sqlite3 ${load<{ version: string }>("better-sqlite3/package.json").version}`;
  } catch {
    return undefined;
  }
}

let writes = 0;

/** The workloads repeat one value. SQLite would see that no byte changes, and skip the sync. */
function changed(value: string): string {
  const number = String(++writes);
  return number + value.slice(number.length);
}

/** One connection for each file, so that its page cache stays warm between turns. */
const databases = new Map<string, Database>();

export function databaseOf({ address: file, tuned }: SqliteTarget): Database {
  const known = databases.get(file);
  if (known) return known;
  const database = openDatabase(file);
  databases.set(file, database);
  if (tuned) database.exec(TUNING);
  database.exec(SETUP);
  return database;
}

export function openSqlite(target: SqliteTarget): Driver {
  const database = databaseOf(target);
  const select = database.prepare(SELECT).pluck();
  const upsert = database.prepare(UPSERT);
  const put = ([key, value]: Pair): unknown => upsert.run(key, changed(value));
  const commit = database.transaction((pairs: readonly Pair[]) => pairs.map(put));
  const putTogether = inBatches(async (pairs: readonly Pair[]) => commit(pairs));
  let calls = 0;
  let turn: Promise<unknown> | undefined;
  const answer = (result: unknown): Promise<unknown> => {
    if (++calls % CALLS_PER_TURN === 0) turn = nextTurn().then(() => (turn = undefined));
    return turn ?? Promise.resolve(result);
  };
  const caller = peerCaller({
    get: (key) => answer(select.get(key)),
    put: (key, value) => (target.batched === true ? putTogether([key, value]) : answer(put([key, value]))),
  });
  return { caller: () => caller, close: async () => {} };
}
