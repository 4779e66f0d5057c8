// `require("holdfast/embedded")`. It only runs as CommonJS, in dist/client/cjs/, where it shares
// the classes of `require("holdfast")` and its adapters.
//
// The store exists only as ES modules, which Jest's loader cannot load. So Node's own loader does
// that, outside any sandbox. Jest's fake timers and `resetModules` do not reach the store there.

import { runInThisContext } from "node:vm";
import type { KvClient } from "../client.ts";
import { openWith } from "./open.ts";
import type { Attach, OpenOptions } from "./options.ts";

export type { OpenOptions } from "./options.ts";

const IMPORTER = "../../../../coordinator/embedded/import-stores.cjs";

/**
 * Opens the store in a directory, or creates it, and returns a client like that of `connect`. The
 * store runs in this process, and keeps one copy of the data.
 * @throws KvError LOCKED if another process has it open, BAD_REQUEST if the directory has other
 * files or belongs to a cluster, DISK_FULL or STORE_FAILED if it cannot be read or written
 */
export function open(directory: string, options: OpenOptions = {}): Promise<KvClient> {
  return openWith(attach, directory, options);
}

const attach: Attach = async (directory, options) => {
  const { createRequire } = (runInThisContext("process") as NodeJS.Process).getBuiltinModule("node:module");
  const importStores = createRequire(__filename)(IMPORTER) as () => Promise<{ readonly attach: Attach }>;
  return await (await importStores()).attach(directory, options);
};
