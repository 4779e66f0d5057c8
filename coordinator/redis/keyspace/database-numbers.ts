// Maps the argument of SELECT to a database.
//
// Version 0.1.0 has only database 0. It refuses SELECT 1, but many clients ignore the error, so
// their keys are in database 0. The port cannot know which keys these are. `--database-0-for 1`
// makes database 1 an alias of database 0. No key is moved.
import type { Arg } from "../arguments.ts";
import { pageOf, pagesOf } from "./databases.ts";
import type { Store } from "../store.ts";

/** How long the first SELECT of a database may wait for the check. */
const CHECK_MS_MAX = 5_000;

/** Undefined if there is no such database. */
export function databaseFor(arg: Arg = "", database0For: readonly number[]): number | undefined {
  if (database0For.some((number) => String(number) === arg)) return 0;
  return /^(?:\d|1[0-5])$/.test(arg) ? Number(arg) : undefined;
}

interface Options {
  readonly kv: Store;
  readonly database0For: readonly number[];
  readonly log: (text: string) => void;
}

/**
 * Returns a function that logs a warning, once per database, if a client may not find its keys
 * there. SELECT waits for it, because the client's next write would hide that the database was
 * empty. It never rejects.
 */
export function databaseCheck(options: Options): (arg: Arg) => Promise<void> {
  const checked = new Map<string, Promise<void>>();
  return (arg = "") => {
    const check = checked.get(arg) ?? warnOfHiddenKeys(Number(arg), options).catch(() => {});
    checked.set(arg, check);
    return check;
  };
}

async function warnOfHiddenKeys(number: number, { kv, database0For, log }: Options): Promise<void> {
  if (number === 0) return;
  const signal = AbortSignal.timeout(CHECK_MS_MAX);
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
