// The answers that say who fills the disk and who makes the traffic: `usage`, `appstats` and
// `hotkeys`, and what the leader asks the storage nodes for them.
//
// Sizes are those of one copy: the bytes of live keys and their values. A key belongs to the
// application whose prefix it has, whichever token wrote it. Rates cover the last minute.

import { compareKeys } from "../model/record.ts";
import type { Ok } from "./fields.ts";

export interface Size {
  readonly keys: number;
  readonly bytes: number;
}

/** Part of a node's status. A figure is absent if the node does not answer, or does not report it. */
export interface NodeSpace {
  readonly diskFreeBytes?: number;
  /** The size of its table's file, which only compaction shrinks. Recent writes are only in the log. */
  readonly tableBytes?: number;
  /** The part of that file that is in use. New data reuses the rest. */
  readonly tableUsedBytes?: number;
  /** Deleted or expired keys that are not purged yet. Absent while the node still counts them. */
  readonly tombstones?: number;
  /** Since its last complete scrub. Absent if there was none. */
  readonly scrubbedAgoMs?: number;
  /** Since its first scrub began. Absent once one has ended. */
  readonly unscrubbedMs?: number;
  /** Since it last found damage, even if that is repaired. */
  readonly damageFoundAgoMs?: number;
  /** What is damaged in its files. `problem` says what happens next. */
  readonly damage?: string;
}

/** Part of the cluster's status. Only a leader reports it. */
export interface PurgeStatus {
  /** The longest time that a slot has been due for a purge of its tombstones, under this leader. */
  readonly purgeOverdueMs?: number;
  /** A warning that purging has stopped. */
  readonly purgeProblem?: string;
  readonly purgeDelay?: PurgeDelay;
}

/** A listing that the purge waits for (W14). */
export interface PurgeDelay {
  /** Such as `a backup`. */
  readonly by: string;
  readonly delayedMs: number;
  readonly limitMs: number;
}

/** A name at the next level below a prefix. */
export interface UsageEntry extends Size {
  /** Whole, so it begins with the prefix of the request. */
  readonly name: string;
  /** True: all keys that begin with `name`. False: the one key `name`. */
  readonly folder: boolean;
}

export interface AppSize extends Size {
  readonly app: string;
  /** False if the size is an estimate. */
  readonly exact: boolean;
}

export interface UsageAnswer extends Ok, Size {
  readonly prefix: string;
  /** False if some figures are estimates. */
  readonly exact: boolean;
  /** The largest names first. */
  readonly entries: readonly UsageEntry[];
  /** Everything below the prefix that is not in `entries`. */
  readonly other: Size;
  /** The applications that lie wholly below the prefix, the largest first. */
  readonly apps: readonly AppSize[];
  /** What is missing in the figures. */
  readonly notes?: readonly string[];
}

export interface Rates {
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
}

export interface AppStats extends Rates {
  readonly app: string;
  /** Null until the first measurement has ended. */
  readonly keys: number | null;
  readonly bytes: number | null;
  /** False if the size is an estimate, or not known. */
  readonly exact: boolean;
  /**
   * Counters of this coordinator's process. Reads include those that went straight to the nodes.
   */
  readonly reads: number;
  readonly writes: number;
}

export interface AppStatsAnswer extends Ok {
  readonly apps: readonly AppStats[];
  /** How long the sizes may have been out of date. Null until the first measurement has ended. */
  readonly sizeAgeMs: number | null;
  /** What is missing in the figures. */
  readonly notes?: readonly string[];
}

export interface HotKey {
  readonly key: string;
  readonly app?: string;
  readonly perSecond: number;
}

/** Its rates are those of all keys that the token opens. */
export interface HotKeysAnswer extends Ok, Rates {
  /** The hottest first. */
  readonly reads: readonly HotKey[];
  readonly writes: readonly HotKey[];
  /** What is missing in the figures. */
  readonly notes?: readonly string[];
}

// From storage nodes.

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
