// Finds the highest epoch that a backup folder has seen, so that a new store can begin above it.
//
// Every file counts, because a store that goes back to older data also goes back to a lower epoch.
// That begins a new chain, so the end of each file has its highest epoch.
//
// Checksums are not verified: they fail for all marks behind a damaged byte, whose epochs were still
// used. Unreadable files are skipped, because damage outside its chain must not stop a restore.
import { stat } from "node:fs/promises";
import path from "node:path";
import { parseCursor } from "../../../shared/protocol/cursor.ts";
import type { Mark } from "../snapshot.ts";
import { MARK_BYTES_MAX, parseMark } from "./format.ts";
import { type FolderReader, isSystemError } from "./reader.ts";
import { BLOCK_BYTES } from "./verify-file.ts";

/** @param restored It counts even if retention has deleted its file meanwhile. */
export async function highestEpochIn(reader: FolderReader, restored: Mark): Promise<number> {
  let highest = epochOf(restored) ?? 0;
  for (const { name, isCompressed } of await reader.files()) {
    try {
      if (!isCompressed) highest = Math.max(highest, await lastEpochIn(reader, name));
    } catch (error) {
      if (!isSystemError(error)) throw error;
    }
  }
  return highest;
}

/** 0 if the file has no mark. */
async function lastEpochIn(reader: FolderReader, name: string): Promise<number> {
  const { size } = await stat(path.join(reader.folder, name));
  for (let end = size; end > 0; end -= BLOCK_BYTES) {
    // The blocks overlap, so that each mark is whole in one of them.
    const bytes = await reader.read(name, Math.max(0, end - BLOCK_BYTES), BLOCK_BYTES + MARK_BYTES_MAX);
    const lines = bytes.toString("latin1").split("\n");
    const epochs = lines.flatMap((line) => epochOf(parseMark(line)?.mark) ?? []);
    if (epochs.length > 0) return Math.max(...epochs);
  }
  return 0;
}

function epochOf(mark: Mark | undefined): number | undefined {
  return mark && parseCursor(mark.cursor)?.version[0];
}
