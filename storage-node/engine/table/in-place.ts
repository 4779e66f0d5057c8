// Reads keys and values in the two buffers that lmdb-js shares among all tables. Its "binary"
// encoding allocates a copy of each, which would take most of the time of a range read.
//
// lmdb-js sets the `length` property of the buffer for values to the size of the value. Since
// Node 24, methods such as `subarray` ignore that property. So we use views of the right length.

import { crc32 } from "node:zlib";
import { type Body, LazyEntry, RecordWriter } from "../codec.ts";
import { ViewCache } from "../views.ts";
import { CRC_BYTES } from "./format.ts";

/** Small copies share a buffer of this size, which is garbage once they all are. */
const SLAB_BYTES = 16 * 1024;
/**
 * The little-endian word whose CRC-32 is 0. A CRC is linear, so bytes that are followed by their
 * CRC xor this word have the CRC 0, as no bytes do.
 */
const CRC_RESET = 0x6d_d9_0a_9d;

let keyViews: ViewCache | undefined;
let valueViews: ViewCache | undefined;
let slab = new RecordWriter(0);

/** Options of a database whose keys and values are valid until the next read from LMDB. */
export const IN_PLACE = {
  keyEncoder: {
    writeKey(key: Buffer, target: Buffer, start: number): number {
      target.set(key, start);
      return start + key.length;
    },
    /** @param start Always the same. */
    readKey(source: Buffer, start: number, end: number): Buffer {
      if (keyViews?.buffer !== source) keyViews = new ViewCache(source, start);
      return keyViews.upTo(end);
    },
  },
  encoder: {
    encode: (value: Buffer): Buffer => value,
    /** A large value can be a plain view of the table's map. */
    decode: (bytes: Uint8Array, end: number): Body => ({
      bytes: Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, end),
      start: CRC_BYTES,
      end,
    }),
  },
};

/** A view of a value without its checksum. */
export function bodyBytesOf(value: Buffer, valueBytes: number): Buffer {
  if (valueViews?.buffer !== value) valueViews = new ViewCache(value, CRC_BYTES);
  return valueViews.upTo(valueBytes);
}

/**
 * Copies the first records of a range, each as `[key][body][checksum ^ CRC_RESET]`. One call then
 * verifies all of them, which is much cheaper than a call for each.
 * @throws Error if a checksum is wrong
 */
export function checkedEntries(range: Iterable<{ key: Buffer; value: Body }>, limit: number): LazyEntry[] {
  const entries: LazyEntry[] = [];
  let writer = slab;
  let first = writer.length;
  for (const { key, value } of range) {
    if (value.end <= CRC_BYTES) throw new Error("a record of the table is cut short");
    const bytes = key.length + value.end;
    if (writer.length + bytes > writer.buffer.length) {
      verify(writer, first);
      writer = new RecordWriter(Math.max(SLAB_BYTES, bytes));
      first = 0;
      if (bytes <= SLAB_BYTES) slab = writer;
    }
    writer.bytes(key);
    const start = writer.length;
    writer.bytes(bodyBytesOf(value.bytes, value.end));
    const { buffer, length: end } = writer;
    writer.length = buffer.writeInt32LE(value.bytes.readInt32BE(0) ^ CRC_RESET, end);
    if (entries.push(new LazyEntry(userKeyOf(key), { bytes: buffer, start, end })) >= limit) break;
  }
  verify(writer, first);
  return entries;
}

/** Without the name of an encoding, `toString` skips its lookup. */
export function userKeyOf(tableKey: Buffer): string {
  return tableKey.toString(undefined, 2);
}

function verify({ buffer, length }: RecordWriter, start: number): void {
  if (length > start && crc32(buffer.subarray(start, length)) !== 0)
    throw new Error("a record of the table fails its checksum");
}
