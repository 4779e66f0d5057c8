// Keeps the checked rows of an import until they are stored: in batches, as JSON, outside the heap.
// So a check that fits in the heap leaves all of it to the inserts.
import type { PlainRecord } from "../../records/stored-collection.ts";

/** After an interruption, the outcome of this many rows is unknown. */
const BATCH_ROWS = 1_000;
const BATCH_BYTES = 4 * 1024 * 1024;

export interface PlannedRow {
  readonly place: string;
  /** It already has its id, so a repeated insert cannot double it. */
  readonly record: PlainRecord;
  /** What the schema has got, if there is one. */
  readonly given?: PlainRecord | undefined;
}

export class PlannedRows {
  length = 0;
  /** Each row is followed by a comma. */
  readonly #batches: Buffer[] = [];
  #open: Buffer[] = [];
  #openBytes = 0;

  add(row: PlannedRow): void {
    const json = Buffer.from(`${JSON.stringify(row)},`);
    this.length++;
    this.#openBytes += json.length;
    if (this.#open.push(json) === BATCH_ROWS || this.#openBytes >= BATCH_BYTES) this.#closeBatch();
  }

  /** Releases each batch that it yields. */
  *takeBatches(): Generator<PlannedRow[]> {
    if (this.#open.length > 0) this.#closeBatch();
    for (let batch = this.#batches.shift(); batch; batch = this.#batches.shift())
      yield JSON.parse(`[${batch.subarray(0, -1).toString()}]`) as PlannedRow[];
  }

  #closeBatch(): void {
    this.#batches.push(Buffer.concat(this.#open));
    [this.#open, this.#openBytes] = [[], 0];
  }
}
