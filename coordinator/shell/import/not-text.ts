// Recognizes the files that users often give to an import although they are not text, and says what
// to do with each.

import { UsageError } from "../failure.ts";

/** Enough to recognize each of these files. */
export const MAGIC_BYTES_MAX = 128;

export const SERVE_REDIS_FILE =
  "start a redis-server on a copy, as docs/redis.md shows, and import its URL: ./runtime import redis://127.0.0.1:6390";

const GZIP = "\x1f\x8b";
const SQLITE = "SQLite format 3\0";
const ZIP = "PK\x03\x04";
const REDIS_SNAPSHOT = /^(?:REDIS0|VALKEY)\d{3}/;
/** An append-only file, or the manifest of several. */
const REDIS_LOG = /^(?:\*\d+|#TS:\d+)\r\n|^file \S+ seq \d+ type /;

/**
 * @param piped The command that reads such a file from standard input.
 * @throws UsageError without the name of the file
 */
export function refuseKnownFormats(start: Uint8Array, piped: string): void {
  const magic = String.fromCharCode(...start.subarray(0, MAGIC_BYTES_MAX));
  if (magic.startsWith(GZIP)) refuse("compressed with gzip", `unpack it on the way: zcat file.gz | ${piped}`);
  if (magic.startsWith(SQLITE))
    refuse("a database of SQLite", "export a table: sqlite3 -json app.db 'select * from users'");
  if (magic.startsWith(ZIP))
    refuse("a spreadsheet or a ZIP archive", "save it as CSV (UTF-8) in the spreadsheet, or unpack it");
  if (REDIS_SNAPSHOT.test(magic)) refuse("a snapshot (RDB) of Redis", SERVE_REDIS_FILE);
  if (REDIS_LOG.test(magic)) refuse("an append-only file of Redis", SERVE_REDIS_FILE);
}

function refuse(what: string, hint: string): never {
  throw new UsageError(`: the file is ${what}`, { hint });
}
