// Groups a stream of entries into batches, bounded by count and by bytes.
import { valueWeight } from "../../shared/model/record.ts";
import type { SavedEntry } from "./command.ts";

/** A batch ends with the entry that reaches one of the limits. */
export async function* batchesOf(
  entries: AsyncIterable<SavedEntry>,
  limits: { readonly keys: number; readonly bytes: number },
): AsyncGenerator<readonly SavedEntry[]> {
  let batch: SavedEntry[] = [];
  let bytes = 0;
  for await (const entry of entries) {
    batch.push(entry);
    bytes += entry.key.length + valueWeight(entry.value);
    if (batch.length < limits.keys && bytes < limits.bytes) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}
