// The parts of BullMQ's option and job types that the backend uses. They are declared here so that
// BullMQ is not a dependency.
//
// BullMQ checks few of its options. On Redis, a number may come as text, and null means "not set".
// The functions at the end give such values the same meaning here.

import { badRequest } from "../../errors.ts";
import { isObject } from "../../json.ts";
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

/**
 * Checks the option `jobId` as `queue.add` does, with BullMQ's own messages.
 * @returns undefined if the job has no id of its own
 * @throws KvError BAD_REQUEST
 */
export function customIdOf(jobId: unknown): string | undefined {
  if (jobId === undefined || jobId === null || jobId === "") return undefined;
  if (typeof jobId !== "string") throw badRequest(`jobId must be a string, not ${typeof jobId}`);
  if (jobId === "0" || jobId.startsWith("0:")) throw badRequest("JobId cannot be '0' or start with '0:'");
  if (String(Number.parseInt(jobId, 10)) === jobId) throw badRequest("Custom Id cannot be integers");
  // BullMQ lets three parts pass, which its repeatable jobs have.
  if (![1, 3].includes(jobId.split(":").length)) throw badRequest("Custom Id cannot contain :");
  return jobId;
}

const PRIORITY_LIMIT = 2 ** 21 - 1;

/**
 * Checks the numbers of a job's options as `queue.add` does, with BullMQ's own messages.
 * @throws KvError BAD_REQUEST
 */
export function checkRanges({ priority, backoff }: { readonly priority?: number; readonly backoff?: unknown }): void {
  if (priority && Math.trunc(priority) !== priority) throw badRequest("Priority should not be float");
  if (priority && priority > PRIORITY_LIMIT) throw badRequest(`Priority should be between 0 and ${PRIORITY_LIMIT}`);
  const jitter = isObject(backoff) && "jitter" in backoff ? backoff.jitter : undefined;
  if (typeof jitter === "number" && (jitter < 0 || jitter > 1)) throw badRequest("Jitter should be between 0 and 1");
}

/** @returns `otherwise` for anything that is neither a number nor the text of one */
export function numberOf(value: unknown, otherwise = 0): number {
  const number = typeof value === "string" && value.trim() !== "" ? Number(value) : value;
  return typeof number === "number" && !Number.isNaN(number) ? number : otherwise;
}

/** Drops the options that are null or undefined, also in nested ones such as `backoff`. */
export function withoutNulls<Options extends object>(options: Options): Options {
  const kept: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(options) as [string, unknown][]) {
    if (value === undefined || value === null) continue;
    kept[name] = Object.getPrototypeOf(value) === Object.prototype ? withoutNulls(value) : value;
  }
  return kept as Options;
}

/** @param option `removeOnComplete` or `removeOnFail` */
export function retentionOf(option: boolean | number | KeepJobs | undefined): KeepJobs {
  if (typeof option === "number") return { count: option };
  if (!isObject(option)) return { count: option ? 0 : -1 };
  const { age, count, limit } = withoutNulls(option);
  return {
    ...(age !== undefined && { age: numberOf(age, Infinity) }),
    ...(count !== undefined && { count: numberOf(count, -1) }),
    ...(limit !== undefined && { limit: numberOf(limit, 1_000) }),
  };
}

/** The items from `start` to `end`, inclusive. As in Redis, a negative index counts from the end. */
export function rangeOf<Item>(items: readonly Item[], start: number, end: number): Item[] {
  const last = numberOf(end, -1);
  return items.slice(numberOf(start), last === -1 ? undefined : last + 1);
}
