// Keeps the table's memory map within what the process has left. lmdb-js 3.5.9 crashes the process
// if LMDB cannot open or map its file, so everything is checked beforehand.
//
// When a table outgrows its map, LMDB makes one of twice the size, in the middle of the transaction.
// The old one stays until the table is closed, so what a reader has found in it remains valid. A
// table that grows can therefore need four times its size in addresses.

import { closeSync, openSync } from "node:fs";
import { basename } from "node:path";
import { statSync } from "../../../shared/process/stat-calls.ts";
import { addressBytesLeft, memoryMaps } from "../../../shared/process/system-limits.ts";

const MIB = 1024 * 1024;
/** Addresses that no growing table takes, because the rest of the process needs them. */
const SPARE_BYTES = 128 * MIB;
/** A map of this size is large enough for any table that fits on a usual disk. */
const LARGE_MAP_BYTES = 2 ** 40;
/** LMDB opens three files, and allocates about 4 MiB. Other threads may take some meanwhile. */
const OPEN_NEEDS = { descriptors: 8, addressBytes: 16 * MIB };

/** Addresses that the running transactions of all tables may still take. */
let promisedBytes = 0;

/**
 * The size of the first map. LMDB raises it to the size of the data.
 * @param file The table's file. It is created if it is missing.
 * @throws Error with a system code, if LMDB could not open the file now
 */
export function firstMapBytes(file: string, wantedBytes: number): number {
  probeDescriptors(file);
  const { size } = statSync(file);
  const half = Math.floor((addressBytesLeft() - promisedBytes) / 2);
  if (half < Math.max(size, OPEN_NEEDS.addressBytes)) {
    const text = `${file} has ${Math.ceil(size / 1e6)} MB, but this process may not use enough addresses to map it`;
    throw Object.assign(new Error(`${text}. Raise its limit (\`ulimit -v\`)`), { code: "ENOMEM" });
  }
  // By doubling, a table only reaches a quarter of the addresses. Where that is little, the first
  // table of a process gets half of them at once, and so does one that has grown large.
  const isScarce = half / 2 < LARGE_MAP_BYTES;
  const getsHalf = isScarce && (size > half / 4 || !memoryMaps().some((map) => map.endsWith(`/${basename(file)}`)));
  return Math.min(getsHalf ? LARGE_MAP_BYTES : wantedBytes, half);
}

/** @throws Error EMFILE or ENFILE */
function probeDescriptors(file: string): void {
  const descriptors: number[] = [];
  try {
    while (descriptors.length < OPEN_NEEDS.descriptors) descriptors.push(openSync(file, "a", 0o600));
  } finally {
    for (const descriptor of descriptors) closeSync(descriptor);
  }
}

/** The size that a table with this map can reach, with the addresses that are left now. */
export function reachableBytes(mapBytes: number): number {
  return Math.max(mapBytes, (addressBytesLeft() - promisedBytes - SPARE_BYTES + 2 * mapBytes) / 4);
}

/**
 * Runs a transaction, and keeps other tables from counting on the addresses that it may take.
 * @param tableBytes The largest size that the table can have afterwards.
 * @throws Error ENOSPC before it begins, if the larger maps might not fit
 */
export async function withAddresses(
  { mapBytes, tableBytes }: { readonly mapBytes: number; readonly tableBytes: number },
  transaction: () => Promise<unknown>,
): Promise<void> {
  const bytes = tableBytes > mapBytes ? 4 * tableBytes - 2 * mapBytes : 0;
  if (bytes > 0 && tableBytes > reachableBytes(mapBytes))
    throw Object.assign(new Error("this process may not use more addresses (`ulimit -v`)"), { code: "ENOSPC" });
  promisedBytes += bytes;
  try {
    await transaction();
  } finally {
    promisedBytes -= bytes;
  }
}
