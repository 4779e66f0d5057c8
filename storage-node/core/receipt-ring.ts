// Keeps the receipts of the latest writes in memory, for the next leader (C21). A receipt is text
// that only leaders read. Any of them may be missing, so the oldest are simply overwritten.
//
// They are bytes in a ring of blocks, because the garbage collector would copy as many strings
// again and again. Each entry links to the previous one in its hash bucket.
import { PAGE_BYTES, RECEIPTS_BYTES_MAX } from "../../shared/limits.ts";
import { fnv1a } from "../../shared/model/hash.ts";
import { compare, type Version, ZERO } from "../../shared/model/record.ts";
import type { DataOpOf, ReceiptsResult } from "../../shared/protocol/node-messages.ts";

/** The longest key and receipt fit into one, whatever their characters. */
const BLOCK_BYTES = 128 * 1024;
/** The buckets take as much as one block. */
const BUCKETS = BLOCK_BYTES / Float64Array.BYTES_PER_ELEMENT;
const BLOCKS = RECEIPTS_BYTES_MAX / BLOCK_BYTES - 1;
const UTF8_BYTES_MAX = 3;
/** The offsets of an entry's fields. Its text is the key, followed by the receipt. */
const AT = { previous: 0, number: 8, epoch: 16, hash: 20, textBytes: 24, keyChars: 28, text: 30 } as const;
const NONE = -1;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

export class ReceiptRing {
  /** Each is allocated when it is first used, and so are the buckets. */
  readonly #blocks: DataView[] = [];
  /** By bucket, the position of its newest entry. */
  #newest: Float64Array | undefined;
  /** A position counts all bytes before it, also those that are overwritten. */
  #end = 0;

  add(key: string, origin: Version, receipt: string): void {
    const free = BLOCK_BYTES - (this.#end % BLOCK_BYTES);
    if (AT.text + UTF8_BYTES_MAX * (key.length + receipt.length) > free) this.#end += free;
    const block = this.#blockOf(this.#end);
    const at = this.#end % BLOCK_BYTES;
    const hash = fnv1a(key, 0);
    const { written } = encoder.encodeInto(key + receipt, new Uint8Array(block.buffer, at + AT.text));
    this.#newest ??= new Float64Array(BUCKETS).fill(NONE);
    block.setFloat64(at + AT.previous, this.#newest[hash % BUCKETS] ?? NONE);
    block.setFloat64(at + AT.number, origin[1]);
    block.setUint32(at + AT.epoch, origin[0]);
    block.setUint32(at + AT.hash, hash);
    block.setUint32(at + AT.textBytes, written);
    block.setUint16(at + AT.keyChars, key.length);
    this.#newest[hash % BUCKETS] = this.#end;
    this.#end += AT.text + written;
  }

  page({ key, upTo, since = ZERO }: DataOpOf<"receipts">): ReceiptsResult {
    const receipts: [Version, string][] = [];
    let bytes = 0;
    for (const entry of this.#entriesWith(fnv1a(key, 0))) {
      const origin: Version = [entry.getUint32(AT.epoch), entry.getFloat64(AT.number)];
      if (compare(origin, upTo) > 0) continue;
      const textBytes = entry.getUint32(AT.textBytes);
      const text = decoder.decode(new Uint8Array(entry.buffer, entry.byteOffset + AT.text, textBytes));
      if (text.slice(0, entry.getUint16(AT.keyChars)) !== key) continue;
      if (compare(origin, since) < 0 || bytes >= PAGE_BYTES) break;
      receipts.push([origin, text.slice(key.length)]);
      bytes += AT.text + textBytes;
    }
    return { status: "ok", receipts };
  }

  /** The newest first. */
  *#entriesWith(hash: number): Iterable<DataView> {
    const oldest = Math.max(0, this.#end - BLOCKS * BLOCK_BYTES);
    for (let position = this.#newest?.[hash % BUCKETS] ?? NONE; position >= oldest;) {
      const block = this.#blockOf(position);
      const at = position % BLOCK_BYTES;
      if (block.getUint32(at + AT.hash) === hash) yield new DataView(block.buffer, at);
      position = block.getFloat64(at + AT.previous);
    }
  }

  #blockOf(position: number): DataView {
    return (this.#blocks[Math.floor(position / BLOCK_BYTES) % BLOCKS] ??= new DataView(new ArrayBuffer(BLOCK_BYTES)));
  }
}
