// Creates a store for `restore --into`. It is built in a folder of its own, and renamed when whole:
//
//   data/unfinished-restore/store/up  →  data/up
//
// That folder is inside the directory, which may be the mount point of a volume. It also makes
// `open` refuse the directory, so an application cannot start empty after an interrupted restore.

import { existsSync, readdirSync } from "node:fs";
import { readdir } from "node:fs/promises";
import path from "node:path";
import { assert } from "../../shared/assert.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../shared/client/requests/client-internals.ts";
import { openWith } from "../../shared/client/embedded/open.ts";
import { retryTransient } from "../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../shared/limits.ts";
import type { Application } from "../../shared/model/applications.ts";
import { storeDirectory } from "../../shared/process/data-directory.ts";
import { DirectoryInUseError, lockDirectory } from "../../shared/process/directory-lock.ts";
import { renameFile, syncDirectory } from "../../shared/process/file-system.ts";
import { giveToOwner } from "../../shared/process/ownership.ts";
import { rmSync, statSync } from "../../shared/process/stat-calls.ts";
import { userId } from "../../shared/process/user.ts";
import { UsageError } from "../../shared/usage-error.ts";
import { skipEpochs } from "../../storage-node/engine/directory/offline.ts";
import { ClusterApplications } from "../backup/applications.ts";
import { batchesOf, type SavedEntry } from "../backup/snapshot.ts";
import { HARMLESS, NODE_ID, realDirectory, UNFINISHED_RESTORE } from "./directory.ts";

/** The entries that are written concurrently. */
const BATCH = { keys: 1_000, bytes: 4 * 1024 * 1024 };
/** While a checkpoint throttles the writes. */
const RETRIES = { pauseMs: 100, attemptsMax: 600, shouldRetry: isBackpressure };

/** @throws UsageError unless it is absent or empty, or has an unfinished restore */
export async function checkIsVacant(directory: string): Promise<void> {
  if (!existsSync(directory)) return;
  const hint = "name a directory that is absent or empty, or move this one away";
  if (!statSync(directory).isDirectory()) throw new UsageError(`${directory} is no directory`, { hint });
  const other = (await readdir(directory)).find((name) => !HARMLESS.has(name) && name !== UNFINISHED_RESTORE);
  if (other === undefined) return;
  const content = existsSync(storeDirectory(directory)) ? "a store" : `other files, such as ${JSON.stringify(other)}`;
  throw new UsageError(`${directory} has ${content}`, { hint });
}

/** @throws UsageError, KvError, an error of the system, or what `entries` throws */
export async function createStore(
  given: string,
  entries: AsyncIterable<SavedEntry>,
  applications: readonly Application[],
  firstEpoch: number,
): Promise<void> {
  const directory = realDirectory(given);
  const unfinished = realDirectory(path.join(directory, UNFINISHED_RESTORE));
  const lock = await lockDirectory(unfinished).catch((error: unknown) => {
    throw error instanceof DirectoryInUseError
      ? new KvError("LOCKED", `another process restores into ${given}`)
      : error;
  });
  const building = path.join(unfinished, "store");
  try {
    rmSync(building, { recursive: true, force: true });
    await fill(await openInEpoch(building, firstEpoch), entries, applications);
    giveToOwnerOf(directory, storeDirectory(building));
    await checkIsVacant(given);
    await renameFile(storeDirectory(building), storeDirectory(directory));
    await syncDirectory(directory);
  } finally {
    rmSync(building, { recursive: true, force: true }); // it may be what has filled the disk
    await lock.release();
  }
  rmSync(unfinished, { recursive: true, force: true });
}

/** The first start of a store is always in epoch 1, so this takes a second one. */
async function openInEpoch(directory: string, epoch: number): Promise<KvClient> {
  const { attach } = await import("./stores.ts"); // `verify` and `compact` start faster without it
  await (await openWith(attach, directory, {})).close();
  await skipEpochs(path.join(storeDirectory(directory), NODE_ID), epoch - 1);
  return await openWith(attach, directory, {});
}

/** Closes `kv`. */
async function fill(
  kv: KvClient,
  entries: AsyncIterable<SavedEntry>,
  applications: readonly Application[],
): Promise<void> {
  try {
    const session = CLIENT_INTERNALS.get(kv)?.finder.session;
    assert(session !== undefined && session !== null, "an open store has a session");
    const put = (entry: SavedEntry): Promise<unknown> =>
      retryTransient(() => session.call({ op: "put", ...entry, timeoutMs: DEADLINE_MS_MAX }), RETRIES);
    for await (const batch of batchesOf(entries, BATCH)) await Promise.all(batch.map(put));
    await ClusterApplications.of(kv).replace(applications);
  } finally {
    await kv.close();
  }
}

function isBackpressure(error: unknown): boolean {
  return error instanceof KvError && error.retryable && error.code !== "DISK_FULL" && error.code !== "LOST";
}

/** What root restores into the directory of another user belongs to that user. */
function giveToOwnerOf(directory: string, store: string): void {
  const owner = statSync(directory);
  if (userId() !== 0 || owner.uid === 0) return;
  // Each folder after its content, which its new owner could otherwise replace with links.
  const names = readdirSync(store, { recursive: true, encoding: "utf8" }).toSorted().toReversed();
  for (const name of [...names, ""]) giveToOwner(path.join(store, name), owner);
}
