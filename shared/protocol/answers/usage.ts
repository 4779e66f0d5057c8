// The answers that say who fills the disk and who makes the traffic: `usage`, `appstats` and
// `hotkeys`.
//
// Sizes are those of one copy: the bytes of live keys and their values. A key belongs to the
// application whose prefix it has, whichever token wrote it. Rates cover the last minute.

import type { Ok } from "../fields.ts";
import { about, COUNT, FLAG, list, object, optional, RATE, TEXT, type TypeOf, type ValuesOf } from "./schema.ts";

const EXACT = about(FLAG, "false if figures are estimated from a sample");
const NOTES = optional(list(TEXT), "what is missing in the figures");

const SIZE = { keys: COUNT, bytes: about(COUNT, "of keys and values, for one copy") };
export interface Size extends ValuesOf<typeof SIZE> {}

/** A name at the next level below a prefix. It is whole, so it begins with that prefix. */
const ENTRY = object({ name: TEXT, folder: about(FLAG, "false: name is one key"), ...SIZE });
export interface UsageEntry extends TypeOf<typeof ENTRY> {}

const APP_SIZE = object({ app: TEXT, ...SIZE, exact: EXACT });
export interface AppSize extends TypeOf<typeof APP_SIZE> {}

/** In both lists, the largest come first. */
export const USAGE = object({
  prefix: TEXT,
  ...SIZE,
  exact: EXACT,
  entries: list(ENTRY),
  other: about(object(SIZE), "everything that is not in entries"),
  /** Only those that lie wholly below it. */
  apps: about(list(APP_SIZE), "the applications below the prefix"),
  notes: NOTES,
});
export interface UsageAnswer extends Ok, TypeOf<typeof USAGE> {}

const RATES = { readsPerSecond: RATE, writesPerSecond: RATE };
export interface Rates extends ValuesOf<typeof RATES> {}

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

const HOT_KEY = object({ key: TEXT, app: optional(TEXT), perSecond: RATE });
export interface HotKey extends TypeOf<typeof HOT_KEY> {}

/** Its rates are those of all keys that the token opens. The hottest keys come first. */
export const HOT_KEYS = object({ ...RATES, reads: list(HOT_KEY), writes: list(HOT_KEY), notes: NOTES });
export interface HotKeysAnswer extends Ok, TypeOf<typeof HOT_KEYS> {}
