// Checks that the log's files have every batch that a running engine has made durable. Unlike
// recovery, it knows where the log ends, so it never takes a damaged last batch for a torn one.
//
// It is a generator that yields after each read, and holds no file open meanwhile.

import { crc32 } from "node:zlib";
import type { Check } from "../table/check.ts";
import { HEADER_BYTES, peekBatch, readBatch } from "./format.ts";
import { segmentName } from "./segments.ts";

const READ_BYTES = 64 * 1024;

export interface CheckedLog {
  /** See `FileLayer.readPart`. */
  readonly read: (segment: number, offset: number, count: number) => Buffer;
  readonly segments: readonly number[];
  /** The last batch that the table has. */
  readonly after: number;
  /** The last batch to check. */
  readonly last: number;
  /** The segments up to this one are from before the start, so they may end with a torn write. */
  readonly recovered: number;
  /** Whether no write has begun after `last`. It would overwrite the terminator. */
  readonly isAtRest: () => boolean;
}

/** @returns the first fault */
export function* checkLog(log: CheckedLog): Check<string | undefined> {
  let batch = log.after;
  /** Where the batches have ended. That is a fault unless a later segment continues them. */
  let gap: string | undefined;
  for (const segment of log.segments) {
    if (batch >= log.last) break;
    const reader = new SegmentReader(log, segment);
    while (batch < log.last && (yield* reader.takeBatch(batch + 1))) batch++;
    if (batch === log.last && !log.isAtRest()) break;
    if (reader.offset > 0) gap = undefined;
    const terminator = log.read(segment, reader.offset, HEADER_BYTES);
    if (readBatch(terminator, 0, segment).kind === "end") continue;
    const fault = `${segmentName(segment)} is unreadable at byte ${reader.offset}`;
    // Recovery overwrites the header of a torn write with zeros.
    if (segment > log.recovered || terminator.some((byte) => byte !== 0)) return gap ?? fault;
    gap ??= fault;
  }
  return batch >= log.last ? undefined : (gap ?? `the log lacks batch ${batch + 1}`);
}

class SegmentReader {
  /** The end of the intact batches. */
  offset = 0;
  readonly #log: CheckedLog;
  readonly #segment: number;
  #window: Buffer = Buffer.alloc(0);
  #windowAt = 0;

  constructor(log: CheckedLog, segment: number) {
    this.#log = log;
    this.#segment = segment;
  }

  /** @returns false unless the next batch is intact, and has this number */
  *takeBatch(number: number): Check<boolean> {
    const batch = peekBatch(yield* this.#from(this.offset, HEADER_BYTES), this.#segment);
    if (batch?.number !== number) return false;
    const end = this.offset + HEADER_BYTES + batch.length;
    let sum = batch.headerSum;
    for (let at = this.offset + HEADER_BYTES; at < end;) {
      const part = (yield* this.#from(at, 1)).subarray(0, end - at);
      if (part.length === 0) return false;
      sum = crc32(part, sum);
      at += part.length;
    }
    if (sum === batch.sum) this.offset = end;
    return sum === batch.sum;
  }

  /** At least `count` bytes, unless the file ends before. */
  *#from(at: number, count: number): Check<Buffer> {
    if (at + count > this.#windowAt + this.#window.length) {
      this.#window = this.#log.read(this.#segment, at, READ_BYTES);
      this.#windowAt = at;
      yield;
    }
    return this.#window.subarray(at - this.#windowAt);
  }
}
