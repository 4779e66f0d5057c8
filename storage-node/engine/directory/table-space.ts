// Estimates how the table's file can take what is written next, for admission control
// (disk-space.ts).

import { totalOf } from "../slot-summary.ts";
import type { EngineParts } from "./data-directory.ts";
import type { TableSpace } from "./disk-space.ts";

/**
 * Records take up to 2.5 times as much space in the table as in memory. The worst are those of 1 to
 * 2 KB, which fill a page badly.
 */
const TABLE_OVERHEAD = 2.5;
/** Random inserts fill the leaves of a B+ tree to two thirds. They split few that have less than this. */
const LEAF_FILL = 0.55;
/** In a leaf, beside key and value. */
const REGISTER_BYTES = 64;

export function tableSpace({ table, summaries }: EngineParts): TableSpace {
  const { free, leaves, large, growth, pageSize } = table.sizes();
  const { keys, tombstones, bytes } = totalOf(summaries);
  const inLeaves = Math.max(0, bytes - large) + REGISTER_BYTES * (keys + tombstones);
  return { free, slack: Math.max(0, LEAF_FILL * leaves - inLeaves), growth, pageSize, runs: () => table.freeRuns() };
}

/** What the memtables will take in the table. */
export function unwrittenBytes({ registers }: EngineParts): number {
  return TABLE_OVERHEAD * (registers.activeBytes + (registers.immutable?.bytes ?? 0));
}

/** What the next checkpoint will free in the table. It may be far off. */
export function deletedBytes({ registers, summaries }: EngineParts): number {
  return Math.max(0, totalOf(summaries).bytes - registers.total.bytes);
}
