// Reads a data directory without changing it: replays the log over the table's state, and lists
// the faults for which a node must not serve or vote from it.

import { join } from "node:path";
import { decodeState } from "../../../shared/model/cluster-state.ts";
import { compare, highest, type Incarnation, type Version, ZERO } from "../../../shared/model/record.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { fieldsInFile } from "../../../shared/process/data-directory.ts";
import { RecordCursor, versionAt } from "../codec.ts";
import { applyRecord, cloneControlState, hasReplicas, slotState } from "../control-state.ts";
import type { ControlState } from "../engine.ts";
import { RegisterStore } from "../register-store.ts";
import type { MutableSummary } from "../slot-summary.ts";
import type { GuardedTable } from "../table/guarded-table.ts";
import type { FileLayer } from "../wal/files.ts";
import { type LogGap, readLog, type ReadLog } from "../wal/recovery.ts";
import { DamagedDirectoryError, RESTORE_ADVICE } from "./errors.ts";
import { FORMAT_FILE } from "./format-file.ts";
import type { TableState } from "./open-table.ts";
import { type Membership, readPositions, type RecordedPosition } from "./position-file.ts";

export interface ReadOptions {
  readonly directory: string;
  readonly files: FileLayer;
  readonly positionFiles?: readonly string[] | undefined;
  readonly log?: (message: string) => void;
}

export interface Contents {
  readonly summaries: MutableSummary[];
  readonly registers: RegisterStore;
  readonly control: ControlState;
  readonly recovered: ReadLog;
  /** The highest version in the table and the log. */
  readonly newest: Version;
  /** That of `control`, unless the log has gaps: then the newest that any file has. */
  readonly membership: Membership;
  /** For people. */
  readonly faults: readonly string[];
}

/** @param formatFault From `readFormat`. */
export async function readContents(
  table: GuardedTable,
  { meta, summaries, lost }: TableState,
  formatFault: string | undefined,
  { directory, files, positionFiles, log = () => undefined }: ReadOptions,
): Promise<Contents> {
  const control = cloneControlState(meta.control);
  table.indexed = meta.indexed === true;
  const registers = new RegisterStore(table, {
    summaries: summaries.map((summary) => ({ ...summary })),
    purged: (slot) => slotState(control, slot).purged,
    newestInTable: meta.newest,
  });
  for (const slot of meta.purging ?? []) registers.purge(slot);
  let { newest } = meta;
  const replay = (payload: Buffer): void => {
    for (const cursor = new RecordCursor(payload); cursor.next();) {
      const record = cursor.control;
      if (record) applyRecord(registers, control, record);
      else {
        registers.write(cursor.slot, cursor.key, cursor);
        newest = highest(newest, versionAt(cursor.bytes, cursor.start));
      }
    }
  };
  const read = await readLog({ files, directory, from: meta, replay, log, now: monotonicMs });
  table.isWiped = (slot) => registers.isWiped(slot);
  table.isHidden = ({ slot = 0, key }) => key !== undefined && !registers.isInTable(slot, key);
  // A cluster may have refilled the node since, with a new log.
  const recorded = readPositions(directory, positionFiles).filter(
    ({ incarnation }) => incarnation === control.identity.incarnation,
  );
  const end = lostEnd(read, recorded, meta.batch);
  const recovered = end ? { ...read, position: end.to, gaps: [...read.gaps, end] } : read;
  const [gap] = recovered.gaps;
  const membership = gap ? newestMembership(control, recorded) : control;
  const faults = [
    formatFault,
    gap && `the log in ${directory} has lost records: ${gap.text}`,
    // A node of a cluster needs no register to heal from the others (N13).
    lost !== undefined && !hasReplicas(membership) ? lost : undefined,
  ].filter((fault) => fault !== undefined);
  return { summaries, registers, control, recovered, newest, membership, faults };
}

/** @param batchInTable A durable batch follows it, because that begins each checkpoint. */
function lostEnd(log: ReadLog, recorded: readonly RecordedPosition[], batchInTable: number): LogGap | undefined {
  const [latest] = recorded.toSorted((a, b) => b.position - a.position);
  const lacksCheckpointBatch = batchInTable > 0 && log.batch === batchInTable;
  if (!latest || (log.position >= latest.position && !lacksCheckpointBatch)) return undefined;
  const text = `its end is missing or damaged, according to ${latest.file}`;
  return { text, from: log.position, to: Math.max(log.position, latest.position), remains: log.tornBytes };
}

function newestMembership(replayed: Membership, recorded: readonly RecordedPosition[]): Membership {
  const all = [replayed, ...recorded.flatMap(({ membership }) => membership ?? [])];
  const [voter] = all.map((one) => one.voter).sort((a, b) => compare(b?.ballot ?? ZERO, a?.ballot ?? ZERO));
  const fence = Math.max(...all.flatMap((one) => [one.fence, one.voter?.promised ?? 0, one.voter?.ballot[0] ?? 0]));
  const { identity } = all.find((one) => one.identity.cluster !== undefined) ?? replayed;
  if (identity.cluster !== undefined || !voter?.state) return { identity, fence, voter };
  const { cluster, seed, members } = decodeState(voter.state);
  const id = members.find(({ incarnation }) => incarnation === identity.incarnation)?.id;
  return { identity: id === undefined ? identity : { ...identity, cluster, id, seed }, fence, voter };
}

/** For a directory whose table has lost the state record and its copy. The log needs that record. */
export function unreadable(damage: string, { directory, positionFiles }: ReadOptions): DamagedDirectoryError {
  const membership = readPositions(directory, positionFiles)[0]?.membership;
  const { incarnation } = fieldsInFile(join(directory, FORMAT_FILE));
  if (typeof incarnation !== "string" || (membership && !hasReplicas(membership)))
    return new DamagedDirectoryError(damage, RESTORE_ADVICE);
  const identity = { ...membership?.identity, incarnation: incarnation as Incarnation };
  return new DamagedDirectoryError(damage, RESTORE_ADVICE, identity);
}
