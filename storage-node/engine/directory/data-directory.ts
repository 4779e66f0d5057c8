// Opens a data directory and recovers it: checks its format, opens the table, and replays the
// write-ahead log from the last checkpoint. An interrupted first start is completed. A damaged or
// foreign directory is refused before anything is written to it, unless only its table is damaged.
//
// `format.json` has the format version. It is written last when a directory is created, so if it
// exists, the table and the log must exist too. An upgrade writes the new version before anything
// else changes, so an older program refuses the directory instead of misreading it.

import { chmod, stat } from "node:fs/promises";
import { join } from "node:path";
import { fieldsIn } from "../../../shared/json.ts";
import { PARTITIONED_SEED_MIN } from "../../../shared/model/hash.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { lockDataDirectory } from "../../../shared/process/data-lock.ts";
import type { DirectoryLock } from "../../../shared/process/directory-lock.ts";
import { RecordCursor } from "../codec.ts";
import { applyRecord, cloneControlState, hasReplicas, slotState } from "../control-state.ts";
import { type ControlState, ENGINE_LIMITS, type EngineEvents, type EngineLimits } from "../engine.ts";
import { fitTo } from "./disk-space.ts";
import { DataDirectoryError } from "./errors.ts";
import { checkAtStart, compactAtStart, connect, readTableState, type TableState, upgrade } from "./open-table.ts";
import { type FileLayer, realFiles } from "../wal/files.ts";
import { type CheckLog, recover, type Recovered } from "../wal/recovery.ts";
import { RegisterStore } from "../register-store.ts";
import { segmentNumber } from "../wal/segments.ts";
import type { MutableSummary } from "../slot-summary.ts";
import type { Damage } from "../table/damage.ts";
import { checkFiles, removeBlankTable, rewriteHeader } from "../table/files.ts";
import { GuardedTable } from "../table/guarded-table.ts";
import { removeUnfinishedCopy } from "../table/rebuild.ts";

export const TABLE_DIRECTORY = "table";
/** The beginning of the names of old files that are kept in the directory. */
export const ASIDE = "before-";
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
  /**
   * Checks the whole table before it opens, and does not compact it. Gets the slots that are done.
   */
  readonly verify?: (slots: number) => void;
  /** Clients are waiting, so the start neither checks nor compacts a table that looks intact. */
  readonly isTakeover?: boolean;
  /** Starts empty, and keeps nothing. See temporary.ts. */
  readonly isTemporary?: boolean;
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
  readonly table: GuardedTable;
  readonly summaries: MutableSummary[];
  readonly registers: RegisterStore;
  readonly control: ControlState;
  readonly recovered: Recovered;
  readonly limits: EngineLimits;
  readonly files: FileLayer;
}

/** @throws DirectoryInUseError, DataDirectoryError, DamagedLogError, or an error of the system */
export async function openParts(options: DiskEngineOptions): Promise<EngineParts> {
  const { directory, files = realFiles, baseLimits = ENGINE_LIMITS, log = () => undefined, verify } = options;
  await files.makeDirectory(directory);
  const limits = { ...fitTo(await files.volumeBytes(directory), baseLimits), ...options.limits };
  const lock = await lockDataDirectory(directory);
  let table: GuardedTable | undefined;
  try {
    const format = await readFormat(files, directory);
    const tableDirectory = join(directory, TABLE_DIRECTORY);
    if (format === undefined) await removeBlankTable(tableDirectory);
    await removeUnfinishedCopy(tableDirectory);
    await checkFiles(tableDirectory);
    await makePrivate(files, directory);
    if (format !== undefined && format < FORMAT_UNPARTITIONED)
      await raiseFormat(files, directory, [format, FORMAT_UNPARTITIONED]);
    await rewriteHeader(files, tableDirectory);
    table = new GuardedTable(tableDirectory, log);
    const state = await readTableState(table, { limits, isNew: format === undefined, created: options.tableCommitted });
    const { meta } = state;
    table.indexed = meta.indexed === true;
    // An earlier start may have been interrupted just before this.
    if (format === undefined) await writeFormat(files, directory, meta.control.identity);
    const replayed = await replayLog(table, state, { ...options, files });
    // A node of a cluster needs no register to heal from the others (N13).
    if (state.lost && !hasReplicas(replayed.control)) throw state.lost;
    table.isWiped = (slot) => replayed.registers.isWiped(slot);
    const { isTakeover = false } = options;
    await checkAtStart(table, state, { limits, isTakeover, progress: verify });
    const mayCompact = !verify && !isTakeover && !table.isConnected;
    const isCompacted = mayCompact && (await compactAtStart(table, state, { limits, files, log }));
    if (!table.isFrozen) {
      connect(table, limits);
      if (!isCompacted) await upgrade(table, state, limits);
    }
    // A node without a cluster may join one that uses partition keys.
    const needed = formatOf(replayed.control.identity);
    if (format !== undefined && format < needed) await raiseFormat(files, directory, [FORMAT_UNPARTITIONED, needed]);
    return { lock, table, limits, files, ...replayed };
  } catch (error) {
    await table?.close();
    await lock.release();
    throw error;
  }
}

/** The damage in the table, without the values that newer writes hide. */
export function findingsOf({ table, registers }: EngineParts): readonly Damage[] {
  return table.scrub.findings.all.filter(({ slot = 0, key }) => key === undefined || registers.isInTable(slot, key));
}

/**
 * Restricts the data to its owner: files of earlier releases and of a backup may be world-readable.
 * Other files in the directory stay as they are.
 */
async function makePrivate(files: FileLayer, directory: string): Promise<void> {
  const isOurs = (name: string): boolean =>
    name === FORMAT_FILE || segmentNumber(name) !== undefined || name.startsWith(ASIDE);
  const table = (await files.names(join(directory, TABLE_DIRECTORY))).map((name) => join(TABLE_DIRECTORY, name));
  for (const name of [...(await files.names(directory)).filter(isOurs), ...table]) {
    const path = join(directory, name);
    // Some file systems refuse it, and the simulated files of tests are not on the disk. File
    // watchers see even a `chmod` that changes nothing.
    await stat(path)
      .then(({ mode }) => ((mode & 0o077) === 0 ? undefined : chmod(path, mode & 0o700)))
      .catch(() => {});
  }
}

async function replayLog(
  table: GuardedTable,
  { meta, summaries }: TableState,
  { files, directory, checkLog: check, log = () => undefined }: DiskEngineOptions & { readonly files: FileLayer },
): Promise<Pick<EngineParts, "summaries" | "registers" | "control" | "recovered">> {
  const control = cloneControlState(meta.control);
  const registers = new RegisterStore(table, {
    summaries: summaries.map((summary) => ({ ...summary })),
    purged: (slot) => slotState(control, slot).purged,
    newestInTable: meta.newest,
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
  const { format, incarnation, program } = fieldsIn((await files.read(path)).toString("utf8"));
  if (typeof format !== "number" || !Number.isInteger(format) || format < 1 || typeof incarnation !== "string")
    throw new DataDirectoryError(`${path} is damaged: expected {"format":1,"incarnation":"…"}. ${RESTORE_FORMAT}`);
  if (format <= DATA_FORMAT) return format;
  throw new DataDirectoryError(
    `the data in ${directory} has format ${format}${typeof program === "string" ? ` (written by ${program})` : ""}, and this program can only read format ${DATA_FORMAT}. Use the version that wrote the data, or a newer one`,
  );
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
