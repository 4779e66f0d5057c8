// `require("holdfast/embedded")`. It only runs as CommonJS, in dist/client/cjs/, where it shares
// the classes of `require("holdfast")` and its adapters.
//
// The store exists only as ES modules, which Jest's loader cannot load. So Node's own loader does
// that, outside any sandbox. Jest's fake timers and `resetModules` do not reach the store there.

import path from "node:path";
import type { KvClient } from "../client.ts";
import { attachAfter, type Stores, storesOfBundle, storesOfPackage } from "./load.ts";
import { openWith } from "./open.ts";
import type { OpenOptions } from "./options.ts";

export type { OpenOptions, PortOptions } from "./options.ts";

/** From the compiled file to the root of the package. */
const ROOT = "../../../../../..";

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
  // A bundle that is an ES module has no `__filename`.
  const file = typeof __filename === "string" ? __filename : undefined;
  const own = file === undefined ? undefined : storesOfPackage(path.join(file, ROOT));
  return await (own ?? storesOfBundle(file, options, ownCopy));
}

/** Only a bundler reads this `require`. */
function ownCopy(): Promise<Stores> {
  return (require("../../../../coordinator/embedded/import-stores.cjs") as () => Promise<Stores>)();
}
