// Crash recovery: replays the write-ahead log from the last checkpoint. Batches are numbered
// without gaps, which distinguishes corruption from a torn write:
//
// - Intact batches follow the damage, in the same segment or a later one: the log has a gap. The
//   replay continues behind it, but only salvage may use the result.
// - Nothing follows: a power cut tore the last write, or the last batch was damaged later. The log
//   is truncated there. Acknowledged writes may be gone, so the node reports `tailCut`, and the
//   leader compares its slots.
// - The next segment continues with the missing number: an earlier recovery truncated the log
//   there. That is not a gap.
//
// After a failed fsync, Linux keeps the new bytes in the page cache and never writes them again.
// The next process would read them, and the next power cut would remove them. So the tail of the
// log, which is all that one write can have changed, is rewritten before the node relies on it.
//
// Each start begins a new segment, so it gives back the space that the older ones have not used.

import { join } from "node:path";
import { type FileLayer, systemCode } from "./files.ts";
import { isPreparing, type SegmentFile, segmentName, segmentNumber } from "./segments.ts";
import { type BatchHeader, findEnd, findLaterBatch, HEADER_BYTES, readBatch } from "./format.ts";

/** Batches that were durable, and are missing or damaged. */
export interface LogGap {
  /** For people. */
  readonly text: string;
  /** The positions before and after it. */
  readonly from: number;
  readonly to: number;
  /** The bytes that are in their place. */
  readonly remains: readonly Buffer[];
}

export interface Recovered {
  /** Number of the last whole batch. */
  readonly batch: number;
  /** Number of records up to there. */
  readonly position: number;
  /** Highest segment number on disk. */
  readonly segment: number;
  /** Segments that were replayed, with the size that `settleLog` leaves them. */
  readonly used: readonly SegmentFile[];
  /** Size of the replayed batches, and their number of records. */
  readonly bytes: number;
  readonly records: number;
  readonly tailCut: boolean;
  /** `tailCut` lasts until a checkpoint. This is only true while no batch follows the cut. */
  readonly endsWithCut: boolean;
  readonly gaps: readonly LogGap[];
}

export interface ReadLog extends Recovered {
  /** The damaged bytes after the last whole batch. */
  readonly tornBytes: readonly Buffer[];
  /** Files that have no batch of this log. */
  readonly needless: readonly string[];
  /** Those of `used` whose files are longer. */
  readonly oversized: readonly SegmentFile[];
  readonly end: LogEnd | undefined;
}

interface RecoveryOptions {
  readonly files: FileLayer;
  readonly directory: string;
  /** What the table already has. */
  readonly from: { readonly applied: number; readonly batch: number; readonly position: number };
  /** Called with the records of each batch, in order. */
  readonly replay: (payload: Buffer, header: BatchHeader) => void;
  readonly log: (message: string) => void;
  /** Milliseconds of a monotonic clock. */
  readonly now: () => number;
}

/** A long replay logs its progress this often. */
const PROGRESS_INTERVAL_MS = 1_000;
/** A cut within a block of the file system would rewrite that block. */
const BLOCK_BYTES = 4096;

/** Changes no file. */
export async function readLog(options: RecoveryOptions): Promise<ReadLog> {
  const { files, directory, from, now } = options;
  const replay = new Replay(options);
  const used: SegmentFile[] = [];
  const oversized: SegmentFile[] = [];
  const names = await files.names(directory);
  const numbers = segmentNumbers(names);
  const unapplied = numbers.filter((number) => number > from.applied);
  const needless = [...names.filter(isPreparing), ...numbers.filter((one) => one <= from.applied).map(segmentName)];
  let loggedAt = now();
  for (const number of unapplied) {
    const bytes = await files.read(join(directory, segmentName(number)));
    const usedBytes = replay.segment(number, bytes);
    if (usedBytes === undefined) needless.push(segmentName(number));
    else {
      const segment = { number, bytes: keptBytes(usedBytes, bytes.length) };
      used.push(segment);
      if (segment.bytes < bytes.length) oversized.push(segment);
    }
    if (now() - loggedAt < PROGRESS_INTERVAL_MS) continue;
    loggedAt = now();
    options.log(`replaying the log: ${used.length} of ${unapplied.length} segments, ${replay.records} records`);
  }
  return {
    batch: replay.batch,
    position: replay.position,
    segment: Math.max(from.applied, ...numbers),
    used,
    bytes: replay.bytes,
    records: replay.records,
    tailCut: replay.damaged,
    endsWithCut: replay.skipped.length > 0,
    gaps: replay.gaps,
    tornBytes: replay.skipped.map(({ bytes }) => bytes),
    needless,
    oversized,
    end: replay.end,
  };
}

/** A segment that is mostly full keeps its size, so that it can be recycled. */
function keptBytes(usedBytes: number, fileBytes: number): number {
  const bytes = Math.ceil(usedBytes / BLOCK_BYTES) * BLOCK_BYTES;
  return bytes <= fileBytes / 2 ? bytes : fileBytes;
}

/** The end of the log in its last segment. */
interface LogEnd {
  readonly segment: number;
  /** Where the last batch begins. */
  readonly offset: number;
  /** The last batch and its terminator. */
  readonly bytes: Buffer;
}

/** Prepares a log without gaps for new writes. */
export async function settleLog(
  { needless, oversized, end, tailCut }: ReadLog,
  { files, directory, log }: Pick<RecoveryOptions, "files" | "directory" | "log">,
): Promise<void> {
  // Before the first write, because the disk may be full.
  for (const name of needless) await files.remove(join(directory, name));
  for (const { number, bytes } of oversized) {
    await files.truncate(join(directory, segmentName(number)), bytes).catch((error: unknown) => {
      if (systemCode(error) === undefined) throw error; // otherwise the next checkpoint frees it
    });
  }
  if (!end) return;
  if (tailCut)
    log(
      "the end of the log was cut off, probably after a power cut. The leader will compare the data of this node with the other replicas",
    );
  const { segment, offset, bytes } = end;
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
  readonly gaps: LogGap[] = [];
  /** The damage since the last whole batch. */
  skipped: { readonly text: string; readonly bytes: Buffer }[] = [];

  constructor(options: RecoveryOptions) {
    this.#options = options;
    this.batch = options.from.batch;
    this.position = options.from.position;
  }

  get records(): number {
    return this.position - this.#options.from.position;
  }

  /** @returns the bytes in use, which are all if it is damaged. Undefined if it was only prepared */
  segment(number: number, bytes: Buffer): number | undefined {
    let [last, offset] = [0, 0];
    let isDamaged = false;
    for (;;) {
      const found = readBatch(bytes, offset, number);
      if (found.kind === "end" && offset === 0) return undefined;
      if (found.kind === "batch") {
        this.#take(found.header, found.payload);
        [last, offset] = [offset, found.next];
        continue;
      }
      isDamaged ||= found.kind === "bad";
      const later = found.kind === "bad" ? this.#skip(number, bytes, offset) : undefined;
      if (later === undefined) break;
      offset = later;
    }
    this.end = { segment: number, offset: last, bytes: bytes.subarray(last, offset + HEADER_BYTES) };
    return isDamaged ? bytes.length : offset + HEADER_BYTES;
  }

  #take(header: BatchHeader, payload: Buffer): void {
    if (header.number !== this.batch + 1 || header.position !== this.position) {
      const missing = `batch ${this.batch + 1} is missing, but batch ${header.number} follows in ${segmentName(header.segment)}`;
      this.gaps.push({
        text: this.skipped.at(-1)?.text ?? missing,
        from: this.position,
        to: Math.max(this.position, header.position),
        remains: this.skipped.map(({ bytes }) => bytes),
      });
    }
    if (this.skipped.length > 0) this.skipped = [];
    this.#options.replay(payload, header);
    this.batch = header.number;
    this.position = header.position + header.records;
    this.bytes += payload.length;
  }

  /** @returns where the segment continues, if it does */
  #skip(segment: number, bytes: Buffer, offset: number): number | undefined {
    const later = findLaterBatch(bytes, offset, { segment, number: this.batch + 1 });
    const text = `${segmentName(segment)} is damaged at byte ${offset}`;
    this.skipped.push({ text, bytes: bytes.subarray(offset, later ?? findEnd(bytes, offset)) });
    this.damaged ||= later === undefined;
    bytes.subarray(offset, offset + HEADER_BYTES).fill(0); // so that the damaged batch never becomes whole again
    return later;
  }
}
