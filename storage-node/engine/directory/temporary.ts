// The files of a node whose data ends with its process. It is the usual engine, but its log is
// discarded, and its table is a file without a name, which the system frees even after a kill.
//
// Windows cannot delete an open file, so there the table goes when it is closed.

import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { IS_WINDOWS } from "../../../shared/process/windows.ts";
import { removeDirectory } from "../../../shared/process/file-system.ts";
import { rmSync } from "../../../shared/process/stat-calls.ts";
import { type DurableFile, type FileLayer, realFiles } from "../wal/files.ts";
import { type DiskEngineOptions, type EngineParts, openParts } from "./data-directory.ts";

const done = (): Promise<void> => Promise.resolve();
const DISCARDED: DurableFile = { write: done, writeBlocking: () => {}, close: done };

/**
 * @param options `directory`: where the table takes its space.
 * @throws an error of the system
 */
export async function openTemporaryParts(options: DiskEngineOptions): Promise<EngineParts> {
  const directory = mkdtempSync(join(options.directory, "holdfast-"));
  const remove = (): Promise<void> => removeDirectory(directory);
  try {
    const parts = await openParts({ ...options, directory, files: discardingFiles(options.directory) });
    parts.table.keepFileOpen();
    await parts.lock.release();
    if (!IS_WINDOWS) rmSync(directory, { recursive: true });
    return { ...parts, lock: { release: IS_WINDOWS ? remove : done } };
  } catch (error) {
    await remove();
    throw error;
  }
}

/** @param volume A directory on the file system of the table. */
function discardingFiles(volume: string): FileLayer {
  return {
    makeDirectory: done,
    names: () => Promise.resolve([]),
    read: (path) => Promise.reject(Object.assign(new Error(`${path} was discarded`), { code: "ENOENT" })),
    open: () => Promise.resolve(DISCARDED),
    truncate: done,
    rename: done,
    remove: done,
    syncDirectory: done,
    identity: (path) => Promise.resolve(path),
    freeBytes: () => realFiles.freeBytes(volume),
    volumeBytes: () => realFiles.volumeBytes(volume),
  };
}
