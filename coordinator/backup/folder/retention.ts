// Retention: merges the files older than `--keep` into one full backup, and deletes them.
//
// It goes by the times in the files' names. A follower that runs now and then writes few files, but
// each of its runs may add a full backup. What a later full backup replaces needs no merge, and is
// deleted first.
//
// Nothing is deleted until the old chain and the new full backup have both passed the check of a
// restore. The process may die at any step: until the old files are gone, both can be restored.
import { rm } from "node:fs/promises";
import path from "node:path";
import { batchesOf } from "../snapshot.ts";
import { type Chain, timeOf, verifyChain } from "./chain.ts";
import type { ChainGuard } from "./chain-guard.ts";
import { FileWriter, syncFolder } from "./file-writer.ts";
import { applicationsReference, fileName, fileNamed, type BackupFile } from "./format.ts";
import type { FolderLock } from "./lock.ts";
import { FolderReader } from "./reader.ts";
import { contentOf } from "./point-in-time.ts";

/** A merge waits until the full backup is so much too old, because it rewrites all entries. */
const MERGE_AFTER_MS = 24 * 3_600_000;
const BATCH_KEYS = 10_000;
const BATCH_BYTES = 1024 * 1024;

export interface Retention {
  readonly folder: string;
  readonly lock: FolderLock;
  /** Of the chain that the follower writes. */
  readonly guard: ChainGuard;
  readonly signal: AbortSignal;
}

/** @param before In ms since 1970. Every later point in time stays restorable. */
export async function mergeOldFiles(retention: Retention, before: number): Promise<void> {
  const { folder, guard } = retention;
  const files = await new FolderReader(folder).files();
  const chainStart = files.find(({ name }) => guard.has(name))?.from ?? -Infinity;
  // A file that was copied in from another folder must not decide what the current chain loses.
  const due = files.filter(({ name, from }) => from <= before && (from < chainStart || guard.has(name)));
  const full = due.findLast(({ kind }) => kind === "whole");
  if (!full) return;
  await beginAt(retention, full);
  if (before - full.from >= MERGE_AFTER_MS) await beginAt(retention, due.at(-1) as BackupFile);
}

/** Deletes the files before this one, once there is an intact full backup of its time. */
async function beginAt({ folder, lock, guard, signal }: Retention, next: BackupFile): Promise<void> {
  const reader = new FolderReader(folder, { onRead: () => signal.throwIfAborted() });
  const files = await reader.files();
  const old = files.filter(({ from, isCompressed }) => from < next.from && !isCompressed);
  if (old.length === 0) return;
  const chain = await verifyChain(reader, files, next.from);
  if (timeOf(chain.end) !== next.from) throw new Error(`${next.name} does not continue the file before it`);
  const full = fileName(chain.end.mark.at, "whole");
  guard.expect(full);
  if (chain.end.file.name !== full) await writeFullBackup(reader, chain, full);
  if (guard.has(next.name)) await guard.add(full);
  await lock.renew();
  for (const { name } of old) guard.remove(name);
  // Newest first: what an interrupted merge leaves is the beginning of a chain, and restorable.
  for (const { name } of old.toReversed()) {
    signal.throwIfAborted();
    await rm(path.join(folder, name), { force: true });
  }
  await syncFolder(folder);
}

async function writeFullBackup(reader: FolderReader, chain: Chain, name: string): Promise<void> {
  const { entries, applicationsAt } = await contentOf(reader, chain, timeOf(chain.end));
  const writer = await FileWriter.create(reader.folder, "whole");
  try {
    for await (const batch of batchesOf(entries(), { keys: BATCH_KEYS, bytes: BATCH_BYTES })) await writer.write(batch);
    if (applicationsAt !== undefined) await writer.write([applicationsReference(applicationsAt)]);
    await writer.mark(chain.end.mark);
    await verifyChain(reader, [fileNamed(name) as BackupFile], timeOf(chain.end));
  } catch (error) {
    await rm(path.join(reader.folder, name), { force: true }); // a restore would prefer it
    throw error;
  } finally {
    await writer.close();
  }
}
