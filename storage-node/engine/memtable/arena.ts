// An arena allocator for encoded values, outside the JavaScript heap. It is freed as a whole.

const CHUNK_BYTES = 256 * 1024;
/** Larger values get a chunk of their own. */
const SHARED_BYTES_MAX = 16 * 1024;

export class Arena {
  readonly #chunks: Buffer[] = [];
  /** The chunk that is being filled, and how much of it is used. */
  #current = -1;
  #used = CHUNK_BYTES;
  /** Where the last reservation begins in its chunk. */
  at = 0;

  chunk(number: number): Buffer {
    return this.#chunks[number] as Buffer;
  }

  /** Allocates space for a value and sets `at`. Returns the number of its chunk. */
  reserve(bytes: number): number {
    if (bytes > SHARED_BYTES_MAX) {
      this.at = 0;
      return this.#chunks.push(Buffer.allocUnsafeSlow(bytes)) - 1;
    }
    if (this.#used + bytes > CHUNK_BYTES) {
      this.#current = this.#chunks.push(Buffer.allocUnsafeSlow(CHUNK_BYTES)) - 1;
      this.#used = 0;
    }
    this.at = this.#used;
    this.#used += bytes;
    return this.#current;
  }
}
