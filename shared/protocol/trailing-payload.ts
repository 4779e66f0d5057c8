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
const BUFFER_BYTES = 256 * 1024;
const UNUSED_MAX = 64;
const unused: ArrayBufferLike[] = [];
const lent = new WeakSet<ArrayBufferLike>();

/** Takes an uninitialized buffer from the pool. */
export function borrowBuffer(length: number): Uint8Array {
  if (length > BUFFER_BYTES) return new Uint8Array(length);
  const buffer = unused.pop() ?? new ArrayBuffer(BUFFER_BYTES);
  lent.add(buffer);
  return new Uint8Array(buffer, 0, length);
}

/** Returns a buffer to the pool. Does nothing if it did not come from `borrowBuffer`. */
export function releaseBuffer({ buffer }: Uint8Array): void {
  if (lent.delete(buffer) && unused.length < UNUSED_MAX) unused.push(buffer);
}
