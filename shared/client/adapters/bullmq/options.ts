// What BullMQ passes to a backend, as far as it matters here.

import type { JobOptions } from "./store/schema.ts";

/** What the adapter uses of BullMQ's options. */
export interface BackendOptions {
  readonly prefix?: string;
  readonly name?: string;
  readonly lockDuration?: number;
  readonly limiter?: { readonly max: number; readonly duration: number };
  readonly removeOnComplete?: Keep;
  readonly removeOnFail?: Keep;
  readonly maxStalledCount?: number;
  readonly stalledInterval?: number;
  readonly metrics?: { readonly maxDataPoints?: number };
}

/** Which finished jobs stay. */
export interface Keep {
  /** In seconds */
  readonly age?: number;
  readonly count?: number;
  readonly limit?: number;
}

/** What BullMQ says of the parts that need to wait. */
export interface BackendNeeds {
  readonly blocking?: boolean;
  readonly withBlockingConnection?: boolean;
}

export interface ParentKeyOptions {
  readonly addToWaitingChildren?: boolean;
  readonly parentKey?: string;
}

/** BullMQ's class `Job`, as far as it matters here. */
export interface MinimalJob {
  readonly id?: string;
  readonly opts: JobOptions;
}

export type Fields = Readonly<Record<string, unknown>>;
