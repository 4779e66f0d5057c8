// Verifies, compacts or salvages the directory of a node that does not run.

import { join } from "node:path";
import { KvError } from "../../../shared/errors.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import { lockDataDirectory } from "../../../shared/process/data-lock.ts";
import { clearInterval, setInterval } from "../../../shared/process/timers.ts";
import { hasReplicas } from "../control-state.ts";
import { DiskEngine } from "../disk-engine.ts";
import type { ControlRecord } from "../engine.ts";
import { totalOf } from "../slot-summary.ts";
import { type Damage, damagedSlots, damageText, remedyOf } from "../table/damage.ts";
import { GuardedTable } from "../table/guarded-table.ts";
import { copyBytes, type Loss, rebuild } from "../table/rebuild.ts";
import type { CheckLog } from "../wal/recovery.ts";
import {
  ASIDE,
  type DiskEngineOptions,
  type EngineParts,
  findingsOf,
  openParts,
  TABLE_DIRECTORY,
} from "./data-directory.ts";
import { readTableState } from "./open-table.ts";
import { freeName } from "./set-aside.ts";

/** A command needs few addresses at first. */
const LIMITS = { mapBytes: 1024 * 1024 };
/** For the log, and for the error of the estimate. */
const SPARE = { bytes: 2 * 1024 * 1024, share: 0.05 };
const SPACE_CHECK_MS = 100;

export interface OfflineOptions extends Pick<DiskEngineOptions, "files"> {
  readonly checkLog?: CheckLog | undefined;
  /** Gets the share of a step that is done. It may throw to cancel. */
  readonly progress: (step: "verifying" | "copying", done: number) => void;
}

export interface Verified {
  /** Undefined if the node is in no cluster. */
  readonly id: string | undefined;
  readonly hasReplicas: boolean;
  readonly damage: readonly Damage[];
}

export interface Compacted extends Verified {
  readonly bytesBefore: number;
  readonly bytesAfter: number;
  readonly tombstones: number;
  /** Only after salvage. */
  readonly salvage?: Salvaged;
}

interface Salvaged {
  /** The path of the old file. */
  readonly kept: string;
  readonly lost: readonly Loss[];
  /** They may have old values, or lack keys that nothing counts. */
  readonly doubtfulSlots: readonly number[];
}

/** The findings are stored, so the next start knows them. @throws what `openParts` throws */
export async function verifyDirectory(directory: string, options: OfflineOptions): Promise<Verified> {
  const parts = await openParts(engineOptions(directory, options));
  const verified = verdictOf(parts);
  await release(parts);
  return verified;
}

/**
 * @throws KvError DAMAGED if only salvage can copy the table, DISK_FULL, or what `openParts` and
 * `rebuild` throw. The table is then as it was, or has had a checkpoint.
 */
export async function compactDirectory(
  directory: string,
  options: OfflineOptions & { readonly salvage: boolean },
): Promise<Compacted> {
  const parts = await openParts(engineOptions(directory, options));
  const verified = verdictOf(parts);
  const { table, registers, summaries, limits, files } = parts;
  const bytesBefore = table.snapshot.fileBytes;
  const isDamaged = verified.damage.length > 0;
  const checkSpace = async (source: GuardedTable): Promise<void> => {
    // The counts behind the estimate may be damaged.
    const bytes = Math.min(copyBytes(source.sizes(), totalOf(summaries)), source.snapshot.fileBytes);
    const needed = bytes * (1 + SPARE.share) + SPARE.bytes;
    const free = await files.freeBytes(directory);
    if (free >= needed) return;
    const text = `the copy of the table in ${directory} needs about ${Math.ceil(needed / 1e6)} MB, and ${Math.floor(free / 1e6)} MB are free`;
    throw new KvError("DISK_FULL", `${text}; free some space, or move the directory to a larger disk`);
  };
  try {
    if (isDamaged && !options.salvage) {
      const text = `the table in ${directory} is damaged: ${damageText(verified.damage)}`;
      throw new KvError(
        "DAMAGED",
        `${text}. ${verified.hasReplicas ? "Start the node, so that it heals" : remedyOf(verified.damage, "add --salvage")}`,
      );
    }
    if (isDamaged) await checkSpace(table);
  } catch (error) {
    await release(parts);
    throw error;
  }
  // Keys are about to vanish without a delete. Replicas must refill them, or watchers read again.
  const record = isDamaged ? ({ type: verified.hasReplicas ? "salvaged" : "accept old data" } as const) : undefined;
  await prepare(new DiskEngine(engineOptions(directory, options), parts), record);
  const lock = await lockDataDirectory(directory);
  const source = new GuardedTable(join(directory, TABLE_DIRECTORY), () => {});
  try {
    const state = await readTableState(source, { limits, isNew: false });
    await checkSpace(source);
    const kept = isDamaged ? freeName(directory, `${ASIDE}salvage`, ".mdb") : undefined;
    const found = await rebuild(source, {
      ...state,
      limits,
      keepAs: kept,
      progress: (done) => options.progress("copying", done),
    });
    const isLost = (slot: number, key: string): boolean => !isJournal(key) && registers.isInTable(slot, key);
    const damaged = damagedSlots(verified.damage);
    const lost = found
      .filter(({ slot }) => damaged.has(slot) && !registers.isWiped(slot))
      .map((loss) => ({ ...loss, keys: loss.keys.filter((key) => isLost(loss.slot, key)) }))
      .filter(({ keys, unnamed }) => keys.length + unnamed > 0);
    const lacksSummary = (slot: number): boolean => state.hasHole && state.summaries[slot]?.keys === 0;
    const doubtfulSlots = verified.damage.flatMap(({ kind, slot }) =>
      slot !== undefined && (kind === "slot" || (kind === "keys" && lacksSummary(slot))) ? [slot] : [],
    );
    const sizes = {
      bytesBefore,
      bytesAfter: source.snapshot.fileBytes,
      tombstones: totalOf(state.summaries).tombstones,
    };
    return { ...verified, ...sizes, ...(kept !== undefined && { salvage: { kept, lost, doubtfulSlots } }) };
  } finally {
    await source.close();
    await lock.release();
  }
}

/**
 * Appends a record, and closes the engine. Without one it checkpoints, because deletes that are
 * only in the log would free nothing. It leaves them there if the disk is too full.
 */
async function prepare(engine: DiskEngine, record: ControlRecord | undefined): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const isStuck = new Promise<void>((resolve) => {
    timer = setInterval(() => (engine.admission === "nothing" || engine.isFrozen) && resolve(), SPACE_CHECK_MS);
  });
  try {
    if (record) engine.append([record]);
    else await Promise.race([isStuck, checkpointAll(engine)]);
  } finally {
    clearInterval(timer);
    await engine.close();
  }
}

/** A purge pauses whenever its removals fill a part of the memtable. */
async function checkpointAll(engine: DiskEngine): Promise<void> {
  do {
    await engine.purged(SPACE_CHECK_MS);
    if (engine.logRecords > 0) await engine.checkpoint();
  } while (engine.isOpen && (engine.purging.length > 0 || engine.logRecords > 0));
}

function engineOptions(directory: string, { files, checkLog, progress }: OfflineOptions): DiskEngineOptions {
  return {
    directory,
    events: { durable: () => {}, failed: () => {} },
    limits: LIMITS,
    verify: (slots) => progress("verifying", slots / SLOTS),
    ...(files && { files }),
    ...(checkLog && { checkLog }),
  };
}

function verdictOf(parts: EngineParts): Verified {
  return { id: parts.control.identity.id, hasReplicas: hasReplicas(parts.control), damage: findingsOf(parts) };
}

async function release({ table, lock }: EngineParts): Promise<void> {
  try {
    await table.close();
  } finally {
    await lock.release();
  }
}
