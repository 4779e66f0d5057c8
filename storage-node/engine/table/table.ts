// The table: the on-disk B+ tree, an LMDB database. No other file uses LMDB. It holds the
// registers, an index of tombstones and expiries, and the control state with the slots' summaries.
// One transaction changes all three, so they are always consistent.
//
// Rules for using lmdb-js 3.5.6 safely:
//
// - `overlappingSync` must be off. Otherwise reads see data that is not durable yet, and still see
//   it after a failed fsync.
// - `eventTurnBatching` must be off. Otherwise a failed commit rejects a promise that we cannot
//   reach.
// - Do not use its cache, its synchronous writes, `clear` or `backup`.
// - Do not change the bytes of keys and values before the commit has ended.
// - Do not await anything while reading a range.
// - It uses the global timers, which an application's test may fake. Call `#beginRead` before every
//   read, and write within `withRealTimers`.

import { constants, statSync } from "node:fs";
import { mkdir, open as openFile, rm, writeFile } from "node:fs/promises";
import { totalmem } from "node:os";
import { join } from "node:path";
import { asBinary, type Database, open, type RootDatabase } from "lmdb";
import { KEY_BYTES_MAX, SLOTS } from "../../../shared/limits.ts";
import type { StoredRecord, Version } from "../../../shared/model/record.ts";
import { isTimeoutFaked, withRealTimers } from "../../../shared/process/library-timers.ts";
import { sleep } from "../../../shared/process/timers.ts";
import { type Body, LazyEntry, readBody, RecordWriter, versionAt } from "../codec.ts";
import type { TableSpace } from "../directory/disk-space.ts";
import type { KeyRange, ListedEntry, TableSize, WalkRange } from "../engine.ts";
import { failIfStuck, type FileLayer, systemCode } from "../wal/files.ts";
import { emptySummary, type MutableSummary } from "../slot-summary.ts";
import {
  AT_ANY_TIME,
  CRC_BYTES,
  decodeMeta,
  decodeSummary,
  encodeMeta,
  encodeSummary,
  indexKey,
  NEVER,
  removableFrom,
  slotKey,
  tableBody,
  type TableMeta,
  type TableRegister,
  tableRegister,
  writeTableKey,
} from "./format.ts";
import { firstMapBytes, reachableBytes, withAddresses } from "./map.ts";
import { ViewCache } from "../views.ts";

const PAGE_KINDS = ["treeBranchPageCount", "treeLeafPageCount", "overflowPages"] as const;

/** The part of lmdb-js's `getStats` that we use. */
interface Stats extends Readonly<Record<(typeof PAGE_KINDS)[number], number>> {
  readonly pageSize: number;
  readonly lastPageNumber: number;
  readonly mapSize: number;
  /** The list of databases, and the list of free pages. */
  readonly root: Stats;
  readonly free: Stats;
}

/** The file begins with two pages that name the last transaction. */
const HEADER_PAGES = 2;
/** An operation copies a path through the registers and one through the index. */
const PAGES_COPIED = 8;
/** A summary, or the headers of a register and its index entry. */
const ENTRY_BYTES = 64;
/** Entries take up to this multiple of their size in pages. */
const FILL_FACTOR = 3;

/** A register to put or to remove. Its bytes must not change until the transaction has ended. */
export interface TableChange {
  readonly key: Buffer;
  /** Undefined for a removal. */
  readonly value: Buffer | undefined;
  /** `removableFrom` of the register that is replaced. */
  readonly oldRemovableFrom: number;
}

/** A key with a tombstone or an expiry, and its entry in the index. */
export interface RemovableKey {
  readonly key: string;
  readonly place: Buffer;
}

/** What one transaction changes. */
export interface TableCommit {
  readonly changes?: readonly TableChange[];
  /** New summaries of the slots that the changes touch. */
  readonly summaries?: readonly (readonly [slot: number, summary: MutableSummary])[];
  readonly meta?: TableMeta;
  /** Table keys of tombstones that the index lacks. */
  readonly tombstones?: readonly Buffer[];
}

/** Longer than any key or bound, so that the buffer never has to grow. */
const KEY_BUFFER_BYTES = 4096;
/**
 * A prefix can be longer than any key, and than LMDB allows. Cut to its slot and one byte more than
 * a key, it still compares the same with every key.
 */
const BOUND_BYTES_MAX = 2 + KEY_BYTES_MAX + 1;

/** Most entries that one range may return. A long read would keep LMDB from reusing old pages. */
export const TABLE_PAGE_MAX = 256;

const META_KEY = Buffer.from("state");
const SUMMARY_PREFIX = 0x73; // "s"

function summaryKey(slot: number): Buffer {
  return Buffer.from([SUMMARY_PREFIX, slot >> 8, slot & 0xff]);
}

const TABLE_FILE = "data.mdb";
const LOCK_FILE = "lock.mdb";
const PROBE_FILE = "space.tmp";
/** In the first page of every LMDB file, in the machine's byte order. */
const LMDB_MAGIC = 0xbe_ef_c0_de;
const MAGIC_WITHIN_BYTES = 64;

/** The two header pages. LMDB's largest page has 64 KB. */
const HEADER_BYTES_MAX = HEADER_PAGES * 64 * 1024;

/**
 * Rewrites the table's header. If the previous process stopped while writing it, the new header may
 * be in the page cache but not on disk. After a power cut, the table would then lack records that
 * were already deleted from the log.
 */
export async function rewriteHeader(files: FileLayer, directory: string): Promise<void> {
  const path = join(directory, TABLE_FILE);
  const head = await firstBytes(path, HEADER_BYTES_MAX);
  if (!head || head.length === 0) return;
  const file = await files.open(path, { create: false });
  try {
    await file.write(head, 0);
  } finally {
    await file.close();
  }
}

/**
 * True if the directory holds an LMDB file, or no file yet. LMDB may crash the process on any other
 * file.
 */
export async function isTable(directory: string): Promise<boolean> {
  const head = await firstBytes(join(directory, TABLE_FILE), MAGIC_WITHIN_BYTES);
  if (!head || head.length === 0) return true;
  for (let at = 0; at + 4 <= head.length; at += 4) {
    if (head.readUInt32LE(at) === LMDB_MAGIC || head.readUInt32BE(at) === LMDB_MAGIC) return true;
  }
  return false;
}

/**
 * Read-ahead warms up a table that fits in memory. For a larger one it pollutes the page cache:
 * with a table of three times the memory, a get takes four times as long. (The option is missing in
 * the types of lmdb-js.)
 */
function readAheadFor(directory: string): { readonly noReadAhead: boolean } {
  const size = statSync(join(directory, TABLE_FILE), { throwIfNoEntry: false })?.size ?? 0;
  const limit = process.constrainedMemory(); // 0: none
  return { noReadAhead: size > Math.min(totalmem(), limit > 0 ? limit : Infinity) / 2 };
}

/**
 * Opens the files of the table as LMDB will do, and creates them. If LMDB cannot open or fill
 * them, it crashes the process.
 * @throws an error that says why
 */
export async function checkFiles(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true });
  await removeSharedLock(join(directory, LOCK_FILE));
  for (const name of [TABLE_FILE, LOCK_FILE]) {
    const file = await openFile(join(directory, name), constants.O_RDWR | constants.O_CREAT, 0o600);
    try {
      if ((await file.stat()).size === 0) await probeSpace(directory);
    } finally {
      await file.close();
    }
  }
}

/**
 * The lock files of closed tables are often equal, so deduplicators such as rdfind replace them with
 * hard links. Tables that share one mix up their transactions. It has nothing that outlives a close.
 */
async function removeSharedLock(path: string): Promise<void> {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats?.isFile() === true && stats.nlink > 1) await rm(path, { force: true });
}

/** Uses a file of its own, because a crash leaves it behind. The next start then probes again. */
async function probeSpace(directory: string): Promise<void> {
  const path = join(directory, PROBE_FILE);
  try {
    await writeFile(path, Buffer.alloc(HEADER_BYTES_MAX), { mode: 0o600 });
  } finally {
    await rm(path, { force: true });
  }
}

/**
 * Deletes a table file that has only zeros, and is no longer than a header. Earlier releases probe
 * for space in that file, and leave it so if they are interrupted. No data is lost with it.
 */
export async function removeBlankTable(directory: string): Promise<void> {
  const path = join(directory, TABLE_FILE);
  const head = await firstBytes(path, HEADER_BYTES_MAX + 1);
  if (head && head.length <= HEADER_BYTES_MAX && head.every((byte) => byte === 0)) await rm(path);
}

async function firstBytes(path: string, count: number): Promise<Buffer | undefined> {
  try {
    const file = await openFile(path, "r");
    try {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(count), 0, count, 0);
      return buffer.subarray(0, bytesRead);
    } finally {
      await file.close();
    }
  } catch (error) {
    if (systemCode(error) === "ENOENT") return undefined;
    throw error;
  }
}

/**
 * Reads keys and values in lmdb-js's shared buffers. Its "binary" encoding allocates a copy of
 * each, which takes most of the time of a range read.
 */
const IN_PLACE = {
  keyEncoder: {
    writeKey(key: Buffer, target: Buffer, start: number): number {
      target.set(key, start);
      return start + key.length;
    },
    readKey: (source: Buffer, start: number, end: number): string => source.toString("utf8", start + 2, end),
  },
  encoder: {
    encode: (value: Buffer): Buffer => value,
    decode: (bytes: Buffer, end: number): Body => ({ bytes, start: CRC_BYTES, end }),
  },
};

export class Table {
  readonly #root: RootDatabase<Buffer, Buffer>;
  readonly #registers: Database<Buffer, Buffer>;
  /** The same database, for `walk`. Its keys are written as bytes, and read without their slot. */
  readonly #inPlace: Database<Body, Buffer | string>;
  readonly #meta: Database<Buffer, Buffer>;
  /** The index of tombstones and expiries. Without it, finding them would scan the whole slot. */
  readonly #removable: Database<Buffer, Buffer>;
  readonly #stuckMs: number;
  readonly #key = new RecordWriter(KEY_BUFFER_BYTES);
  readonly #keyViews = new ViewCache(this.#key.buffer);
  #valueViews = new ViewCache(NOTHING);
  /** The index has no entries of the slots in this range, but some of the slot `until`. */
  #indexGap: { readonly from: number; readonly until: number } | undefined;

  private constructor(root: RootDatabase<Buffer, Buffer>, stuckMs: number) {
    const encodings = { encoding: "binary", keyEncoding: "binary" } as const;
    this.#root = root;
    this.#registers = root.openDB<Buffer, Buffer>({ name: "registers", ...encodings });
    this.#inPlace = root.openDB<Body, Buffer | string>({ name: "registers", ...IN_PLACE });
    this.#meta = root.openDB<Buffer, Buffer>({ name: "meta", ...encodings });
    this.#removable = root.openDB<Buffer, Buffer>({ name: "going", ...encodings });
    this.#stuckMs = stuckMs;
  }

  /**
   * Opens or creates the table in a directory.
   * @param options `mapBytes`: size of the first map.
   * @throws an error with a system code, if the process is at one of its limits
   */
  static open(directory: string, options: { readonly mapBytes: number; readonly stuckMs: number }): Table {
    const mapSize = firstMapBytes(join(directory, TABLE_FILE), options.mapBytes);
    const root = open<Buffer, Buffer>({
      path: directory,
      noSubdir: false,
      encoding: "binary",
      keyEncoding: "binary",
      overlappingSync: false,
      eventTurnBatching: false,
      ...readAheadFor(directory),
      mapSize,
      maxDbs: 4,
      maxReaders: 16,
    });
    return withRealTimers(() => new Table(root, options.stuckMs));
  }

  /** @param rawFrom See `Engine.read`. */
  get(slot: number, key: string, rawFrom?: number): StoredRecord | undefined {
    const body = this.#body(slot, key);
    return body && readBody(body, rawFrom);
  }

  version(slot: number, key: string): Version | undefined {
    const body = this.#body(slot, key);
    return body && versionAt(body.bytes, body.start);
  }

  /** What a register adds to the summary of its slot. Null if there is no such register. */
  contribution(slot: number, key: string): TableRegister | null {
    const body = this.#body(slot, key);
    return body ? tableRegister(key, body) : null;
  }

  /** The same as `page`, for one key. */
  entry(slot: number, key: string): ListedEntry | undefined {
    const body = this.#body(slot, key);
    return body && new LazyEntry(key, { ...body, bytes: Buffer.from(body.bytes) });
  }

  /**
   * A register, valid until the next read from LMDB.
   *
   * lmdb-js returns one shared buffer of 16 MB and sets its `length` property to the size of the
   * value. Since Node 24, methods such as `subarray` ignore that property and use the real length.
   * We therefore use views that have the right length. `get` and `getRange` return plain copies.
   */
  #body(slot: number, key: string): Body | undefined {
    this.#beginRead();
    const bytes = this.#keyBytes(slot, key);
    const shared = this.#registers.getBinaryFast(bytes);
    if (!shared) return undefined;
    if (shared !== this.#valueViews.buffer) this.#valueViews = new ViewCache(shared, CRC_BYTES);
    return tableBody(bytes, shared, this.#valueViews.upTo(shared.length));
  }

  /** The registers of a key range. At most TABLE_PAGE_MAX. */
  page(slot: number, keys: KeyRange, limit: number): ListedEntry[] {
    this.#beginRead();
    const { start, end } = this.#bounds(slot, keys);
    const range =
      keys.reverse === true
        ? { start: end, exclusiveStart: true, end: start, inclusiveEnd: true, reverse: true }
        : { start, end };
    const entries: ListedEntry[] = [];
    for (const { key, value } of this.#registers.getRange({ ...range, limit: Math.min(limit, TABLE_PAGE_MAX) }))
      entries.push(new LazyEntry(key.toString("utf8", 2), tableBody(key, value)));
    return entries;
  }

  /**
   * Visits the registers of a key range until `visit` returns false. A body is valid until the next
   * read from LMDB. Checksums are not verified, so its value must not be served.
   * @returns whether it has reached the end of the range
   */
  walk(slot: number, range: WalkRange, visit: (key: string, body: Body) => boolean): boolean {
    this.#beginRead();
    for (const { key, value } of this.#inPlace.getRange(this.#bounds(slot, range)))
      if (!visit(key as string, value)) return false;
    return true;
  }

  #bounds(slot: number, { from, to }: WalkRange): { readonly start: Buffer; readonly end: Buffer } {
    const start = Buffer.from(this.#keyBytes(slot, from));
    return { start, end: to === undefined ? slotKey(slot + 1) : Buffer.from(this.#keyBytes(slot, to)) };
  }

  /**
   * Table keys of a slot after `after`, in order, each with its `removableFrom`. At most
   * TABLE_PAGE_MAX.
   */
  keys(slot: number, after: Buffer | undefined): (readonly [key: Buffer, removableFrom: number])[] {
    this.#beginRead();
    const keys: (readonly [Buffer, number])[] = [];
    const start = after ? Buffer.concat([after, Buffer.from([0])]) : slotKey(slot);
    const range = { start, end: slotKey(slot + 1), limit: TABLE_PAGE_MAX };
    for (const { key, value } of this.#registers.getRange(range)) keys.push([Buffer.from(key), removableFrom(value)]);
    return keys;
  }

  /** Keys with a tombstone. */
  *tombstones(slot: number): Iterable<string> {
    const range = [indexKey(slotKey(slot), AT_ANY_TIME), indexKey(slotKey(slot), AT_ANY_TIME + 1)] as const;
    for (const { key } of this.#removableKeys(...range)) yield key;
  }

  /**
   * Keys whose values have expired by `time`, the oldest first.
   * @param from The place of the first one. Default: that of the oldest
   */
  expired(slot: number, time: number, from = indexKey(slotKey(slot), AT_ANY_TIME + 1)): Iterable<RemovableKey> {
    return this.#removableKeys(from, indexKey(slotKey(slot), Math.floor(time) + 1));
  }

  *#removableKeys(start: Buffer, end: Buffer): Generator<RemovableKey, void> {
    for (let from = start; ;) {
      this.#beginRead();
      const page = [...this.#removable.getKeys({ start: from, end, limit: TABLE_PAGE_MAX })];
      for (const place of page) yield { key: place.toString("utf8", 8), place };
      const last = page.at(-1);
      if (!last || page.length < TABLE_PAGE_MAX) return;
      from = Buffer.concat([last, Buffer.from([0])]);
    }
  }

  /**
   * Whether a slot has tombstones or expiries. Each new leader asks all slots in order, and most
   * have none. So one lookup answers for all slots up to the next entry.
   */
  hasRemovable(slot: number): boolean {
    if (!this.#indexGap || slot < this.#indexGap.from || slot > this.#indexGap.until) {
      this.#beginRead();
      const [next] = this.#removable.getKeys({ start: slotKey(slot), limit: 1 });
      this.#indexGap = { from: slot, until: next ? next.readUInt16BE(0) : SLOTS };
    }
    return slot === this.#indexGap.until;
  }

  /** When the next value expires after `time`. Infinity: none does. */
  nextExpiry(slot: number, time: number): number {
    const range = { start: indexKey(slotKey(slot), Math.floor(time) + 1), end: slotKey(slot + 1), limit: 1 };
    this.#beginRead();
    const [key] = this.#removable.getKeys(range);
    return key ? key.readUIntBE(2, 6) : Infinity;
  }

  /**
   * The first read of an event loop iteration begins a transaction, and sets a timer that ends it.
   */
  #beginRead(): void {
    if (isTimeoutFaked()) withRealTimers(() => this.#meta.doesExist(META_KEY));
  }

  #keyBytes(slot: number, key: string): Buffer {
    const writer = this.#key;
    writer.length = 0;
    writeTableKey(writer, slot, key);
    return this.#keyViews.upTo(Math.min(writer.length, BOUND_BYTES_MAX));
  }

  /** The state of the last complete checkpoint. Undefined in a new table. */
  meta(): TableMeta | undefined {
    this.#beginRead();
    const bytes = this.#meta.get(META_KEY);
    return bytes && decodeMeta(bytes);
  }

  /** One summary for each slot. */
  summaries(): MutableSummary[] {
    this.#beginRead();
    const summaries = Array.from({ length: SLOTS }, emptySummary);
    for (const { key, value } of this.#meta.getRange({ start: summaryKey(0), end: summaryKey(SLOTS) })) {
      summaries[key.readUInt16BE(1)] = decodeSummary(value);
    }
    return summaries;
  }

  /**
   * Commits one durable transaction.
   * @throws StuckError if it does not end. Otherwise ENOSPC if the map cannot grow, or the error of
   * LMDB; then nothing was changed.
   */
  async commit({ changes = [], summaries = [], meta, tombstones = [] }: TableCommit): Promise<void> {
    const metaBytes = meta && encodeMeta(meta);
    const write = (): void => {
      const owned = new IgnoredRejections();
      // Without `asBinary`, lmdb-js tests `instanceof Uint8Array`, which no Buffer is under jsdom.
      const put = (database: Database<unknown, Buffer>, key: Buffer, value: Buffer): void =>
        owned.take(database.put(key, asBinary(value)));
      for (const { key, value, oldRemovableFrom: before } of changes) {
        const after = value ? removableFrom(value) : NEVER;
        // LMDB merges nearly empty pages after a removal, but not after a value became shorter. So
        // a tombstone removes the old value first.
        if (!value || after === AT_ANY_TIME) owned.take(this.#registers.remove(key));
        if (value) put(this.#registers, key, value);
        if (before === after) continue;
        if (before !== NEVER) owned.take(this.#removable.remove(indexKey(key, before)));
        if (after !== NEVER) put(this.#removable, indexKey(key, after), NOTHING);
      }
      for (const key of tombstones) put(this.#removable, indexKey(key, AT_ANY_TIME), NOTHING);
      for (const [slot, summary] of summaries) put(this.#meta, summaryKey(slot), encodeSummary(summary));
      if (metaBytes) put(this.#meta, META_KEY, metaBytes);
    };
    const operations = changes.length + tombstones.length + summaries.length + 1;
    let bytes = operations * ENTRY_BYTES + (metaBytes?.length ?? 0);
    for (const { key, value } of changes) bytes += 2 * key.length + (value?.length ?? 0);
    for (const key of tombstones) bytes += key.length;
    try {
      await withAddresses(this.#sizeAfter(operations, bytes), () => {
        const committed = withRealTimers(() => this.#registers.batch(write));
        return failIfStuck("a transaction of the table", committed, this.#stuckMs);
      });
    } catch (error) {
      throw await commitCause(error);
    }
  }

  /** An upper estimate: each operation copies pages, and new entries may fill theirs badly. */
  #sizeAfter(operations: number, bytes: number): { readonly mapBytes: number; readonly tableBytes: number } {
    const { size, free, mapSize, pageSize } = this.#sizes();
    const copied = Math.min(size - free, operations * PAGES_COPIED * pageSize);
    return { mapBytes: mapSize, tableBytes: size + Math.max(0, copied + FILL_FACTOR * bytes - free) };
  }

  space(): TableSpace {
    const { size, free, large, mapSize } = this.#sizes();
    return { free, large, growth: reachableBytes(mapSize) - size };
  }

  size(): TableSize {
    const { size, free } = this.#sizes();
    return { tableBytes: size, tableUsedBytes: size - free };
  }

  /** In bytes. Takes about 20 µs. */
  #sizes(): Readonly<Record<"size" | "free" | "large" | "mapSize" | "pageSize", number>> {
    this.#beginRead();
    const registers = this.#registers.getStats() as Stats;
    const others = [this.#meta, this.#removable].map((database) => database.getStats() as Stats);
    const pages = [registers, ...others, registers.root, registers.free].flatMap((stats) =>
      PAGE_KINDS.map((kind) => stats[kind]),
    );
    const used = pages.reduce((sum, count) => sum + count, HEADER_PAGES);
    const { pageSize, overflowPages, lastPageNumber, mapSize } = registers;
    const size = (lastPageNumber + 1) * pageSize;
    return { size, free: size - used * pageSize, large: overflowPages * pageSize, mapSize, pageSize };
  }

  /** Makes the next read see everything that was committed. */
  refresh(): void {
    this.#root.resetReadTxn();
    this.#indexGap = undefined;
  }

  async close(): Promise<void> {
    await this.#root.close();
  }
}

/**
 * lmdb-js returns a promise for each operation. They fail together with the transaction, which the
 * caller awaits, so their own rejections are ignored.
 */
class IgnoredRejections {
  #last: Promise<unknown> | undefined;

  /** Most operations share one promise. */
  take(operation: Promise<unknown>): void {
    if (operation === this.#last) return;
    this.#last = operation;
    operation.then(undefined, () => undefined);
  }
}

/** lmdb-js keeps the reason of a failed commit in a second promise. */
async function commitCause(error: unknown): Promise<unknown> {
  const cause = (error as { commitError?: unknown } | null)?.commitError;
  if (!(cause instanceof Promise)) return error;
  return Promise.race([
    cause.then(
      () => error,
      (reason: unknown) => reason,
    ),
    sleep(100).then(() => error),
  ]);
}

const NOTHING = Buffer.alloc(0);
