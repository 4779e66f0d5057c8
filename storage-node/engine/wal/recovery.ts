// Crash recovery: replays the write-ahead log from the last checkpoint. Batches are numbered
// without gaps, which distinguishes corruption from a torn write:
//
// - Intact batches follow the damage, in the same segment or a later one: the log is corrupt, and
//   the node does not start.
// - Nothing follows: a power cut tore the last write, or the last batch was damaged later. The log
//   is truncated there. Acknowledged writes may be gone, so the node reports `tailCut`, and the
//   leader compares its slots.
// - The next segment continues with the missing number: an earlier recovery truncated the log
//   there. That is not a gap.
//
// After a failed fsync, Linux keeps the new bytes in the page cache and never writes them again.
// The next process would read them, and the next power cut would remove them. So the tail of the
// log, which is all that one write can have changed, is rewritten before the node relies on it.

import { join } from "node:path";
import type { FileLayer } from "./files.ts";
import { isPreparing, type SegmentFile, segmentName, segmentNumber } from "./segments.ts";
import { type BatchHeader, HEADER_BYTES, hasLaterBatch, readBatch } from "./format.ts";

/** The log cannot be trusted. The node has to start again with an empty directory. */
export class DamagedLogError extends Error {}

export interface Recovered {
  /** Number of the last whole batch. */
  readonly batch: number;
  /** Number of records up to there. */
  readonly position: number;
  /** Highest segment number on disk. */
  readonly segment: number;
  /** Segments that were replayed. */
  readonly used: readonly SegmentFile[];
  /** Size of the replayed batches, and their number of records. */
  readonly bytes: number;
  readonly records: number;
  readonly tailCut: boolean;
}

/** Called after the replay, before any file of the log changes. Throws to refuse the log. */
export type CheckLog = (found: {
  /** Number of records up to the last whole batch. */
  readonly position: number;
  /** A durable batch begins each checkpoint, and stays in the log. Without it, files are lost. */
  readonly lacksCheckpointBatch: boolean;
}) => void;

interface RecoveryOptions {
  readonly files: FileLayer;
  readonly directory: string;
  /** What the table already has. */
  readonly from: { readonly applied: number; readonly batch: number; readonly position: number };
  /** Called with the records of each batch, in order. */
  readonly replay: (payload: Buffer) => void;
  readonly check?: CheckLog | undefined;
  readonly log: (message: string) => void;
  /** Milliseconds of a monotonic clock. */
  readonly now: () => number;
}

/** A long replay logs its progress this often. */
const PROGRESS_INTERVAL_MS = 1_000;

/** @throws DamagedLogError, or what `check` throws */
export async function recover(options: RecoveryOptions): Promise<Recovered> {
  const { files, directory, from, now } = options;
  const replay = new Replay(options);
  const used: SegmentFile[] = [];
  const names = await files.names(directory);
  const numbers = segmentNumbers(names);
  const unapplied = numbers.filter((number) => number > from.applied);
  const needless = [...names.filter(isPreparing), ...numbers.filter((one) => one <= from.applied).map(segmentName)];
  let loggedAt = now();
  for (const number of unapplied) {
    const bytes = await files.read(join(directory, segmentName(number)));
    if (replay.segment(number, bytes)) used.push({ number, bytes: bytes.length });
    else needless.push(segmentName(number)); // prepared, but never used
    if (now() - loggedAt < PROGRESS_INTERVAL_MS) continue;
    loggedAt = now();
    options.log(`replaying the log: ${used.length} of ${unapplied.length} segments, ${replay.records} records`);
  }
  options.check?.({ position: replay.position, lacksCheckpointBatch: from.batch > 0 && replay.batch === from.batch });
  // Before the first write, because the disk may be full.
  for (const name of needless) await files.remove(join(directory, name));
  if (replay.end) await rewriteTail(options, replay.end);
  return {
    batch: replay.batch,
    position: replay.position,
    segment: Math.max(from.applied, ...numbers),
    used,
    bytes: replay.bytes,
    records: replay.records,
    tailCut: replay.damaged,
  };
}

/** The end of the log in its last segment. */
interface LogEnd {
  readonly segment: number;
  /** Where the last batch begins. */
  readonly offset: number;
  /** The last batch and its end mark. */
  readonly bytes: Buffer;
}

async function rewriteTail({ files, directory }: RecoveryOptions, { segment, offset, bytes }: LogEnd): Promise<void> {
  const file = await files.open(join(directory, segmentName(segment)), { create: false });
  try {
    await file.write(bytes, offset);
  } finally {
    await file.close();
  }
}

/** In ascending order. */
function segmentNumbers(names: readonly string[]): number[] {
  return names
    .map(segmentNumber)
    .filter((number) => number !== undefined)
    .sort((a, b) => a - b);
}

class Replay {
  readonly #options: RecoveryOptions;
  batch: number;
  position: number;
  bytes = 0;
  /** The tail of a segment was damaged, with no intact batch after it. */
  damaged = false;
  end: LogEnd | undefined;

  constructor(options: RecoveryOptions) {
    this.#options = options;
    this.batch = options.from.batch;
    this.position = options.from.position;
  }

  get records(): number {
    return this.position - this.#options.from.position;
  }

  /** @returns false if the segment was never used */
  segment(number: number, bytes: Buffer): boolean {
    let [last, offset] = [0, 0];
    for (;;) {
      const found = readBatch(bytes, offset, number);
      if (found.kind === "end" && offset === 0) return false;
      if (found.kind !== "batch") {
        if (found.kind === "bad") this.#bad(number, bytes, offset);
        this.end = { segment: number, offset: last, bytes: bytes.subarray(last, offset + HEADER_BYTES) };
        return true;
      }
      this.#take(found.header, found.payload);
      last = offset;
      offset = found.next;
    }
  }

  #take(header: BatchHeader, payload: Buffer): void {
    if (header.number !== this.batch + 1 || header.position !== this.position) {
      throw this.#corrupt(
        `batch ${this.batch + 1} is missing or damaged, but batch ${header.number} follows in ${segmentName(header.segment)}`,
      );
    }
    this.#options.replay(payload);
    this.batch = header.number;
    this.position += header.records;
    this.bytes += payload.length;
  }

  #bad(segment: number, bytes: Buffer, offset: number): void {
    if (hasLaterBatch(bytes, offset, { segment, number: this.batch + 1 })) {
      throw this.#corrupt(`${segmentName(segment)} is damaged at byte ${offset}, and undamaged writes follow`);
    }
    this.damaged = true;
    bytes.subarray(offset, offset + HEADER_BYTES).fill(0); // so that the damaged batch never becomes whole again
    this.#options.log(
      `the end of the log is damaged (${segmentName(segment)}, byte ${offset}) and was cut off, probably after a power cut. The leader will compare the data of this node with the other replicas`,
    );
  }

  #corrupt(what: string): DamagedLogError {
    return new DamagedLogError(
      `the log in ${this.#options.directory} is corrupt: ${what}. Acknowledged writes may be missing, so this node does not start. ` +
        "Move the directory away and start the node with an empty one: the other replicas have the data",
    );
  }
}
