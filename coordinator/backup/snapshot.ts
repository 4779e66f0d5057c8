// The content of a backup, as the follower writes it and a restore reads it. This file is pure, so
// the shell's commands can import it.
import type { Application } from "../../shared/model/applications.ts";
import { valueWeight, type WireValue } from "../../shared/model/record.ts";

/** A consistent point in a backup. `follow` writes it after the changes that it covers. */
export interface Mark {
  readonly at: string;
  readonly cursor: string;
}

export interface SavedEntry {
  readonly key: string;
  readonly value: WireValue;
  /** In ms since 1970. */
  readonly expiresAt?: number;
}

/** The content of a backup at a point in time. */
export interface Snapshot {
  /** The last mark before the requested time. `gapMs` is the distance between the two. */
  readonly mark: Mark;
  readonly gapMs: number;
  /** Whether the backup ends with this mark, or a gap follows it. */
  readonly isLast: boolean;
  readonly has: (key: string) => boolean;
  /** Each entry once. Reads the files again. @throws UsageError if they have changed */
  readonly entries: () => AsyncGenerator<SavedEntry, void>;
  /** The newest table of the backup, whatever the time is. @throws UsageError if it is damaged */
  readonly applications: () => Promise<SavedApplications | undefined>;
  /** Of all marks in the folder, whatever the time is. */
  readonly highestEpoch: () => Promise<number>;
}

export interface SavedApplications {
  /** When the follower wrote the table. */
  readonly at: string;
  readonly applications: readonly Application[];
}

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
