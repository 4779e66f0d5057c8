// Reads keys and values in the two buffers that lmdb-js shares among all tables. Its "binary"
// encoding allocates a copy of each, which would take most of the time of a range read.
//
// lmdb-js sets the `length` property of the buffer for values to the size of the value. Since
// Node 24, methods such as `subarray` ignore that property. So we use views of the right length.

import type { Body } from "../codec.ts";
import { ViewCache } from "../views.ts";
import { CRC_BYTES, tableBody } from "./format.ts";

/** Small copies share a buffer of this size, which is garbage once they all are. */
const SLAB_BYTES = 16 * 1024;

let keyViews: ViewCache | undefined;
let valueViews: ViewCache | undefined;
let slab = Buffer.alloc(0);
let slabEnd = 0;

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

/** @throws Error if the checksum is wrong */
export function checkedBody(key: Buffer, value: Buffer, valueBytes: number): Body {
  if (valueViews?.buffer !== value) valueViews = new ViewCache(value, CRC_BYTES);
  return tableBody(key, value, valueViews.upTo(valueBytes));
}

/** @param body From `checkedBody`. */
export function copyOf({ bytes }: Body): Body {
  if (bytes.length > SLAB_BYTES / 2) return { bytes: Buffer.from(bytes), start: 0, end: bytes.length };
  if (slabEnd + bytes.length > slab.length) {
    slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
    slabEnd = 0;
  }
  const start = slabEnd;
  slab.set(bytes, start);
  slabEnd += bytes.length;
  return { bytes: slab, start, end: slabEnd };
}
