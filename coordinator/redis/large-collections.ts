// The collections that have reached half of the size limit, for the port's metrics.
//
// Commands at this port add them. Each scrape reads the fullest ones again, because they can also
// expire, or be changed by another port.
import { COLLECTION_TAG } from "../../shared/model/collection-text.ts";
import type { Store } from "./store.ts";

/** From this share of the limit on, a collection is large. */
const LARGE_RATIO = 0.5;
/** Bounds the series of the metric, and the reads of a scrape. */
const SHOWN_MAX = 10;
/** These take the place of shown ones that shrink. */
const KNOWN_MAX = 1_000;
/** A scrape also has to end while the cluster is down. */
const READ_TIMEOUT_MS = 2_000;

export class LargeCollections {
  readonly #kv: Store;
  readonly #bytesMax: () => number;
  /** By key of the cluster. Each write makes a new entry, which a slower read must not replace. */
  readonly #known = new Map<string, { readonly ratio: number }>();
  #reading: Promise<unknown> | undefined;

  /** @param kv Can read the keys of all applications. */
  constructor(kv: Store, bytesMax: () => number) {
    this.#kv = kv;
    this.#bytesMax = bytesMax;
  }

  get bytesMax(): number {
    return this.#bytesMax();
  }

  /** The share of the limit that a stored value takes. 0 unless it is a large collection. */
  ratioOf(stored: string | Uint8Array): number {
    if (typeof stored !== "string" || !stored.startsWith(COLLECTION_TAG)) return 0;
    const ratio = Buffer.byteLength(stored) / this.bytesMax;
    return ratio < LARGE_RATIO ? 0 : ratio;
  }

  /** Keeps the fullest ones. */
  add(key: string, ratio: number): void {
    this.#known.set(key, { ratio });
    if (this.#known.size <= KNOWN_MAX) return;
    for (const [smallest] of this.#sorted().slice(KNOWN_MAX)) this.#known.delete(smallest);
  }

  /** Their current shares of the limit, or the last known ones if the cluster does not answer. */
  async measure(): Promise<ReadonlyMap<string, number>> {
    const shown = (): [string, number][] => this.#sorted().slice(0, SHOWN_MAX);
    this.#reading ??= Promise.allSettled(shown().map(([key]) => this.#read(key))).finally(() => {
      this.#reading = undefined;
    });
    await this.#reading;
    return new Map(shown());
  }

  /** The fullest first. */
  #sorted(): [key: string, ratio: number][] {
    return Array.from(this.#known, ([key, { ratio }]): [string, number] => [key, ratio]).sort(([, a], [, b]) => b - a);
  }

  async #read(key: string): Promise<void> {
    const before = this.#known.get(key);
    const entry = await this.#kv.get(key, { timeoutMs: READ_TIMEOUT_MS });
    if (this.#known.get(key) !== before) return;
    const ratio = entry?.isText === true ? this.ratioOf(entry.text()) : 0;
    if (ratio === 0) this.#known.delete(key);
    else this.#known.set(key, { ratio });
  }
}
