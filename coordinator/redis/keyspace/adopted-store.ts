// The store of an application that has adopted a prefix, such as `shop:`, and adds it by itself.
//
// The cluster refuses a scan that reaches beyond the prefix, but SCAN, DBSIZE and FLUSHDB ask for
// all keys. So scans are narrowed. They also hide the application's loaded scripts, which are
// stored below its prefix.
import type { ScanPage } from "../../../shared/client/client.ts";
import type { ScanPageOptions } from "../../../shared/client/values/options.ts";
import type { Store } from "../store.ts";
import { isScriptKey } from "./databases.ts";

export function adoptedStore(kv: Store, adopted: string): Store {
  const scanPage = async ({ prefix = "", ...options }: ScanPageOptions = {}): Promise<ScanPage> => {
    const narrowed = adopted.startsWith(prefix) ? adopted : prefix;
    if (!narrowed.startsWith(adopted)) return { keys: [] };
    const page = await kv.scanPage({ ...options, prefix: narrowed });
    return { ...page, keys: page.keys.filter((key) => !isScriptKey(key.slice(adopted.length))) };
  };
  return {
    get: kv.get.bind(kv),
    put: kv.put.bind(kv),
    delete: kv.delete.bind(kv),
    deleteMany: kv.deleteMany.bind(kv),
    expire: kv.expire.bind(kv),
    append: kv.append.bind(kv),
    increment: kv.increment.bind(kv),
    atomic: kv.atomic.bind(kv),
    scanPage,
  };
}
