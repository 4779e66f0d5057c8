// A reusable scratch buffer. Allocating fresh memory takes several times as long as copying a large
// value into it.

/** Larger requests are allocated separately. */
const BYTES_MAX = 2 * 1024 * 1024;

export class Scratch {
  #buffer = Buffer.alloc(0);

  /** Returns a buffer of this length. Its contents are valid until the next call. */
  take(length: number): Buffer {
    if (length > BYTES_MAX) return Buffer.allocUnsafeSlow(length);
    if (length > this.#buffer.length) this.#buffer = Buffer.allocUnsafeSlow(Math.min(BYTES_MAX, 2 * length));
    return this.#buffer.subarray(0, length);
  }
}
