// Opens an existing store for a command such as `backup`, as one more process that shares it.

import { realpathSync } from "node:fs";
import { rm } from "node:fs/promises";
import path from "node:path";
import { assert } from "../../shared/assert.ts";
import { CLIENT_INTERNALS } from "../../shared/client/requests/client-internals.ts";
import type { LeaderFinder } from "../../shared/client/connection/leader-finder.ts";
import { openWith } from "../../shared/client/embedded/open.ts";
import { KvError } from "../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../shared/limits.ts";
import { storeDirectory } from "../../shared/process/data-directory.ts";
import { writeForOwner } from "../../shared/process/ownership.ts";
import { COMMAND_FILE, commandIn } from "./directory.ts";
import { attach } from "./stores.ts";

export interface OpenStore {
  readonly finder: LeaderFinder;
  readonly close: () => Promise<void>;
}

/** Also while that command still recovers the store, and has no socket yet. */
export function isOpenedByCommand(store: string): boolean {
  const pid = Number(commandIn(store).pid);
  try {
    return pid > 0 && process.kill(pid, 0);
  } catch {
    return false; // a signal has ended it
  }
}

/** @param store The folder with its cluster file, or a link to that. @throws KvError */
export async function openForCommand(store: string, command: string): Promise<OpenStore> {
  const real = realpathSync.native(store);
  const directory = [real, path.resolve(store)].find((one) => one === storeDirectory(path.dirname(one)));
  // `open` would create a store beside it.
  if (directory === undefined) throw new KvError("BAD_REQUEST", `${store} was renamed; a store's folder is called up`);
  // Best effort: the file only tells other processes who has the lock.
  const file = path.join(store, COMMAND_FILE);
  const removeFile = (): Promise<void> => rm(file).catch(() => {});
  await writeForOwner(file, JSON.stringify({ pid: String(process.pid), command })).catch(() => {});
  try {
    const kv = await openWith(attach, path.dirname(directory), { shared: true, timeoutMs: DEADLINE_MS_MAX });
    const finder = CLIENT_INTERNALS.get(kv)?.finder;
    assert(finder !== undefined, "each client has a finder");
    return { finder, close: () => kv.close().then(removeFile) };
  } catch (error) {
    await removeFile();
    throw error;
  }
}
