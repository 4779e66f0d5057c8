// Refuses a further store before the process runs out of descriptors, addresses, memory maps or
// heap. Running out would fail the stores that are open, or end the process: neither V8 nor LMDB
// survives it. A store starts no thread, and takes no thread-local key.
//
// The first store is not checked here, because there is no other one to protect.

import { getHeapStatistics } from "node:v8";
import { KvError } from "../../shared/errors.ts";
import { addressBytesLeft, memoryMapsLeft, openFilesLeft } from "../../shared/process/system-limits.ts";

const MIB = 1024 * 1024;

interface Resource {
  readonly name: string;
  /** How the user raises the limit. */
  readonly setting: string;
  readonly left: () => number;
  /** The most that a small store takes while it opens. */
  readonly perStore: number;
  /** What stays free for the work of this many open stores. */
  readonly spare: (stores: number) => number;
}

const RESOURCES: readonly Resource[] = [
  // A store that writes opens the next file of its log, and syncs its directory.
  { name: "open files", setting: "ulimit -n", left: openFilesLeft, perStore: 24, spare: (stores) => 16 + 2 * stores },
  // With less, a table cannot grow by its reserve, and refuses puts.
  { name: "address space", setting: "ulimit -v", left: addressBytesLeft, perStore: 16 * MIB, spare: () => 1024 * MIB },
  { name: "memory maps", setting: "sysctl vm.max_map_count", left: memoryMapsLeft, perStore: 32, spare: () => 4096 },
  // V8's limit includes up to 192 MiB for new objects, which cannot hold a store.
  {
    name: "heap",
    setting: "node --max-old-space-size",
    left: () => getHeapStatistics().heap_size_limit - getHeapStatistics().used_heap_size,
    perStore: 4 * MIB,
    spare: (stores) => Math.min(256, 4 * stores) * MIB,
  },
];

/**
 * The stores of this copy of the module. Those that are opening may not have taken anything yet.
 */
const stores = { open: 0, opening: 0 };

/**
 * Counts a store from its start until it has closed.
 * @throws KvError STORE_FAILED before the start, or what that throws
 */
export async function withinCapacity<Store extends { readonly closed: Promise<void> }>(
  directory: string,
  start: () => Promise<Store>,
): Promise<Store> {
  checkCapacity(directory);
  stores.opening++;
  const store = await start().finally(() => stores.opening--);
  stores.open++;
  void store.closed.then(() => stores.open--);
  return store;
}

function checkCapacity(directory: string): void {
  const others = stores.open + stores.opening;
  if (others === 0) return;
  const short = RESOURCES.find(({ left, perStore, spare }) => left() < perStore * (stores.opening + 1) + spare(others));
  if (!short) return;
  const why = `this process has ${others === 1 ? "another store" : `${others} other stores`}, and is near its limit of ${short.name}`;
  const advice = `Close a store, or raise the limit with \`${short.setting}\``;
  throw new KvError("STORE_FAILED", `the store in ${directory} cannot be opened: ${why}. ${advice}`);
}
