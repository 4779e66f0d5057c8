// The large collections that the port has used last, so that a command need not decode them again.
//
// Every command still reads its key from the cluster, with its own token. A kept collection is used
// only if that read returns the text that it belongs to, so nothing ever has to invalidate one.
// The read does not have to transfer that text again (known-text.ts).
//
// A kept collection is immutable: readers share it, and a writer gets a draft of its own. They use
// only the memory that clients leave of the port's budget.
import { KnownText } from "../../../shared/client/requests/reads/known-text.ts";
import type { MemoryBudget } from "../../../shared/net/memory-budget.ts";
import { replyBytes } from "../resp.ts";
import { ordered } from "./member-order.ts";
import { copyOf, decodeValue, type Stored, type Value } from "./values.ts";

/** A shorter text takes less time to decode than to read from the cluster. */
export const KEPT_CHARS_MIN = 2 * 1024;
/** For all tokens together. */
export const KEPT_BYTES_MAX = 64 * 1024 * 1024;

export interface Decoded {
  readonly value: Value;
  /** See `replyBytes`. */
  readonly bytes: number;
}

interface Kept extends Decoded {
  readonly known: KnownText;
}

/** All keys are those of the cluster, with an application's prefix. */
export class KeptCollections {
  readonly #memory: MemoryBudget;
  /** The least recently used comes first. */
  readonly #kept = new Map<string, Kept>();
  #heapBytes = 0;

  constructor(memory: MemoryBudget) {
    this.#memory = memory;
    memory.onGrowth = () => this.#evict();
  }

  /** For the next read of the key. */
  known(key: string): KnownText | undefined {
    return this.#kept.get(key)?.known;
  }

  /** Decodes what a read has returned. The caller must not change the value. */
  shared(key: string, stored: Stored): Decoded {
    const kept = this.#kept.get(key);
    if (kept?.known.text === stored) return this.#add(key, kept);
    return this.keep(key, decodeValue(stored), stored);
  }

  /** The same for a caller that may change the value. */
  draft(key: string, stored: Stored): Decoded {
    const { value, bytes } = this.shared(key, stored);
    return { value: copyOf(value), bytes };
  }

  /** Keeps a value if it is a large collection. The caller must not change it any more. */
  keep(key: string, value: Value, stored: Stored): Decoded {
    const bytes = replyBytes(value);
    if (typeof value !== "string" && typeof stored === "string" && stored.length >= KEPT_CHARS_MIN)
      return this.#add(key, { value: ordered(value), bytes, known: new KnownText(stored) });
    this.drop(key);
    return { value, bytes };
  }

  drop(key: string): void {
    const kept = this.#kept.get(key);
    if (kept === undefined) return;
    this.#kept.delete(key);
    this.#heapBytes -= heapBytesOf(kept);
  }

  #add(key: string, kept: Kept): Kept {
    this.drop(key);
    this.#kept.set(copyOfKey(key), kept);
    this.#heapBytes += heapBytesOf(kept);
    this.#evict();
    return kept;
  }

  #evict(): void {
    const bytesMax = Math.min(KEPT_BYTES_MAX, this.#memory.spareBytes);
    for (const oldest of this.#kept.keys()) {
      if (this.#heapBytes <= bytesMax) return;
      this.drop(oldest);
    }
  }
}

/** A slice keeps its whole request in memory, and on Node.js 24 so does its `structuredClone`. */
function copyOfKey(key: string): string {
  return Buffer.from(key, "utf16le").toString("utf16le");
}

/** A character takes up to two bytes, and a short member three times what it counts in a reply. */
function heapBytesOf({ known, bytes }: Kept): number {
  return 2 * known.text.length + 3 * bytes;
}
