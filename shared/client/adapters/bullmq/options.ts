// The parts of BullMQ's option and job types that the backend uses. They are declared here so that
// BullMQ is not a dependency.

import type { JobOptions } from "./store/schema.ts";

export interface BackendOptions {
  readonly prefix?: string;
  readonly name?: string;
  readonly lockDuration?: number;
  readonly limiter?: { readonly max: number; readonly duration: number };
  readonly removeOnComplete?: KeepJobs;
  readonly removeOnFail?: KeepJobs;
  readonly maxStalledCount?: number;
  readonly stalledInterval?: number;
  readonly metrics?: { readonly maxDataPoints?: number };
}

/** The retention of finished jobs. */
export interface KeepJobs {
  /** In seconds */
  readonly age?: number;
  readonly count?: number;
  readonly limit?: number;
}

/** BullMQ sets these for workers and `QueueEvents`, which block on the queue. */
export interface BackendNeeds {
  readonly blocking?: boolean;
  readonly withBlockingConnection?: boolean;
}

export interface ParentKeyOptions {
  readonly addToWaitingChildren?: boolean;
  readonly parentKey?: string;
}

export interface MinimalJob {
  readonly id?: string;
  readonly opts: JobOptions;
}

export type Fields = Readonly<Record<string, unknown>>;
