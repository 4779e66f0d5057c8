// Commands that scan the keyspace: SCAN, KEYS, DBSIZE, FLUSHDB and FLUSHALL.
import type { ScanPage } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { literalPrefix } from "../../../shared/glob.ts";
import { ATOMIC_KEYS_MAX, SCAN_LIMIT_MAX } from "../../../shared/limits.ts";
import type { Reservation } from "../../../shared/net/memory-budget.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { parseChoice, type Args } from "../arguments.ts";
import { scanOptions } from "./collections.ts";
import { CLIENT_DATA_COMMANDS } from "./dispatch.ts";
import { countByTotals, countKeys, databaseOf, pageOf, pagesOf, prefixOf, slotIn } from "../keyspace/databases.ts";
import { compileGlob } from "../glob.ts";
import { failedRead, firstFatal, inBatches, OK } from "../replies.ts";
import { argsBytes, binaryOf, RedisError, type Reply, textOf } from "../resp.ts";
import type { Command, PortContext, RedisSession } from "../session.ts";
import type { Store } from "../store.ts";
import type { RedisTransaction } from "../keyspace/optimistic.ts";

export const SCAN_COMMANDS: Readonly<Record<string, Command>> = {
  scan: { arity: -2, excludes: () => "all", run: listing(scan) },
  dbsize: { arity: 1, excludes: () => "all", run: (args, session) => dbsize(args, session).catch(failedRead) },
  keys: { arity: 2, excludes: () => "all", run: listing(keys) },
  flushdb: { arity: -1, writes: true, excludes: () => "all", run: flushdb },
  flushall: { arity: -1, writes: true, excludes: () => "all", run: flushall },
};

/** The cap on SCAN's COUNT. */
const PAGE_KEYS_MAX = 10_000;
/** What KEYS reads at most. */
const KEYS_MAX = 50_000;
/** A reply of SCAN ends after this time, even if it has fewer keys than COUNT says. */
const PAGE_MS = 500;
/** The first bytes of a character of UTF-8, at the end of a binary string. */
const CUT_CHARACTER = /(?:[\xC2-\xDF]|[\xE0-\xEF][\x80-\xBF]?|[\xF0-\xF4][\x80-\xBF]{0,2})$/;

/** A command that collects keys, which count against the port's memory until it ends. */
function listing(
  list: (args: Args, session: RedisSession, reservation: Reservation) => Promise<Reply>,
): Command["run"] {
  return (args, session) =>
    session.port.reserve().during((reservation) => list(args, session, reservation).catch(failedRead));
}

/** @throws KvError OVERLOADED */
function matching({ keys }: ScanPage, matches: (key: string) => boolean, reservation: Reservation): string[] {
  const found = keys.map(binaryOf).filter(matches);
  reservation.add(argsBytes(found));
  return found;
}

/** `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]` */
async function scan(args: Args, session: RedisSession, reservation: Reservation): Promise<Reply> {
  const { port, database } = session;
  const { cursor, pattern, matches, count, type } = scanOptions(args, { type: 1 });
  const prefix = prefixIn(pattern);
  if (prefix === undefined) return ["0", []];
  const { text, isExact } = port.cursors.textOf(cursor, prefixOf(database) + prefix);
  const until = monotonicMs() + PAGE_MS;
  const found: string[] = [];
  let missing = Math.min(count, PAGE_KEYS_MAX);
  let next = text;
  const read = (at?: string): Promise<ScanPage> =>
    pageOf(port.kv, database, { prefix, pageKeys: Math.min(Math.max(missing, 1), SCAN_LIMIT_MAX), cursor: at });
  for await (const page of pagesOf(read, text)) {
    found.push(...matching(page, matches, reservation));
    missing -= page.keys.length;
    next = page.cursor;
    // An inexact cursor restarts its slot, so the scan only makes progress by finishing the slot.
    const isStuck = !isExact && next !== undefined && slotIn(next) === slotIn(text ?? "0");
    if (!isStuck && (missing <= 0 || monotonicMs() >= until)) break;
  }
  return [port.cursors.numberOf(next), type === undefined ? found : await ofType(type, found, session)];
}

/** The TYPE filter. It has to read the values. */
async function ofType(type: string, keys: readonly string[], session: RedisSession): Promise<Reply> {
  const types = await inBatches(keys, (key) => CLIENT_DATA_COMMANDS["type"]?.run([key], session) ?? null);
  return (
    firstFatal(types) ?? keys.filter((_key, index) => (types[index] as { readonly status: string }).status === type)
  );
}

/** The literal prefix of a pattern. Undefined if it is not UTF-8, so that no key can match. */
function prefixIn(pattern: string): string | undefined {
  const literal = literalPrefix(pattern);
  // Patterns match bytes, so the rest of the pattern may complete a character.
  return textOf(literal === pattern ? literal : literal.replace(CUT_CHARACTER, ""));
}

/** Refuses to read more keys than `KEYS_MAX`, because it would keep the cluster busy for long. */
async function keys([pattern = ""]: Args, { port, database }: RedisSession, reservation: Reservation): Promise<Reply> {
  const matches = compileGlob(pattern);
  const prefix = prefixIn(pattern);
  if (prefix === undefined) return [];
  const found: string[] = [];
  let count = 0;
  const options = { prefix, pageKeys: SCAN_LIMIT_MAX };
  for await (const page of pagesOf((cursor) => pageOf(port.kv, database, { ...options, cursor }))) {
    found.push(...matching(page, matches, reservation));
    count += page.keys.length;
    if (count > KEYS_MAX) throw new RedisError(`NOPERM KEYS reads at most ${KEYS_MAX} keys here: use SCAN`);
  }
  return found;
}

async function dbsize(_args: Args, { port, database }: RedisSession): Promise<Reply> {
  const total = database === 0 ? await countByTotals(port.kv) : undefined;
  return total ?? (await countKeys(port.kv, { prefix: prefixOf(database) })).get(database) ?? 0;
}

async function flushdb(args: Args, session: RedisSession, tx?: RedisTransaction): Promise<Reply> {
  const { port, database } = session;
  const reason = "FLUSHDB works in databases 1 to 15. In database 0 it deletes the data of all applications";
  checkFlush(args, port, database === 0 ? reason : undefined);
  return await flush(port.kv, tx, database);
}

async function flushall(args: Args, { port }: RedisSession, tx?: RedisTransaction): Promise<Reply> {
  checkFlush(args, port, "FLUSHALL deletes the data of all applications");
  return await flush(port.kv, tx);
}

/**
 * `[ASYNC | SYNC]`
 * @param danger Why an operator needs `--dev-commands`. An application only deletes its own keys.
 * @throws RedisError
 */
function checkFlush(args: Args, { allowsDev, app }: PortContext, danger?: string): void {
  if (args.length > 0) parseChoice(args.join(" "), "async", "sync");
  // phpredis hides errors that begin with ERR.
  if (danger !== undefined && !allowsDev && app === undefined)
    throw new RedisError(`NOPERM ${danger}: start the port with --dev-commands to allow it`);
}

/** Deletes the keys of a database, or of all. */
async function flush(kv: Store, tx?: RedisTransaction, database?: number): Promise<Reply> {
  const options = { prefix: prefixOf(database ?? 0), pageKeys: SCAN_LIMIT_MAX };
  const pages = pagesOf((cursor) => kv.scanPage({ ...options, cursor }));
  const first = await pages.next().catch(failedRead);
  const isFlushed = (key: string): boolean => (database ?? Math.max(databaseOf(key), 0)) === databaseOf(key);
  const deleteInTransaction = (keys: readonly string[]): void =>
    tx?.workingSet.add({ changes: new Map(keys.map((key) => [key, null])), read: [] });
  // The cluster does not list the keys that the transaction itself has created.
  deleteInTransaction([...(tx?.workingSet.changes().keys() ?? [])].filter(isFlushed));
  const remove = async (): Promise<void> => {
    for (let { value: page } = first; page; { value: page } = await pages.next()) {
      const keys = page.keys.filter(isFlushed);
      deleteInTransaction(keys);
      if (tx && tx.workingSet.changedKeys.size > ATOMIC_KEYS_MAX) return; // the commit refuses it
      if (tx === undefined) await kv.deleteMany(keys, { found: false });
    }
  };
  await remove().catch((error: unknown) => {
    if (!(error instanceof KvError)) throw error;
    const { message } = error.cause instanceof KvError ? error.cause : error; // that of one key
    throw new RedisError(`UNKNOWN a part of it may have happened: ${binaryOf(message)}`);
  });
  return OK;
}
