// Runs `verify` and `compact` on a directory: that of a storage node, of `open`, or of `up`, which
// has several nodes.

import { constants, existsSync, readdirSync } from "node:fs";
import path from "node:path";
import { KvError } from "../../shared/errors.ts";
import { ASIDE, EMBEDDED_MARKER, storeDirectory } from "../../shared/process/data-directory.ts";
import { HeldElsewhereError, lockDataDirectory } from "../../shared/process/data-lock.ts";
import { DirectoryInUseError, type DirectoryLock } from "../../shared/process/directory-lock.ts";
import { kernelHolder } from "../../shared/process/kernel-lock.ts";
import { ownerFor } from "../../shared/process/ownership.ts";
import { causeOf } from "../../shared/process/denied-files.ts";
import { statSync } from "../../shared/process/stat-calls.ts";
import { isAllowed } from "../../shared/process/user.ts";
import { shellWord } from "../../shared/text.ts";
import { DataDirectoryError, NewerFormatError } from "../../storage-node/engine/directory/errors.ts";
import { FORMAT_FILE, isNodeFile } from "../../storage-node/engine/directory/format-file.ts";
import {
  compactDirectory,
  type OfflineOptions,
  type Verified,
  verifyDirectory,
} from "../../storage-node/engine/directory/offline.ts";
import { damageText, remedyOf } from "../../storage-node/engine/table/damage.ts";
import { isNoSpace, systemCode } from "../../storage-node/engine/wal/files.ts";
import { fileNamed } from "../backup/folder/format.ts";
import { positionFilesOf } from "../embedded/damage.ts";
import type { CompactedDirectory, DirectoryProgress, VerifiedDirectory } from "../shell/directory-results.ts";
import { UsageError } from "../shell/failure.ts";

const WHICH = "name the --data-dir of a node, or the directory of open() or up";

/** @throws UsageError, KvError LOCKED */
export async function verify(given: string, progress: DirectoryProgress): Promise<VerifiedDirectory[]> {
  const results: VerifiedDirectory[] = [];
  for (const directory of nodeDirectories(given)) {
    const isReadOnly = !isAllowed(directory, constants.W_OK) && isAllowed(ownedFile(directory), constants.R_OK);
    if (!isReadOnly) checkOwner(directory);
    try {
      const { id = "", hasReplicas, damage } = await withNode(directory, progress, verifyLocked);
      const problem = hasReplicas
        ? "If other nodes have intact, current copies, start this one: it heals. Otherwise see docs/failures.md"
        : `This is the only copy. ${remedyOf(damage, `./runtime compact ${shellWord(given)} --salvage`)}`;
      const found =
        damage.length === 0
          ? ({ result: "intact" } as const)
          : ({ result: "damaged", damage: damageText(damage), problem } as const);
      results.push({ id, directory, ...found });
    } catch (error) {
      if (!(error instanceof KvError) || error.code !== "UNSUPPORTED_PROTOCOL") throw error;
      results.push({ id: "", directory, result: "unchecked", problem: error.message });
    }
  }
  return results;
}

async function verifyLocked(directory: string, options: OfflineOptions): Promise<Verified> {
  const lock = await lockIfWritable(directory);
  try {
    return await verifyDirectory(directory, options);
  } finally {
    await lock?.release();
  }
}

/** @throws DirectoryInUseError, also for a read-only view of a directory that is in use */
async function lockIfWritable(directory: string): Promise<DirectoryLock | undefined> {
  if (isAllowed(directory, constants.W_OK)) return await lockDataDirectory(directory);
  const pid = await kernelHolder(directory);
  if (pid !== undefined) throw new DirectoryInUseError(directory, pid);
  return undefined;
}

/** @throws UsageError, KvError LOCKED, DAMAGED, DISK_FULL, or UNSUPPORTED_PROTOCOL for newer data */
export async function* compact(
  given: string,
  salvage: boolean,
  progress: DirectoryProgress,
): AsyncGenerator<CompactedDirectory> {
  for (const directory of nodeDirectories(given)) {
    checkOwner(directory);
    const run = (node: string, options: OfflineOptions) => compactDirectory(node, { ...options, salvage });
    const { id = "", bytesBefore, bytesAfter, tombstones, ...more } = await withNode(directory, progress, run);
    yield { id, directory, bytesBefore, bytesAfter, tombstones, ...(more.salvage && { salvage: more.salvage }) };
  }
}

async function withNode<Result>(
  directory: string,
  progress: DirectoryProgress,
  work: (directory: string, options: OfflineOptions) => Promise<Result>,
): Promise<Result> {
  const parent = path.dirname(path.resolve(directory));
  const isStore = existsSync(path.join(parent, EMBEDDED_MARKER));
  try {
    // `open` waits for this lock.
    const lock = isStore ? await lockIfWritable(parent) : undefined;
    const options = {
      positionFiles: isStore ? positionFilesOf(directory) : undefined,
      progress: (step: string, done: number) => progress(directory, step, done),
    };
    try {
      return await work(directory, options);
    } finally {
      await lock?.release();
    }
  } catch (error) {
    if (error instanceof HeldElsewhereError) throw new KvError("LOCKED", error.message);
    if (error instanceof DirectoryInUseError) {
      const who = error.pid === "" ? "another process" : `another process (pid ${error.pid})`;
      throw new KvError(
        "LOCKED",
        `${who} uses ${directory}; stop it first. Only \`verify\` without a directory works on running nodes`,
      );
    }
    if (isNoSpace(error))
      throw new KvError("DISK_FULL", `the disk of ${directory} is full, and the table is unchanged; free some space`);
    if (error instanceof NewerFormatError) throw new KvError("UNSUPPORTED_PROTOCOL", error.message);
    if (error instanceof DataDirectoryError) throw new KvError("DAMAGED", error.message);
    throw systemCode(error) === "EACCES" ? new Error(causeOf(error)) : error;
  }
}

/** Only root can give its new files to the owner. Otherwise the node could not open them. */
function checkOwner(directory: string): void {
  const file = ownedFile(directory);
  const { uid } = statSync(file);
  if (uid === (process.geteuid?.() ?? uid) || ownerFor(file)) return;
  throw new UsageError(`${directory} belongs to another user`, { hint: `run the command with: sudo -u '#${uid}'` });
}

/** A file that the node has created. The directory itself may be a mount point. */
function ownedFile(directory: string): string {
  const names = readdirSync(directory).sort();
  return path.join(directory, names.find(isNodeFile) ?? FORMAT_FILE);
}

/** Also one that has lost its format file. */
function isNode(directory: string): boolean {
  return (
    isAllowed(directory, constants.R_OK) && statSync(directory).isDirectory() && readdirSync(directory).some(isNodeFile)
  );
}

function nodeDirectories(given: string): string[] {
  if (statSync(given, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw new UsageError(`${given} is no directory`, { hint: WHICH });
  if (isNode(given)) return [given];
  const nodes = [storeDirectory(given), given]
    .filter((parent) => existsSync(parent))
    .flatMap((parent) =>
      readdirSync(parent)
        .filter((name) => !name.startsWith(ASIDE))
        .sort()
        .map((name) => path.join(parent, name)),
    )
    .filter(isNode);
  if (nodes.length > 0) return nodes;
  if (readdirSync(given).some((name) => fileNamed(name) !== undefined))
    throw new UsageError(`${given} is a backup`, {
      hint: `to verify it: ./runtime restore ${given} --at now --dry-run`,
    });
  throw new UsageError(`${given} has no data of Holdfast`, { hint: WHICH });
}
