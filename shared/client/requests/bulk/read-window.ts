// Decides how many keys of a client's bulk calls may be read at a time, and how long each may take.
//
// A value's size is unknown until it arrives. The window expects that of the recent ones, so
// thousands of small values need one round trip. Large ones may follow them all the same. So a key
// gets one timeout for each batch that the keys in flight would have needed as large values.
import { types } from "node:util";
import { CONDITIONS, givenOf } from "../../../protocol/atomic.ts";
import { Entry } from "../../values/entry.ts";
import type { DeleteOptions, PutOptions } from "../../values/options.ts";

/** A batch: the size of the values that are being written or read, in bytes or UTF-16 units. */
export const BATCH_UNITS = 4 * 1024 * 1024;
/** What reading a large value counts as. The replicas omit it, but still verify its checksum. */
export const READ_UNITS = 32 * 1024;
/** The same for an update for which the leader fetches the whole value. */
const FETCH_UNITS = 256 * 1024;
const READS_MAX = 2_048;
/** The weight of one result in the moving average. */
const SMOOTHING = 1 / 64;

/** What a put or delete with these options reads, if the value is large. */
export function unitsReadBy(op: "put" | "delete", options: (PutOptions & DeleteOptions) | null): number {
  const given = (names: readonly string[]): boolean => givenOf(options ?? {}, names).length > 0;
  if (given(["ifValue", "previous"])) return FETCH_UNITS;
  return given([...CONDITIONS, "keepTtl"]) || (op === "delete" && options?.found !== false) ? READ_UNITS : 0;
}

/** The size of `ifValue`, which is sent with every key. */
export function unitsSentBy(options: Pick<PutOptions, "ifValue"> | null): number {
  return sizeOf(options?.ifValue);
}

/** In bytes or UTF-16 units. 0 for an invalid value, which `put` rejects. */
export function sizeOf(value: unknown): number {
  if (types.isUint8Array(value)) return value.byteLength;
  return typeof value === "string" ? value.length : 0;
}

export class ReadWindow {
  #reads = 0;
  #unitsIfLarge = 0;
  #averageUnits = 0;

  /** What the reads in flight count as. */
  get units(): number {
    return this.#reads >= READS_MAX ? BATCH_UNITS : Math.min(this.#unitsIfLarge, this.#reads * this.#averageUnits);
  }

  /**
   * @param keys Of its call, if known. Those that start later compete with it, too.
   * @returns how many timeouts the read may take
   */
  begin(unitsIfLarge: number, keys: number): number {
    this.#reads++;
    this.#unitsIfLarge += unitsIfLarge;
    return Math.ceil(Math.max(this.#unitsIfLarge, Math.min(keys, READS_MAX) * unitsIfLarge) / BATCH_UNITS);
  }

  /** @param result Of a get, put or delete. Without a value, it counts as small. */
  end(unitsIfLarge: number, result: unknown): void {
    this.#reads--;
    this.#unitsIfLarge -= unitsIfLarge;
    this.#averageUnits += (sizeOf(valueIn(result)) - this.#averageUnits) * SMOOTHING;
  }
}

function valueIn(result: unknown): unknown {
  if (result instanceof Entry) return result.isText ? result.text() : result.bytes;
  return (result as { readonly previous?: unknown } | null | undefined)?.previous;
}
