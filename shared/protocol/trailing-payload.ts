// Bytes that follow a line: a large value, which costs less without JSON.
//
//   {"id":7,"status":"ok","version":[3,9],"text":true,"bytesBehind":65536}\n<65,536 bytes>{"id":8,…
//
// Only clients that ask for it get such lines, and only from storage nodes.

/** A message with bytes. Its line has their length in place of them. */
export interface BytesBehind {
  /** Whether the bytes are text. The receiver then gets a string. */
  readonly text?: boolean;
  readonly bytesBehind: Uint8Array;
}

export function hasBytesBehind(message: object): message is BytesBehind {
  return (message as Partial<BytesBehind>).bytesBehind !== undefined;
}

// While such bytes are sent or received, they are in memory that is used again and again. Fresh
// memory for each value would keep the garbage collector busy for a third of the time.

/** Larger values get memory of their own. */
const BUFFER_BYTES = 256 * 1024;
const UNUSED_MAX = 64;
const unused: ArrayBufferLike[] = [];
const lent = new WeakSet<ArrayBufferLike>();

/** Memory with any content. */
export function lend(length: number): Uint8Array {
  if (length > BUFFER_BYTES) return new Uint8Array(length);
  const buffer = unused.pop() ?? new ArrayBuffer(BUFFER_BYTES);
  lent.add(buffer);
  return new Uint8Array(buffer, 0, length);
}

/** Nobody needs these bytes any more. Does nothing if they were not lent. */
export function giveBack({ buffer }: Uint8Array): void {
  if (lent.delete(buffer) && unused.length < UNUSED_MAX) unused.push(buffer);
}
