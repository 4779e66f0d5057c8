// Trailing payloads: a large value follows its line as raw bytes, which avoids the cost of JSON.
//
//   {"id":7,"status":"ok","version":[3,9],"text":true,"bytesBehind":65536}\n<65,536 bytes>{"id":8,…
//
// Only clients that ask for it get such lines, and only from storage nodes.

/** A message with a payload. On the wire, the field holds the payload's length. */
export interface TrailingPayload {
  /** Whether the bytes are text. The receiver then gets a string. */
  readonly text?: boolean;
  readonly bytesBehind: Uint8Array;
}

export function hasPayload(message: object): message is TrailingPayload {
  return (message as Partial<TrailingPayload>).bytesBehind !== undefined;
}

// Payloads use a buffer pool. Allocating for each value would keep the garbage collector busy for a
// third of the time.

/** Larger values bypass the pool. */
const BUFFER_BYTES_MAX = 256 * 1024;
const BUFFER_BYTES_MIN = 16 * 1024;
/** For each size. */
const UNUSED_MAX = 64;
/** By size. These are powers of two, so a value that waits for a slow client wastes at most half. */
const unused = new Map<number, ArrayBufferLike[]>();
const lent = new WeakSet<ArrayBufferLike>();

/** Takes an uninitialized buffer from the pool. */
export function borrowBuffer(length: number): Uint8Array {
  if (length > BUFFER_BYTES_MAX) return new Uint8Array(length);
  let size = BUFFER_BYTES_MIN;
  while (size < length) size *= 2;
  const buffer = unused.get(size)?.pop() ?? new ArrayBuffer(size);
  lent.add(buffer);
  return new Uint8Array(buffer, 0, length);
}

/** Returns a buffer to the pool. Does nothing if it did not come from `borrowBuffer`. */
export function releaseBuffer({ buffer }: Uint8Array): void {
  if (!lent.delete(buffer)) return;
  const ofSize = unused.get(buffer.byteLength) ?? [];
  if (ofSize.length < UNUSED_MAX) ofSize.push(buffer);
  unused.set(buffer.byteLength, ofSize);
}
