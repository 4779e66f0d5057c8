// What the storage nodes measure for `usage`, `appstats` and `hotkeys`. answers/usage.ts has what
// the leader makes of it.

import { compareKeys } from "../model/record.ts";

/** The work of measuring keys. The unit is one small key, which takes about a microsecond. */
export function workOf(keys: number, bytes: number): number {
  return keys + bytes / 4_096;
}

export type SizeRow = readonly [name: string, keys: number, bytes: number];

/** One page of a node's answer to `measure`. */
export interface MeasureResult {
  readonly status: "ok";
  readonly folders: readonly SizeRow[];
  /** The largest keys that are in no folder. */
  readonly largest: readonly SizeRow[];
  /** The other such keys. */
  readonly rest: readonly [keys: number, bytes: number];
  /** How many of the request's slots are complete. */
  readonly finished: number;
  /** The next slot was measured up to and including this key. */
  readonly after?: string;
}

export type HotRow = readonly [key: string, perSecond: number];

/** The reads or the writes that one process has seen. */
export interface TrafficReport {
  /** For each application with traffic. The prefix is empty for the keys of no application. */
  readonly apps: readonly (readonly [prefix: string, total: number, perSecond: number])[];
  /** The hottest first. */
  readonly hot: readonly HotRow[];
}

/** Ties go by name, on the nodes and on the leader, so that a limit always keeps the same rows. */
export function largestFirst(a: SizeRow, b: SizeRow): number {
  return b[2] - a[2] || compareKeys(a[0], b[0]);
}
