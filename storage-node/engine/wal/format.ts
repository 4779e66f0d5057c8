// The on-disk format of the write-ahead log. A segment is a sequence of batches and a terminator:
//
//   [magic 4][segment 4][batch number 6][records before it 6]
//   [records 4][payload length 4][CRC-32 4][payload …]
//
// The terminator is a header without payload. It shares one write with the batch before it, so it
// always shows where the log ends. Anything else in its place is damage. The bytes after it
// are zeros or left over from an older segment, and are ignored.
//
// The checksum covers the header and the payload. The header has the numbers of the segment and of
// the batch, so an old batch in a reused file never passes for a new one.

import { crc32 } from "node:zlib";

/** Size of a header, and of a terminator. */
export const HEADER_BYTES = 32;

const CRC_AT = 28;
const BATCH_MAGIC = 0x48_46_42_31; // HFB1
const END_MAGIC = 0x48_46_45_31; // HFE1

export interface BatchHeader {
  readonly segment: number;
  /** Batches are numbered from 1, without gaps across segments. */
  readonly number: number;
  /** Number of records in all batches before this one. */
  readonly position: number;
  /** Number of records in this batch. */
  readonly records: number;
}

/** What is found at an offset of a segment. */
type BatchOrEnd =
  | { readonly kind: "batch"; readonly header: BatchHeader; readonly payload: Buffer; readonly next: number }
  | { readonly kind: "end" }
  | { readonly kind: "bad" };

/**
 * Adds the header and the terminator to a batch. The payload must begin at `HEADER_BYTES` and end
 * at `end`, with space for the terminator after it. The first `end + HEADER_BYTES` bytes are then
 * ready to be written.
 */
export function sealBatch(bytes: Buffer, end: number, header: BatchHeader): void {
  putHeader(bytes, 0, BATCH_MAGIC, header, end - HEADER_BYTES);
  const terminator = {
    segment: header.segment,
    number: header.number + 1,
    position: header.position + header.records,
    records: 0,
  };
  putHeader(bytes, end, END_MAGIC, terminator, 0);
}

/** A segment without batches: just the terminator. */
export function emptySegment(segment: number): Buffer {
  const bytes = Buffer.alloc(HEADER_BYTES);
  putHeader(bytes, 0, END_MAGIC, { segment, number: 0, position: 0, records: 0 }, 0);
  return bytes;
}

function putHeader(bytes: Buffer, at: number, magic: number, header: BatchHeader, length: number): void {
  bytes.writeUInt32BE(magic, at);
  bytes.writeUInt32BE(header.segment, at + 4);
  bytes.writeUIntBE(header.number, at + 8, 6);
  bytes.writeUIntBE(header.position, at + 14, 6);
  bytes.writeUInt32BE(header.records, at + 20);
  bytes.writeUInt32BE(length, at + 24);
  bytes.writeUInt32BE(checksum(bytes, at, length), at + CRC_AT);
}

function checksum(bytes: Buffer, at: number, length: number): number {
  const head = crc32(bytes.subarray(at, at + CRC_AT));
  return length === 0 ? head : crc32(bytes.subarray(at + HEADER_BYTES, at + HEADER_BYTES + length), head);
}

/** For a reader that takes the payload in parts. Its CRC-32 continues `headerSum`, and must be `sum`. */
export function peekBatch(
  bytes: Buffer,
  segment: number,
): Readonly<Record<"number" | "length" | "headerSum" | "sum", number>> | undefined {
  if (bytes.length < HEADER_BYTES || bytes.readUInt32BE(0) !== BATCH_MAGIC || bytes.readUInt32BE(4) !== segment)
    return undefined;
  const [number, length] = [bytes.readUIntBE(8, 6), bytes.readUInt32BE(24)];
  return { number, length, headerSum: checksum(bytes, 0, 0), sum: bytes.readUInt32BE(CRC_AT) };
}

/** The payload is a view into `bytes`. */
export function readBatch(bytes: Buffer, offset: number, segment: number): BatchOrEnd {
  if (offset + HEADER_BYTES > bytes.length) return { kind: "bad" };
  const magic = bytes.readUInt32BE(offset);
  if ((magic !== BATCH_MAGIC && magic !== END_MAGIC) || bytes.readUInt32BE(offset + 4) !== segment)
    return { kind: "bad" };
  const length = bytes.readUInt32BE(offset + 24);
  const next = offset + HEADER_BYTES + length;
  if (next > bytes.length || bytes.readUInt32BE(offset + CRC_AT) !== checksum(bytes, offset, length))
    return { kind: "bad" };
  if (magic === END_MAGIC) return { kind: "end" };
  const header: BatchHeader = {
    segment,
    number: bytes.readUIntBE(offset + 8, 6),
    position: bytes.readUIntBE(offset + 14, 6),
    records: bytes.readUInt32BE(offset + 20),
  };
  return { kind: "batch", header, payload: bytes.subarray(offset + HEADER_BYTES, next), next };
}

/**
 * Where the next intact batch with a higher number begins. If there is one, the damage before it is
 * corruption and not a torn write.
 */
export function findLaterBatch(
  bytes: Buffer,
  offset: number,
  { segment, number }: { segment: number; number: number },
): number | undefined {
  const start = headerStart(BATCH_MAGIC, segment);
  for (let at = bytes.indexOf(start, offset); at >= 0; at = bytes.indexOf(start, at + 1)) {
    const found = readBatch(bytes, at, segment);
    if (found.kind === "batch" && found.header.number > number) return at;
  }
  return undefined;
}

/** Where the segment's own bytes end at the latest: at a terminator, or a batch of an older one. */
export function findEnd(bytes: Buffer, offset: number): number {
  const start = headerStart(END_MAGIC, 0).subarray(0, 2); // the same for a batch
  for (let at = bytes.indexOf(start, offset); at >= 0; at = bytes.indexOf(start, at + 1)) {
    if (at + HEADER_BYTES <= bytes.length && readBatch(bytes, at, bytes.readUInt32BE(at + 4)).kind !== "bad") return at;
  }
  return bytes.length;
}

function headerStart(magic: number, segment: number): Buffer {
  const start = Buffer.alloc(8);
  start.writeUInt32BE(magic, 0);
  start.writeUInt32BE(segment, 4);
  return start;
}
