// Caches views of one buffer that share their start. Creating a view costs as much as encoding a
// key, or as the checksum of a small value.

/** Longer views are not cached. */
const KEPT_BYTES_MAX = 1024;

export class ViewCache {
  readonly buffer: Buffer;
  readonly #start: number;
  readonly #views: (Buffer | undefined)[] = [];

  constructor(buffer: Buffer, start = 0) {
    this.buffer = buffer;
    this.#start = start;
  }

  /** @param end An offset in the buffer. */
  upTo(end: number): Buffer {
    return end > KEPT_BYTES_MAX ? this.#view(end) : (this.#views[end] ??= this.#view(end));
  }

  #view(end: number): Buffer {
    const { buffer, byteOffset } = this.buffer;
    return Buffer.from(buffer, byteOffset + this.#start, Math.max(0, end - this.#start));
  }
}
