// Which database a client gets with SELECT.
//
// Version 0.1.0 has only database 0. It refuses SELECT 1, and many clients ignore that: their keys
// are in database 0. The port cannot know which keys these are. With `--database-0-for 1`, clients
// that select database 1 get database 0, as before. Nothing is moved.
import type { Word } from "../arguments.ts";
import { pageOf, pagesOf } from "./databases.ts";
import type { Store } from "../store.ts";

/** How long the first SELECT of a number may wait for a look at the keys. */
const LOOK_MS_MAX = 5_000;

/** The database for the argument of SELECT. Undefined if there is none. */
export function databaseFor(word: Word = "", database0For: readonly number[]): number | undefined {
  if (database0For.some((number) => String(number) === word)) return 0;
  return /^(?:\d|1[0-5])$/.test(word) ? Number(word) : undefined;
}

interface Options {
  readonly kv: Store;
  readonly database0For: readonly number[];
  readonly log: (text: string) => void;
}

/**
 * Returns a function that looks once for each number whether a client may miss keys, and says so in
 * the log. SELECT waits for it, because the client may write into an empty database right after it.
 * It never fails.
 */
export function databaseCheck(options: Options): (word: Word) => Promise<void> {
  const checked = new Map<string, Promise<void>>();
  return (word = "") => {
    const check = checked.get(word) ?? look(Number(word), options).catch(() => {});
    checked.set(word, check);
    return check;
  };
}

async function look(number: number, { kv, database0For, log }: Options): Promise<void> {
  if (number === 0) return;
  const signal = AbortSignal.timeout(LOOK_MS_MAX);
  const isEmpty = !(await hasKeys(kv, number, signal));
  if (database0For.includes(number)) {
    if (!isEmpty) log(`database ${number} has keys, which clients do not see while --database-0-for names it`);
  } else if (isEmpty && (await hasKeys(kv, 0, signal)))
    log(
      `a client has selected database ${number}, which is empty. Version 0.1.0 stored the keys of such clients in ` +
        `database 0. If they are missing, start the port with --database-0-for ${number}`,
    );
}

async function hasKeys(kv: Store, database: number, signal: AbortSignal): Promise<boolean> {
  for await (const { keys } of pagesOf((cursor) => pageOf(kv, database, { pageKeys: 100, cursor, signal })))
    if (keys.length > 0) return true;
  return false;
}
