// The table as the engine uses it: LMDB in the slots that the scrub trusts, and our own reader
// (damaged-reads.ts) elsewhere. A read that LMDB cannot answer makes its slot a suspect for the
// scrub, and is repeated with that reader.
//
// Damage never stops the engine. A read throws KvError DAMAGED, and a commit waits.

import { join } from "node:path";
import { isDamaged } from "../../../shared/errors.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { nextKey, type StoredRecord, type Version } from "../../../shared/model/record.ts";
import { writeForOwner } from "../../../shared/process/ownership.ts";
import { readFileSync } from "../../../shared/process/stat-calls.ts";
import { type Body, LazyEntry, readBody, versionAt } from "../codec.ts";
import type { EngineLimits, KeyRange, ListedEntry, WalkRange } from "../engine.ts";
import { emptySummary, type MutableSummary } from "../slot-summary.ts";
import { isIoError, systemCode } from "../wal/files.ts";
import type { Damage } from "./damage.ts";
import { DamagedReads, type FoundRecord } from "./damaged-reads.ts";
import { STATE_FILE, TABLE_FILE } from "./files.ts";
import {
  AT_ANY_TIME,
  checksumOf,
  decodeMeta,
  decodeSummary,
  encodeMeta,
  isIntact,
  META_KEY,
  NEVER,
  summaryKey,
  type TableMeta,
  type TableRegister,
  tableRegister,
  uncheckedRegister,
} from "./format.ts";
import { reachedRuns } from "./free-list.ts";
import { reachableBytes } from "./map.ts";
import { isHole, TableFile } from "./pages.ts";
import { RemovableIndex, type RemovableKey } from "./removable-index.ts";
import { Scrub } from "./scrub.ts";
import { Snapshot } from "./snapshot.ts";
import { Table, TABLE_PAGE_MAX, type TableCommit, type TableSizes } from "./table.ts";

/** What the table has beside its registers. */
export interface StoredState {
  /** Undefined in a new table, and if the record and its copy are both damaged. */
  readonly meta: TableMeta | undefined;
  /** An earlier release writes none. */
  readonly hasChecksum: boolean;
  /** One for each slot. */
  readonly summaries: MutableSummary[];
  /** Whether some summaries may be missing. */
  readonly hasHole: boolean;
}

/** LMDB's own codes for a page that is missing or of the wrong kind, and for what follows. */
const CORRUPTION_CODES: readonly unknown[] = [-30_797, -30_796, -30_779];
const MDB_BAD_TXN = -30_782;

/** It can follow from damage, but lmdb-js has also raised it on intact files. */
export function isRefusedTransaction(error: unknown): error is Error {
  return (error as { code?: unknown } | null)?.code === MDB_BAD_TXN;
}

function decodeCopy(bytes: Buffer): TableMeta | undefined {
  return checksumOf(bytes) === undefined ? undefined : decodeMeta(bytes);
}

export class GuardedTable {
  readonly directory: string;
  readonly scrub: Scrub;
  /** Whether the log deletes a whole slot. */
  isWiped: (slot: number) => boolean = () => false;
  /** Whether the log has a newer write of a damaged key. */
  isHidden: (damage: Damage) => boolean = () => false;
  /** Whether the index has all tombstones. */
  indexed = true;
  /** Whether LMDB is writing a transaction to the disk. */
  isCommitting = false;
  /** The last segment and batch of the log that it has. A checkpoint replaces the object. */
  logged: Pick<TableMeta, "applied" | "batch"> = { applied: 0, batch: 0 };
  readonly #file: TableFile;
  readonly #reads: DamagedReads;
  readonly #index = new RemovableIndex((start, end, limit) =>
    (this.#lmdb && !this.isFrozen ? this.#lmdb : this.#reads).indexPage(start, end, limit),
  );
  /** Of a distrusted table: the slots that LMDB may list. */
  readonly #listable = new Set<number>();
  /** Undefined before `connect`. It stays so if the table is frozen by then. */
  #lmdb: Table | undefined;
  #snapshot: Snapshot | undefined;
  #runs: readonly number[] | undefined;
  #keepsFileOpen = false;
  /** False while the copy of the state record is being written, and if that has failed. */
  #hasStateCopy = true;

  constructor(directory: string, log: (message: string) => void) {
    this.directory = directory;
    this.#file = new TableFile(join(directory, TABLE_FILE));
    const table = {
      snapshot: (): Snapshot => this.snapshot,
      isCommitting: (): boolean => this.isCommitting,
      isWiped: (slot: number): boolean => this.isWiped(slot),
      isIndexed: (): boolean => this.indexed,
    };
    this.scrub = new Scrub({
      directory,
      table,
      log,
      isHidden: (damage) => this.isHidden(damage),
      release: () => this.release(),
    });
    this.#reads = new DamagedReads(table.snapshot, this.scrub);
  }

  /** Lets LMDB open the file, or create it. @throws what `Table.open` throws */
  connect(limits: EngineLimits): void {
    this.#lmdb ??= Table.open(this.directory, limits);
    this.release();
  }

  get isConnected(): boolean {
    return this.#lmdb !== undefined;
  }

  /** Valid until the next transaction begins. */
  get snapshot(): Snapshot {
    return (this.#snapshot ??= new Snapshot(this.#file));
  }

  /** Drops the snapshot, and closes its file. A process may have hundreds of tables. */
  release(): void {
    this.#snapshot = undefined;
    if (!this.#keepsFileOpen) this.#file.close();
  }

  /** Lets the table work until `close`, even if its directory is deleted. */
  keepFileOpen(): void {
    this.#keepsFileOpen = true;
    this.#file.open();
  }

  get isFrozen(): boolean {
    return this.scrub.isFrozen;
  }

  // Registers.

  /** @param rawFrom See `Engine.read`. */
  get(slot: number, key: string, rawFrom?: number): StoredRecord | undefined {
    const body = this.#body(slot, key);
    return body && readBody(body, rawFrom);
  }

  version(slot: number, key: string): Version | undefined {
    const body = this.#body(slot, key);
    return body && versionAt(body.bytes, body.start);
  }

  /** The same as `page`, for one key. Undefined if it is damaged, too. */
  entry(slot: number, key: string): ListedEntry | undefined {
    return this.#unlessDamaged(() => {
      const body = this.#body(slot, key);
      return body && new LazyEntry(key, { ...body, bytes: Buffer.from(body.bytes) });
    });
  }

  /**
   * What a register adds to the summary of its slot. Null if there is no such register. If only its
   * value is damaged, that is still known. Otherwise no checkpoint will use the result.
   */
  contribution(slot: number, key: string): TableRegister | null {
    try {
      const body = this.#body(slot, key);
      return body ? tableRegister(key, body) : null;
    } catch (error) {
      if (!isDamaged(error)) throw error;
      const value = this.#orFreeze(() => this.#reads.find(slot, key))?.value;
      return (value && uncheckedRegister(key, value)) ?? null;
    }
  }

  /** Every read calls this, so it avoids the closure of `#withLmdb`. */
  #body(slot: number, key: string): Body | undefined {
    const lmdb = this.#lmdbFor(slot);
    try {
      if (lmdb) return lmdb.body(slot, key);
    } catch {
      this.scrub.suspect(slot);
    }
    return this.#reads.find(slot, key)?.body;
  }

  /** See `Table.page`. A damaged entry throws when it is read. */
  page(slot: number, keys: KeyRange, limit: number): ListedEntry[] {
    return (
      this.#withLmdb(slot, (lmdb) => lmdb.page(slot, keys, limit)) ??
      this.#list(slot, keys, limit).map(({ key, body }) => new LazyEntry(key, body))
    );
  }

  /** See `Table.walk`. */
  walk(slot: number, range: WalkRange, visit: (key: string, body: Body) => boolean): boolean {
    let last: string | undefined;
    const isDone = this.#withLmdb(slot, (lmdb) => lmdb.walk(slot, range, (key, body) => visit((last = key), body)));
    if (isDone !== undefined) return isDone;
    const from = last === undefined ? range.from : nextKey(last);
    for (const { key, body } of this.#reads.list(slot, { ...range, from })) if (!visit(key, body)) return false;
    return true;
  }

  /** See `Table.keys`. */
  keys(slot: number, after: Buffer | undefined): (readonly [key: Buffer, removableFrom: number])[] {
    const from = after ? nextKey(after.toString("utf8", 2)) : "";
    return (
      this.#withLmdb(slot, (lmdb) => lmdb.keys(slot, after)) ??
      (this.#orFreeze(() => this.#list(slot, { from }, TABLE_PAGE_MAX)) ?? []).map(({ key, tableKey, value }) => [
        tableKey,
        (value && uncheckedRegister(key, value))?.removableFrom ?? NEVER,
      ])
    );
  }

  #list(slot: number, range: KeyRange, limit: number): FoundRecord[] {
    const found: FoundRecord[] = [];
    for (const record of this.#reads.list(slot, range))
      if (found.push(record) >= Math.min(limit, TABLE_PAGE_MAX)) break;
    return found;
  }

  // The index. If damage has frozen the table, it lists no expired keys, and finds its tombstones
  // without the index.

  /** Keys with a tombstone. It may pause between two of them. */
  *tombstones(slot: number): Iterable<string> {
    for (let after: Buffer | undefined; ;) {
      const page = this.#withIndex((index) => index.tombstones(slot, after));
      const keys = page ?? this.keys(slot, after);
      for (const [key, removableFrom] of keys) if (removableFrom === AT_ANY_TIME) yield key.toString("utf8", 2);
      if (keys.length < TABLE_PAGE_MAX) return;
      after = keys.at(-1)?.[0];
    }
  }

  /** See `RemovableIndex.expired`. */
  *expired(slot: number, time: number, first?: Buffer): Iterable<RemovableKey> {
    for (let from = first; ;) {
      const page = this.#withIndex((index) => index.expired(slot, time, from)) ?? [];
      yield* page.slice(0, TABLE_PAGE_MAX - 1);
      from = page[TABLE_PAGE_MAX - 1]?.place;
      if (!from) return;
    }
  }

  hasRemovable(slot: number): boolean {
    return this.#withIndex((index) => index.hasRemovable(slot)) ?? true;
  }

  /** A frozen table has to be asked again. */
  nextExpiry(slot: number, time: number): number {
    return this.#withIndex((index) => index.nextExpiry(slot, time)) ?? 0;
  }

  #lmdbFor(slot: number): Table | undefined {
    return this.scrub.trusts(slot) ? this.#lmdb : undefined;
  }

  /** LMDB's cursor steps onto the registers beside a slot, whose pages may not be checked yet. */
  #mayList(slot: number): boolean {
    if (!this.isFrozen || this.#listable.has(slot)) return true;
    if (this.#reads.hasSoundNeighbours(slot)) this.#listable.add(slot);
    return this.#listable.has(slot);
  }

  /** For a range of keys. Undefined if LMDB must not be asked, or has failed. */
  #withLmdb<Found>(slot: number, read: (lmdb: Table) => Found): Found | undefined {
    const lmdb = this.#lmdbFor(slot);
    if (!lmdb || !this.#mayList(slot)) return undefined;
    try {
      return read(lmdb);
    } catch {
      this.scrub.suspect(slot);
      return undefined;
    }
  }

  #withIndex<Found>(read: (index: RemovableIndex) => Found): Found | undefined {
    try {
      return this.scrub.hasMetDamage || !this.#lmdb ? undefined : read(this.#index);
    } catch (error) {
      if (this.isFrozen && systemCode(error) !== undefined) return undefined; // too many open files
      this.#freeze(`the expiry index cannot be read (${(error as Error).message})`);
      return undefined;
    }
  }

  #unlessDamaged<Found>(read: () => Found): Found | undefined {
    try {
      return read();
    } catch (error) {
      if (isDamaged(error)) return undefined;
      throw error;
    }
  }

  /** For a checkpoint, which must not write what it has derived from a failed read. */
  #orFreeze<Found>(read: () => Found): Found | undefined {
    try {
      return read();
    } catch (error) {
      if (!isDamaged(error)) throw error;
      if (!this.scrub.findings.isFrozen) this.#freeze("a checkpoint has met a damaged page");
      return undefined;
    }
  }

  #freeze(text: string): void {
    this.scrub.add({ kind: "structure", text });
  }

  // The state record, and transactions.

  /** Reads it without LMDB, so that damage cannot end the start. */
  readState(): StoredState {
    const summaries = Array.from({ length: SLOTS }, emptySummary);
    let record: Buffer | undefined;
    let hasHole = false;
    for (const found of this.snapshot.walk("meta")) {
      if (isHole(found)) hasHole = true;
      else if (found.isStray) continue;
      else if (found.key.equals(META_KEY)) record = found.value();
      else {
        const slot = found.key.length === 3 ? found.key.readUInt16BE(1) : SLOTS;
        const summary = slot < SLOTS && found.key[0] === summaryKey(0)[0] ? decodeSummary(found.value()) : undefined;
        if (summary) summaries[slot] = summary;
        else hasHole = true;
      }
    }
    const meta = record && decodeMeta(record);
    return { meta, hasChecksum: record !== undefined && checksumOf(record) !== undefined, summaries, hasHole };
  }

  /** The copy of the state record. Undefined if it is missing or damaged. */
  readStateCopy(): TableMeta | undefined {
    const bytes = this.#stateCopy();
    return bytes && decodeCopy(bytes);
  }

  /** @throws an error of the system that is no sign of damage */
  hasLostStateCopy(): boolean {
    try {
      return this.#hasStateCopy && !decodeCopy(readFileSync(join(this.directory, STATE_FILE)));
    } catch (error) {
      if (systemCode(error) === "ENOENT" || isIoError(error)) return true;
      throw error;
    }
  }

  #stateCopy(): Buffer | undefined {
    try {
      return readFileSync(join(this.directory, STATE_FILE));
    } catch {
      return undefined;
    }
  }

  /**
   * Best effort, and without a sync. Each start repeats it, and the log does not continue an
   * outdated copy.
   */
  async copyState(meta: TableMeta): Promise<void> {
    const bytes = encodeMeta(meta);
    const [path, old] = [join(this.directory, STATE_FILE), this.#stateCopy()];
    if (old?.equals(bytes) === true) return;
    // An interrupted write is no damage. It leaves a shorter file, or one with zeros.
    if (old?.length === bytes.length && !old.includes("\0\0") && !decodeCopy(old))
      this.scrub.report(`${path} was damaged, and is written again`);
    this.#hasStateCopy = false;
    try {
      await writeForOwner(path, bytes);
      this.#hasStateCopy = true;
    } catch {
      // The table itself has the record.
    }
  }

  /**
   * See `Table.commit`.
   * @returns false if the table is frozen
   */
  async commit(commit: TableCommit): Promise<boolean> {
    if (this.isFrozen) await this.scrub.dailyCheck();
    const lmdb = this.#lmdb;
    if (this.isFrozen || !lmdb) return false;
    this.isCommitting = true;
    try {
      await lmdb.commit(commit, () => (this.#snapshot = undefined));
    } catch (error) {
      if (!CORRUPTION_CODES.includes((error as { code?: unknown }).code)) throw error;
      this.#freeze(`a transaction has failed (${(error as Error).message})`);
      return false;
    } finally {
      this.isCommitting = false;
      this.#snapshot = this.#runs = undefined;
      this.#listable.clear();
    }
    lmdb.refresh();
    this.#index.changed();
    for (const [slot] of commit.summaries ?? []) this.scrub.written(slot, this.logged.batch);
    if (!commit.meta) return true;
    this.scrub.forget((damage) => this.#isReplaced(damage));
    await this.copyState(commit.meta);
    this.logged = { applied: commit.meta.applied, batch: commit.meta.batch };
    return true;
  }

  #isReplaced({ kind, slot, key }: Damage): boolean {
    if (slot === undefined || key === undefined) return kind === "state";
    const isGood = (found: FoundRecord | undefined): boolean =>
      !found || (found.value !== undefined && isIntact(found.tableKey, found.value));
    return this.#unlessDamaged(() => isGood(this.#reads.find(slot, key))) === true;
  }

  // Space.

  /** `growth`: how much the file may grow before this process runs out of address space. */
  sizes(): TableSizes & { readonly growth: number } {
    if (this.#lmdb && !this.scrub.findings.isFrozen) {
      const sizes = this.#lmdb.sizes();
      return { ...sizes, growth: reachableBytes(sizes.mapSize) - sizes.size };
    }
    const { bytes, usedBytes, pageBytes } = this.snapshot;
    const { nodePages, overflowPages } = this.snapshot.tree("registers");
    const [leaves, large] = [nodePages * pageBytes, overflowPages * pageBytes];
    return { size: bytes, free: bytes - usedBytes, leaves, large, pageSize: pageBytes, growth: Infinity };
  }

  /** See `reachedRuns`. None if the file cannot be opened now. */
  freeRuns(): readonly number[] {
    try {
      return (this.#runs ??= reachedRuns(this.snapshot));
    } catch (error) {
      if (systemCode(error) === undefined) throw error;
      return [];
    }
  }

  async close(): Promise<void> {
    this.scrub.stop();
    this.#keepsFileOpen = false;
    this.release();
    const lmdb = this.#lmdb;
    this.#lmdb = undefined;
    await lmdb?.close();
  }
}
