// Runs `verify` and `compact` on a directory: that of a storage node, of `open`, or of `up`, which
// has several nodes.

import { existsSync, readdirSync, statSync } from "node:fs";
import path from "node:path";
import { KvError } from "../../shared/errors.ts";
import { EMBEDDED_MARKER, storeDirectory } from "../../shared/process/data-directory.ts";
import { HeldElsewhereError, lockDataDirectory } from "../../shared/process/data-lock.ts";
import { DirectoryInUseError } from "../../shared/process/directory-lock.ts";
import { ASIDE, FORMAT_FILE } from "../../storage-node/engine/directory/data-directory.ts";
import { DataDirectoryError } from "../../storage-node/engine/directory/errors.ts";
import { compactDirectory, type OfflineOptions, verifyDirectory } from "../../storage-node/engine/directory/offline.ts";
import { damageText, remedyOf } from "../../storage-node/engine/table/damage.ts";
import { isNoSpace } from "../../storage-node/engine/wal/files.ts";
import { DamagedLogError } from "../../storage-node/engine/wal/recovery.ts";
import { fileNamed } from "../backup/folder/format.ts";
import { causeOf, logCheck } from "./damage.ts";
import type { CompactedDirectory, DirectoryProgress, VerifiedDirectory } from "../shell/directory-results.ts";
import { UsageError } from "../shell/failure.ts";

const WHICH = "name the --data-dir of a node, or the directory of open() or up";

/** @throws UsageError, KvError LOCKED */
export async function verify(given: string, progress: DirectoryProgress): Promise<VerifiedDirectory[]> {
  const results: VerifiedDirectory[] = [];
  for (const directory of nodeDirectories(given)) {
    try {
      const { id = "", hasReplicas, damage } = await withNode(directory, progress, verifyDirectory);
      const problem = hasReplicas
        ? "Start the node: it heals if the other replicas are intact"
        : `This is the only copy. ${remedyOf(damage, `./runtime compact ${given} --salvage`)}`;
      const found =
        damage.length === 0
          ? ({ result: "intact" } as const)
          : ({ result: "damaged", damage: damageText(damage), problem } as const);
      results.push({ id, directory, ...found });
    } catch (error) {
      if (!(error instanceof KvError) || error.code !== "DAMAGED") throw error;
      results.push({ id: "", directory, result: "damaged", damage: error.message });
    }
  }
  return results;
}

/** @throws UsageError, KvError LOCKED, DAMAGED or DISK_FULL */
export async function* compact(
  given: string,
  salvage: boolean,
  progress: DirectoryProgress,
): AsyncGenerator<CompactedDirectory> {
  for (const directory of nodeDirectories(given)) {
    const run = (node: string, options: OfflineOptions) => compactDirectory(node, { ...options, salvage });
    const { id = "", bytesBefore, bytesAfter, tombstones, ...more } = await withNode(directory, progress, run);
    const salvaged = more.salvage && { salvage: { ...more.salvage, isOldCopy: more.hasReplicas } };
    yield { id, directory, bytesBefore, bytesAfter, tombstones, ...salvaged };
  }
}

async function withNode<Result>(
  directory: string,
  progress: DirectoryProgress,
  work: (directory: string, options: OfflineOptions) => Promise<Result>,
): Promise<Result> {
  checkOwner(directory);
  const parent = path.dirname(path.resolve(directory));
  const isStore = existsSync(path.join(parent, EMBEDDED_MARKER));
  try {
    // `open` waits for this lock.
    const lock = isStore ? await lockDataDirectory(parent) : undefined;
    const options = {
      checkLog: isStore ? logCheck(directory) : undefined,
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
    if (error instanceof DataDirectoryError || error instanceof DamagedLogError)
      throw new KvError("DAMAGED", isStore ? causeOf(error) : error.message);
    throw error;
  }
}

/** New files would belong to this user, and the node could not open them. */
function checkOwner(directory: string): void {
  const { uid } = statSync(path.join(directory, FORMAT_FILE));
  if (uid === (process.geteuid?.() ?? uid)) return;
  throw new UsageError(`${directory} belongs to another user`, { hint: `run the command with: sudo -u '#${uid}'` });
}

function nodeDirectories(given: string): string[] {
  if (statSync(given, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw new UsageError(`${given} is no directory`, { hint: WHICH });
  const isNode = (directory: string): boolean => existsSync(path.join(directory, FORMAT_FILE));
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
