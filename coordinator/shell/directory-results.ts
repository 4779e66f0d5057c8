// What `verify` and `compact` report about a directory. With `--json`, these are their `nodes`.

import type { VerifiedNode } from "../../shared/protocol/answers/repair.ts";

/** It may throw to cancel. @param done The share of the step, from 0 to 1. */
export type DirectoryProgress = (directory: string, step: string, done: number) => void;

export interface VerifiedDirectory extends VerifiedNode {
  readonly directory: string;
}

export interface CompactedDirectory {
  readonly id: string;
  readonly directory: string;
  readonly bytesBefore: number;
  readonly bytesAfter: number;
  readonly tombstones: number;
  readonly salvage?: Salvage;
}

export interface Salvage {
  /** The path of the old table. */
  readonly kept: string;
  readonly lost: readonly LostKeys[];
  /** They may have old values, or lack keys. */
  readonly doubtfulSlots: readonly number[];
  readonly isOldCopy: boolean;
  /** Only if the log was damaged. */
  readonly log?: SalvagedLog;
}

export interface SalvagedLog {
  /** The folder with its old files. */
  readonly kept: string;
  /** Each gap, with the versions on both sides of it. */
  readonly ranges: readonly { readonly records: number; readonly after?: string; readonly before?: string }[];
  /** They may have lost their latest write. There may be others, whose names cannot be read. */
  readonly keys: readonly string[];
  /** They have lost a write, but have a later one. */
  readonly overwritten: readonly string[];
}

interface LostKeys {
  readonly slot: number;
  readonly keys: readonly string[];
  /** Keys whose names are lost, too. */
  readonly unnamed: number;
  /** An intact key beside those. */
  readonly near?: string;
}
