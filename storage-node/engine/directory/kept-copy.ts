// Copies a stopped node's files into `before-restored-1`, where they stay until the operator deletes
// them (M13). The folder gets its name once it is complete and durable. It has a note with the name
// of the loss, so that no restart copies the files a second time.

import { constants, existsSync, readdirSync } from "node:fs";
import { copyFile, mkdir, open, readdir, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import { ASIDE, POSITION_FILE } from "../../../shared/process/data-directory.ts";
import { removeDirectory, renameFile, syncDirectory } from "../../../shared/process/file-system.ts";
import { attempt, giveToOwner, writeForOwner } from "../../../shared/process/ownership.ts";
import { readFileSync } from "../../../shared/process/stat-calls.ts";
import { ENGINE_LIMITS } from "../engine.ts";
import { TABLE_FILE } from "../table/files.ts";
import { realFiles } from "../wal/files.ts";
import { TABLE_DIRECTORY } from "./data-directory.ts";
import { fitTo, roomForCopy } from "./disk-space.ts";
import { isNodeFile } from "./format-file.ts";
import { freeName, RESTORED, whileLocked } from "./set-aside.ts";

/** The folder while the files are being copied. */
const COPYING = `${ASIDE}copying`;
const NOTE_FILE = "loss";

/** @returns where the copy is */
export function copyDataAside(directory: string, loss: string): Promise<string> {
  return whileLocked(directory, async () => {
    const [copying, aside] = [join(directory, COPYING), freeName(directory, RESTORED)];
    const folders = [copying, join(copying, TABLE_DIRECTORY)];
    try {
      for (const folder of folders) {
        await mkdir(folder, { mode: 0o700 });
        giveToOwner(folder);
      }
      for (const name of await dataFiles(directory)) await copyDurably(join(directory, name), join(copying, name));
      await writeForOwner(join(copying, NOTE_FILE), loss, { flush: true });
      for (const folder of folders) await syncDirectory(folder);
      await renameFile(copying, aside);
    } finally {
      await removeDirectory(copying);
    }
    await syncDirectory(directory);
    return aside;
  });
}

/** The losses for which the directory has a copy. Deletes a copy that was interrupted. */
export async function keptLosses(directory: string): Promise<string[]> {
  const copying = join(directory, COPYING);
  if (existsSync(copying)) await whileLocked(directory, () => removeDirectory(copying));
  const notes = keptFolders(directory).map((folder) => join(folder, NOTE_FILE));
  return notes.filter((note) => existsSync(note)).map((note) => readFileSync(note, "utf8"));
}

/** The absolute paths of all old files that stay until the operator deletes them. */
export function keptFolders(directory: string): string[] {
  const names = attempt(() => readdirSync(directory)) ?? [];
  return names.filter((name) => name.startsWith(RESTORED)).map((name) => resolve(directory, name));
}

/** The free space that a second copy of the files needs, so that puts still work afterwards. */
export async function bytesForCopy(directory: string): Promise<number> {
  let bytes = 0;
  for (const name of await dataFiles(directory)) bytes += (await stat(join(directory, name))).size;
  return roomForCopy(bytes, fitTo(await realFiles.volumeBytes(directory), ENGINE_LIMITS).freeBytesMin);
}

/** How many bytes the disk lacks for that. Negative if it has room. */
export async function missingRoom(directory: string): Promise<number> {
  return (await bytesForCopy(directory)) - (await realFiles.freeBytes(directory));
}

async function dataFiles(directory: string): Promise<string[]> {
  const names = (await readdir(directory)).filter((name) => isNodeFile(name) || name === POSITION_FILE);
  return [join(TABLE_DIRECTORY, TABLE_FILE), ...names];
}

async function copyDurably(from: string, to: string): Promise<void> {
  await copyFile(from, to, constants.COPYFILE_FICLONE);
  giveToOwner(to);
  const handle = await open(to, "r+");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
