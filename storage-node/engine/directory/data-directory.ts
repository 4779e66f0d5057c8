// Opens a data directory and recovers it: checks its format, opens the table, and replays the
// write-ahead log from the last checkpoint. An interrupted first start is completed. A damaged or
// foreign directory is refused before anything is written to it.
//
// `format.json` has the format version. It is written last when a directory is created, so if it
// exists, the table and the log must exist too. An upgrade writes the new version before anything
// else changes, so an older program refuses the directory instead of misreading it.

import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, renameSync } from "node:fs";
import { chmod, stat } from "node:fs/promises";
import { join } from "node:path";
import { PARTITIONED_SEED_MIN } from "../../../shared/model/hash.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import {
  DirectoryInUseError,
  type DirectoryLock,
  isLockFile,
  lockDirectory,
} from "../../../shared/process/directory-lock.ts";
import { type Incarnation, type NodeId, ZERO } from "../../../shared/model/record.ts";
import { RecordCursor } from "../codec.ts";
import { blankControlState, slotState, applyRecord } from "../control-state.ts";
import { type ControlState, ENGINE_LIMITS, type EngineEvents, type EngineLimits } from "../engine.ts";
import { fitTo } from "./disk-space.ts";
import { type FileLayer, isIoError, isNoSpace, realFiles, systemCode } from "../wal/files.ts";
import { type CheckLog, recover, type Recovered } from "../wal/recovery.ts";
import { RegisterStore } from "../register-store.ts";
import { segmentNumber } from "../wal/segments.ts";
import type { MutableSummary } from "../slot-summary.ts";
import { AT_ANY_TIME, type TableMeta } from "../table/format.ts";
import { checkFiles, isTable, removeBlankTable, rewriteHeader, Table } from "../table/table.ts";

const START_EMPTY = "Start the node with an empty data directory: the other replicas have the data";
const RESTORE_FORMAT =
  "Restore this file from a backup. Or start the node with an empty data directory: the other replicas have the data";

export interface DiskEngineOptions {
  /** Created if it does not exist. */
  readonly directory: string;
  readonly events: EngineEvents;
  /** Messages for the operator, about damage and disk space. */
  readonly log?: (message: string) => void;
  /** The limits on a large volume. Default: ENGINE_LIMITS. */
  readonly baseLimits?: EngineLimits;
  /** Waiting for disk space does not keep the process alive. */
  readonly unref?: boolean;
  /** For a node without replicas, which would make up for a log that has lost its end. */
  readonly checkLog?: CheckLog;
  /** Smaller limits, for tests. */
  readonly limits?: Partial<EngineLimits>;
  /** For tests: file operations that fail. */
  readonly files?: FileLayer;
  /** For tests: called after each durable transaction of the table. */
  readonly tableCommitted?: () => Promise<void>;
}

/** The parts of an open directory. The log does not accept records yet. */
export interface EngineParts {
  readonly lock: DirectoryLock;
  readonly table: Table;
  readonly summaries: MutableSummary[];
  readonly registers: RegisterStore;
  readonly control: ControlState;
  readonly recovered: Recovered;
  /** Whether the table has its index of tombstones. */
  readonly indexed: boolean;
  readonly limits: EngineLimits;
  readonly files: FileLayer;
}

/** @throws DirectoryInUseError, DataDirectoryError, DamagedLogError, or an error of the system */
export async function openParts(options: DiskEngineOptions): Promise<EngineParts> {
  const { directory, files = realFiles, baseLimits = ENGINE_LIMITS } = options;
  await files.makeDirectory(directory);
  const limits = { ...fitTo(await files.volumeBytes(directory), baseLimits), ...options.limits };
  const lock = await lockDirectory(directory);
  let table: Table | undefined;
  try {
    const format = await readFormat(files, directory);
    const tableDirectory = join(directory, "table");
    if (format === undefined) await removeBlankTable(tableDirectory);
    // LMDB may crash the process if it opens a file that is not its own.
    if (!(await isTable(tableDirectory)))
      throw new DataDirectoryError(`the table in ${directory} is damaged. ${START_EMPTY}`);
    await checkFiles(tableDirectory);
    await makePrivate(files, directory);
    if (format !== undefined && format < FORMAT_UNPARTITIONED)
      await raiseFormat(files, directory, [format, FORMAT_UNPARTITIONED]);
    await rewriteHeader(files, tableDirectory);
    table = openTable(directory, limits);
    const meta = table.meta() ?? (await firstMeta(table, options, format));
    const indexed = meta.indexed === true || (await indexTombstones(table, meta, limits));
    // An earlier start may have been interrupted just before this.
    if (format === undefined) await writeFormat(files, directory, meta.control.identity);
    const replayed = await replayLog(table, meta, { ...options, files });
    // A node without a cluster may join one that uses partition keys.
    const needed = formatOf(replayed.control.identity);
    if (format !== undefined && format < needed) await raiseFormat(files, directory, [FORMAT_UNPARTITIONED, needed]);
    return { lock, table, indexed, limits, files, ...replayed };
  } catch (error) {
    await table?.close();
    await lock.release();
    throw error;
  }
}

/**
 * Restricts the data to its owner: files of earlier releases and of a backup may be world-readable.
 * Other files in the directory stay as they are.
 */
async function makePrivate(files: FileLayer, directory: string): Promise<void> {
  const isOurs = (name: string): boolean =>
    name === FORMAT_FILE || segmentNumber(name) !== undefined || name.startsWith(ASIDE);
  const table = (await files.names(join(directory, "table"))).map((name) => join("table", name));
  for (const name of [...(await files.names(directory)).filter(isOurs), ...table]) {
    const path = join(directory, name);
    // Some file systems refuse it, and the simulated files of tests are not on the disk. File
    // watchers see even a `chmod` that changes nothing.
    await stat(path)
      .then(({ mode }) => ((mode & 0o077) === 0 ? undefined : chmod(path, mode & 0o700)))
      .catch(() => {});
  }
}

function openTable(directory: string, limits: EngineLimits): Table {
  try {
    return Table.open(join(directory, "table"), limits);
  } catch (error) {
    if (systemCode(error) !== undefined) throw error; // a limit of the process, and no damage
    throw new DataDirectoryError(
      `the table in ${directory} cannot be opened (${(error as Error).message}). ${START_EMPTY}`,
    );
  }
}

/** Commits the first transaction of a new table. Refuses if the format file already exists. */
async function firstMeta(
  table: Table,
  { directory, tableCommitted }: DiskEngineOptions,
  format: number | undefined,
): Promise<TableMeta> {
  if (format !== undefined) {
    throw new DataDirectoryError(
      `the table in ${directory} is missing or empty, but the directory was in use. ${START_EMPTY}`,
    );
  }
  const control = blankControlState(randomUUID() as string as Incarnation);
  const meta: TableMeta = { control, applied: 0, batch: 0, position: 0, newest: ZERO, indexed: true };
  await table.commit({ meta });
  await tableCommitted?.();
  return meta;
}

/**
 * The first release had no index of tombstones. Without it they would never be purged (N9).
 * @returns false if the disk is too full for the index. Then the next start tries again.
 */
async function indexTombstones(table: Table, meta: TableMeta, limits: EngineLimits): Promise<boolean> {
  let tombstones: Buffer[] = [];
  try {
    for (const [slot, summary] of table.summaries().entries()) {
      if (summary.tombstones === 0) continue;
      for (let page = table.keys(slot, undefined); page.length > 0; page = table.keys(slot, page.at(-1)?.[0])) {
        for (const [key, at] of page) if (at === AT_ANY_TIME) tombstones.push(key);
        if (tombstones.length < limits.transactionOperationsMax) continue;
        await table.commit({ tombstones });
        tombstones = [];
      }
    }
    await table.commit({ tombstones, meta: { ...meta, indexed: true } });
  } catch (error) {
    if (isNoSpace(error) || isIoError(error)) return false; // LMDB also reports a full disk as EIO
    throw error;
  }
  table.refresh();
  return true;
}

async function replayLog(
  table: Table,
  meta: TableMeta,
  { files, directory, checkLog: check, log = () => undefined }: DiskEngineOptions & { readonly files: FileLayer },
): Promise<Pick<EngineParts, "summaries" | "registers" | "control" | "recovered">> {
  const { control, newest } = meta;
  const summaries = table.summaries();
  const registers = new RegisterStore(table, {
    summaries: summaries.map((summary) => ({ ...summary })),
    purged: (slot) => slotState(control, slot).purged,
    newestInTable: newest,
  });
  for (const slot of meta.purging ?? []) registers.purge(slot);
  const replay = (payload: Buffer): void => {
    for (const cursor = new RecordCursor(payload); cursor.next();) {
      const record = cursor.control;
      if (record) applyRecord(registers, control, record);
      else registers.write(cursor.slot, cursor.key, cursor);
    }
  };
  const recovered = await recover({ files, directory, from: meta, replay, check, log, now: monotonicMs });
  return { summaries, registers, control, recovered };
}

/**
 * The format that this program writes. Increase it when an older program could not read the data.
 *
 * - 1: written by releases without expiry, and by some with it
 * - 2: values can expire, and the table indexes expiries and tombstones
 * - 3: partition keys, which an older program would refuse. Clusters without them keep format 2
 */
const DATA_FORMAT = 3;
const FORMAT_UNPARTITIONED = 2;

function formatOf({ cluster, seed = 0 }: ControlState["identity"]): number {
  return cluster === undefined || seed >= PARTITIONED_SEED_MIN ? DATA_FORMAT : FORMAT_UNPARTITIONED;
}

export const FORMAT_FILE = "format.json";
const FORMAT_TEMPORARY = "format.json.tmp";

/** This program cannot open the directory. The message says why and what to do. */
export class DataDirectoryError extends Error {}

/**
 * Undefined if the directory was never used.
 * @throws DataDirectoryError if the format is newer than this program, or the file is damaged or
 *   missing
 */
async function readFormat(files: FileLayer, directory: string): Promise<number | undefined> {
  const path = join(directory, FORMAT_FILE);
  const names = await files.names(directory);
  if (!names.includes(FORMAT_FILE)) {
    if (names.every((name) => segmentNumber(name) === undefined)) return undefined;
    throw new DataDirectoryError(`${directory} contains a log, but ${FORMAT_FILE} is missing. ${RESTORE_FORMAT}`);
  }
  const { format, incarnation, program } = parse((await files.read(path)).toString("utf8"));
  if (typeof format !== "number" || !Number.isInteger(format) || format < 1 || typeof incarnation !== "string")
    throw new DataDirectoryError(`${path} is damaged: expected {"format":1,"incarnation":"…"}. ${RESTORE_FORMAT}`);
  if (format <= DATA_FORMAT) return format;
  throw new DataDirectoryError(
    `the data in ${directory} has format ${format}${typeof program === "string" ? ` (written by ${program})` : ""}, and this program can only read format ${DATA_FORMAT}. Use the version that wrote the data, or a newer one`,
  );
}

function parse(text: string): Readonly<Record<string, unknown>> {
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    return {}; // not JSON
  }
}

/**
 * Overwrites the version in place. That needs no space, so a node with a full disk can start. A
 * power cut leaves either the old or the new version.
 */
async function raiseFormat(
  files: FileLayer,
  directory: string,
  [before, after]: readonly [before: number, after: number],
): Promise<void> {
  const path = join(directory, FORMAT_FILE);
  const text = (await files.read(path)).toString("utf8");
  const raised = text.replace(/"format"\s*:\s*\d+/, (number) => number.replace(String(before), String(after)));
  const file = await files.open(path, { create: false });
  try {
    await file.write(Buffer.from(raised), 0);
  } finally {
    await file.close();
  }
}

export async function writeFormat(
  files: FileLayer,
  directory: string,
  identity: ControlState["identity"],
): Promise<void> {
  const temporary = join(directory, FORMAT_TEMPORARY);
  const file = await files.open(temporary, { create: true });
  try {
    const text = JSON.stringify({ format: formatOf(identity), incarnation: identity.incarnation, program: "holdfast" });
    await file.write(Buffer.from(`${text}\n`), 0);
  } finally {
    await file.close();
  }
  await files.rename(temporary, join(directory, FORMAT_FILE));
  await files.syncDirectory(directory);
}

// Implements `node_server --restored`. The directory was restored from a backup, so the node has
// lost writes and votes that it had acknowledged. It must neither serve that data (N7) nor vote
// again (V2). It therefore starts empty, with a new incarnation, and catches up from the other
// replicas. The old files are moved into a subdirectory, not deleted: they may be the last copy of
// some keys.

interface Restored {
  /** The id in the old data. Undefined if there was none, or if it could not be read. */
  readonly id: NodeId | undefined;
  /** Where the old files are now. Undefined if there were none. */
  readonly aside: string | undefined;
}

const ASIDE = "before-restored";

/** @throws DirectoryInUseError if a running process uses the directory */
export async function setRestoredDataAside(directory: string): Promise<Restored> {
  if (!existsSync(directory)) return { id: undefined, aside: undefined };
  const id = dataNames(directory).length === 0 ? undefined : await storedId(directory);
  const lock = await lockDirectory(directory);
  try {
    const names = dataNames(directory);
    if (names.length === 0) return { id, aside: undefined };
    const aside = freeName(directory);
    mkdirSync(aside);
    // The format file goes first. If the move is interrupted, the next start refuses the rest, and
    // the operator repeats it.
    for (const name of [FORMAT_FILE, ...names.filter((other) => other !== FORMAT_FILE)]) {
      const from = join(directory, name);
      if (existsSync(from)) renameSync(from, join(aside, name));
    }
    return { id, aside };
  } finally {
    await lock.release();
  }
}

function dataNames(directory: string): string[] {
  return readdirSync(directory).filter((name) => !name.startsWith(ASIDE) && !isLockFile(name));
}

async function storedId(directory: string): Promise<NodeId | undefined> {
  try {
    const { control, table, lock } = await openParts({ directory, events: { durable: () => {}, failed: () => {} } });
    await table.close();
    await lock.release();
    return control.identity.id;
  } catch (error) {
    if (error instanceof DirectoryInUseError) throw error;
    return undefined; // a damaged backup is moved as well
  }
}

function freeName(directory: string): string {
  for (let number = 1; ; number++) {
    const name = join(directory, `${ASIDE}-${number}`);
    if (!existsSync(name)) return name;
  }
}
