// Salvage of a log with gaps: what the lost batches had, and the records that make up for them.
//
// A batch has one checksum, so none of its values can be trusted. Only names are taken from it.
// It may also have had the node's identity, a vote or the roles of slots, which are restored from
// the newest cluster state that any file has.

import { constants, copyFile, mkdir, open } from "node:fs/promises";
import { join } from "node:path";
import { decodeState } from "../../../shared/model/cluster-state.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { announcedIn, isJournal } from "../../../shared/model/journal.ts";
import { compare, format, highest, isZero, type OwnerId, type Version, ZERO } from "../../../shared/model/record.ts";
import { isDamaged } from "../../../shared/errors.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { syncDirectory } from "../../../shared/process/file-system.ts";
import { createForOwner, giveToOwner, writeForOwner } from "../../../shared/process/ownership.ts";
import { readBody, RecordCursor, versionAt, writesAmong } from "../codec.ts";
import { hasReplicas, slotState } from "../control-state.ts";
import type { ControlRecord } from "../engine.ts";
import type { BatchHeader } from "../wal/format.ts";
import { readLog } from "../wal/recovery.ts";
import { type SegmentFile, segmentName } from "../wal/segments.ts";
import type { EngineParts } from "./data-directory.ts";

/**
 * The only copy skips so many epochs, in case some have left no trace. The position file lacks at
 * most those of one run.
 */
const EPOCHS_SKIPPED = 100;

/** Writes reach the log in about the order of their versions. */
export interface LostRange {
  /** At least so many. They include the node's own records. */
  readonly records: number;
  /** The last version before the gap. Undefined: there is none. */
  readonly after?: string;
  /** The first one behind it. */
  readonly before?: string;
}

export interface LogLoss {
  readonly ranges: readonly LostRange[];
  /** Keys whose latest write is in a gap, if their names can be read. A journal may still have it. */
  readonly keys: readonly string[];
  /** Keys that have lost a write, but have a later one. */
  readonly overwritten: readonly string[];
}

export async function planLogSalvage(
  directory: string,
  parts: EngineParts,
): Promise<{ readonly loss: LogLoss; readonly records: readonly ControlRecord[] }> {
  const { ranges, newest } = await versionsAroundGaps(directory, parts);
  return { loss: { ranges, ...lostKeys(parts) }, records: restoringRecords(parts, newest) };
}

async function versionsAroundGaps(
  directory: string,
  { files, checkpointed, recovered: { gaps } }: EngineParts,
): Promise<{ readonly ranges: LostRange[]; readonly newest: Version }> {
  const ranges: LostRange[] = [];
  let { newest } = checkpointed;
  const passGaps = (position: number, next?: Version): void => {
    const bounds = { ...(!isZero(newest) && { after: format(newest) }), ...(next && { before: format(next) }) };
    for (let gap = gaps[ranges.length]; gap && gap.to <= position; gap = gaps[ranges.length])
      ranges.push({ records: gap.to - gap.from, ...bounds });
  };
  const replay = (payload: Buffer, { position }: BatchHeader): void => {
    for (const cursor = new RecordCursor(payload); cursor.next();) {
      const version = cursor.control ? ZERO : versionAt(payload, cursor.start);
      if (compare(version, newest) <= 0) continue;
      passGaps(position, version);
      newest = version;
    }
  };
  await readLog({ files, directory, from: checkpointed, replay, log: () => {}, now: monotonicMs });
  passGaps(Infinity);
  return { ranges, newest };
}

function lostKeys({ recovered, registers, membership }: EngineParts): Omit<LogLoss, "ranges"> {
  const { seed = 0 } = membership.identity;
  const lost = new Map<string, Version>();
  for (const bytes of recovered.gaps.flatMap(({ remains }) => remains)) {
    for (const { key, body } of writesAmong(bytes, (slot, name) => slotOf(name, seed) === slot)) {
      const { version, value } = readBody(body);
      for (const [name, at] of isJournal(key) ? announcedIn(value) : [[key, version] as const])
        lost.set(name, highest(at, lost.get(name) ?? ZERO));
    }
  }
  const hasLaterWrite = (key: string): boolean => {
    try {
      return compare(registers.version(slotOf(key, seed), key) ?? ZERO, lost.get(key) ?? ZERO) >= 0;
    } catch (error) {
      if (!isDamaged(error)) throw error;
      return false;
    }
  };
  const names = [...lost.keys()].sort();
  return { keys: names.filter((key) => !hasLaterWrite(key)), overwritten: names.filter(hasLaterWrite) };
}

function restoringRecords({ control, membership }: EngineParts, newest: Version): ControlRecord[] {
  const { identity, voter, fence } = membership;
  // Replicas know the epoch, and a higher fence would depose their leader.
  const epoch = Math.max(fence, newest[0]) + (hasReplicas(membership) ? 0 : EPOCHS_SKIPPED);
  const records: ControlRecord[] = [
    { type: "identity", identity },
    { type: "fence", group: 0, epoch },
  ];
  if (!voter?.state) return records;
  records.push(
    { type: "promise", epoch, owner: voter.owner as OwnerId },
    { type: "accept", ballot: voter.ballot, state: voter.state },
  );
  for (const [slot, { members, stamp }] of decodeState(voter.state).slots.entries()) {
    const { role, since } = slotState(control, slot);
    const isInstallLost = role !== "member" && compare(since, stamp) <= 0 && members.some((id) => id === identity.id);
    if (isInstallLost) records.push({ type: "role", slots: [slot], role: "member", stamp, wipe: false });
  }
  return records;
}

/**
 * Copies, and not links, because the engine reuses the files of its log.
 * @param loss It is stored, too: the command may be killed before it prints that.
 */
export async function keepSegments(
  directory: string,
  segments: readonly SegmentFile[],
  folder: string,
  loss: LogLoss,
): Promise<void> {
  await mkdir(folder, { mode: 0o700 });
  giveToOwner(folder);
  await writeForOwner(join(folder, "report"), `${JSON.stringify(loss)}\n`, { flush: true });
  for (const name of segments.map(({ number }) => segmentName(number))) {
    createForOwner(join(folder, name));
    await copyFile(join(directory, name), join(folder, name), constants.COPYFILE_FICLONE);
    const copy = await open(join(folder, name), "r+");
    try {
      await copy.sync();
    } finally {
      await copy.close();
    }
  }
  for (const changed of [folder, directory]) await syncDirectory(changed);
}
