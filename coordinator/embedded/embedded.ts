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
 *
 * Within one process, all calls for a directory share one store, which closes with its last client.
 * Without `shared`, another process or worker thread waits up to `timeoutMs` for the directory, so
 * that the old process of a restart can exit.
 *
 * An idle store does not keep the process alive. A running operation, watch, stream reader or
 * BullMQ worker does, and so does an open port. Confirmed writes are durable without `close`. A
 * lock that you do not release stays taken until its TTL ends, even after a restart.
 *
 * Each `open(":memory:")` is a separate store. It needs a writable temporary directory, because
 * data beyond 64 MiB spills to an unlinked file there.
 * @param directory `":memory:"` for a new, private store that leaves no file behind.
 * @throws KvError LOCKED if another process has it open, BAD_REQUEST if the directory has other
 * files or belongs to a cluster, DISK_FULL or STORE_FAILED if it cannot be read or written
 * @example
 * const kv = await open("./data", { shared: true });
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
