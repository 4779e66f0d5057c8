// Holdfast without a server:
//
//   import { open } from "holdfast/embedded";
//
//   const kv = await open("./data");
//
// The real leader and one real storage node run in the application's process (store.ts). Clients
// of the same directory share them (stores.ts).

import { fileURLToPath } from "node:url";
import type { KvClient } from "../../shared/client/client.ts";
import { attachAfter, type Stores, storesOfBundle } from "../../shared/client/embedded/load.ts";
import { openWith } from "../../shared/client/embedded/open.ts";
import type { OpenOptions } from "../../shared/client/embedded/options.ts";

export type { OpenOptions, PortOptions } from "../../shared/client/embedded/options.ts";

/**
 * Opens the store in a directory, or creates it, and returns a client like that of `connect`. The
 * store runs in this process, and keeps one copy of the data. With `shared`, several processes can
 * open it.
 * @param directory `":memory:"` for a new, private store that leaves no file behind.
 * @throws KvError LOCKED if another process has it open, BAD_REQUEST if the directory has other
 * files or belongs to a cluster, DISK_FULL or STORE_FAILED if it cannot be read or written
 */
export function open(directory: string, options: OpenOptions = {}): Promise<KvClient> {
  return openWith(attachAfter(load), directory, options);
}

async function load(options: OpenOptions): Promise<Stores> {
  const ownCopy = (): Promise<Stores> => import("./stores.ts");
  // In a bundle, these name the bundle or are missing. Next.js keeps only the `url` of this file.
  const [url, dirname]: unknown[] = [import.meta.url, import.meta.dirname];
  const file = typeof url === "string" ? fileURLToPath(url) : __filename;
  const isBundled = dirname === undefined || !/coordinator.embedded.embedded\.[jt]s$/.test(file);
  return await (isBundled ? storesOfBundle(file, options, ownCopy) : ownCopy());
}
