// Estimates the memory of JSON that waits as objects: an answer, or the body of a request.

/** An object or an array, without its contents. */
const OBJECT_BYTES = 64;
/** A field or an element, without the characters of a string. */
const FIELD_BYTES = 24;

/** The answers for many watchers or subscribers share their lists. Only the first pays for one. */
const ANSWERED_LISTS = new WeakSet<object>();

/**
 * @param counted Lists that cost nothing, to which it adds those of `json`. Not for a client's JSON:
 *   a WeakSet gets very slow at millions of entries.
 */
export function parsedBytes(json: unknown, counted?: WeakSet<object>): number {
  let bytes = 0;
  // Not recursive, because a client chooses the depth.
  for (const parts = [json]; parts.length > 0;) {
    const part = parts.pop();
    bytes += FIELD_BYTES;
    if (typeof part === "string") bytes += part.length;
    else if (ArrayBuffer.isView(part)) bytes += part.byteLength;
    else if (typeof part === "object" && part !== null && !counted?.has(part)) {
      if (Array.isArray(part)) counted?.add(part);
      bytes += OBJECT_BYTES;
      for (const field of Object.values(part)) parts.push(field);
    }
  }
  return bytes;
}

/** Like `parsedBytes`. Concurrent gets of a key are answered in a row, and share their value. */
export function nextAnswerBytes(previous: object | undefined, answer: object): number {
  const { value, version } = answer as Got;
  const before = previous as Got | undefined;
  const isShared = value !== undefined && version === before?.version && value === before?.value;
  return parsedBytes(isShared ? { ...answer, value: null } : answer, ANSWERED_LISTS);
}

interface Got {
  readonly value?: unknown;
  readonly version?: unknown;
}
