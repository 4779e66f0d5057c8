// Size limits for queue names, job ids and job records. What would not fit into a key or a
// transaction is rejected or truncated up front. Otherwise the queue could accept a job that no
// worker can ever finish.
//
// Sizes are bytes as stored: UTF-8, with JSON's escapes. A transaction must hold the records of a
// job and its parent, so a record in a flow may fill a little less than half of one.

import { KvError } from "../../../../errors.ts";
import { JSON_GROWTH_MAX, KEY_BYTES_MAX } from "../../../../limits.ts";
import { utf8Bytes } from "../../../../model/record.ts";
import { childrenPrefix, holderName, type JobJson, type JobRecord, keyPrefix, timePlace } from "./schema.ts";
import type { Fields } from "../options.ts";

const QUEUE_BYTES_MAX = 512;
/** The longest place, without its job id. */
const PLACE_BYTES = timePlace("completed", "", 0).length;
/** Job data, results and log lines of this size are written outside the transaction. */
const LARGE_BYTES = 16 * 1024;
/** A job's name, options and progress. */
const DETAILS_BYTES_MAX = 200 * 1024;
const FLOW_DETAILS_BYTES_MAX = 101 * 1024;
const RECORD_BYTES_MAX = FLOW_DETAILS_BYTES_MAX + LARGE_BYTES + 2 * 1024;
const REASON_CHARS_MAX = 10_000;
/** For a failure that does not fit otherwise: it is stored in the job, its event and its parent. */
export const REASON_CHARS_MIN = 200;
const TRACES_CHARS_MAX = 30_000;

/** The part of `QueueState` that counts towards the size of a key. */
interface Namespace {
  readonly key: string;
  readonly clientPrefix: string;
}

/** @param queueKey Such as `bull:mail`. @throws KvError BAD_REQUEST */
export function checkQueue(queueKey: string): void {
  if (queueKey.includes("~") || queueKey.endsWith("/"))
    throw new KvError("BAD_REQUEST", `the queue "${queueKey}" needs another name: it must not contain ~ or end with /`);
  if (utf8Bytes(queueKey) > QUEUE_BYTES_MAX)
    throw new KvError("BAD_REQUEST", `the prefix and name of a queue have at most ${QUEUE_BYTES_MAX} bytes together`);
}

/** @param what For the message. @throws KvError BAD_REQUEST */
export function checkJobId({ key, clientPrefix }: Namespace, id: string, what = "the id of a job"): void {
  checkKeyBytes(what, clientPrefix + keyPrefix(key) + id, PLACE_BYTES);
}

/**
 * Checks the other keys that adding a job writes. A flow in steps could not roll back a refusal.
 * @throws KvError BAD_REQUEST
 */
export function checkRelatedKeys({ key, clientPrefix }: Namespace, id: string, { parent, opts }: JobJson): void {
  const { deduplication } = opts;
  if (deduplication)
    checkKeyBytes("the deduplication id", clientPrefix + keyPrefix(key) + holderName(deduplication.id));
  if (parent?.id === undefined) return;
  const childKey = `${keyPrefix(parent.queueKey)}${childrenPrefix(parent.id)}${key}:${id}`;
  checkKeyBytes("the id of a child together with its parent's", clientPrefix + childKey);
}

function checkKeyBytes(what: string, key: string, moreBytes = 0): void {
  const excess = utf8Bytes(key) + moreBytes - KEY_BYTES_MAX;
  if (excess <= 0) return;
  throw new KvError(
    "BAD_REQUEST",
    `${what} is ${excess} ${excess === 1 ? "byte" : "bytes"} too long; nothing was added`,
  );
}

/** @throws KvError TOO_LARGE */
export function checkDetails(
  { name, opts, progress, parent }: Pick<JobJson, "name" | "opts" | "progress" | "parent">,
  hasChildren = false,
): void {
  const bytes = storedBytes([name, opts, progress]);
  const [job, most] = parent || hasChildren ? ["job in a flow", FLOW_DETAILS_BYTES_MAX] : ["job", DETAILS_BYTES_MAX];
  if (bytes <= most) return;
  throw new KvError(
    "TOO_LARGE",
    `the name, options and progress of a ${job} have at most ${most / 1024} KiB together, these have ` +
      `${Math.ceil(bytes / 1024)}; nothing was changed. Move large values to the job's data`,
  );
}

export function storedBytes(value: unknown): number {
  return utf8Bytes(JSON.stringify(value));
}

export function isLarge(text: string): boolean {
  return text.length >= LARGE_BYTES / JSON_GROWTH_MAX && storedBytes(text) >= LARGE_BYTES;
}

/** @returns undefined if the mutation alone exceeds a transaction. It has then changed nothing. */
export async function unlessTooLarge<Result>(running: Promise<Result>): Promise<Result | undefined> {
  try {
    return await running;
  } catch (error) {
    if (error instanceof KvError && error.code === "TOO_LARGE") return undefined;
    throw error;
  }
}

export function shortReason(text: string, charsMax = REASON_CHARS_MAX): string {
  return text.length > charsMax ? `${text.slice(0, charsMax - 1)}…` : text;
}

/** The fields that a worker may update after a failed attempt, truncated. */
export function failureFields({ failedReason, stacktrace }: Fields = {}): Partial<JobJson> {
  return {
    ...(typeof failedReason === "string" && { failedReason: shortReason(failedReason) }),
    ...(typeof stacktrace === "string" && { stacktrace: latestTraces(stacktrace, TRACES_CHARS_MAX) }),
  };
}

/** Truncates the failure details until the record is within its limit. */
export function fitted(record: JobRecord): JobRecord {
  let { job } = record;
  if (job.failedReason === undefined && job.stacktrace === undefined) return record;
  for (let chars = TRACES_CHARS_MAX / 2; storedBytes(job) > RECORD_BYTES_MAX && chars > 50; chars >>= 1) {
    const { failedReason, stacktrace } = job;
    job = {
      ...job,
      ...(failedReason !== undefined && { failedReason: shortReason(failedReason, chars) }),
      ...(stacktrace !== undefined && { stacktrace: latestTraces(stacktrace, chars) }),
    };
  }
  return { ...record, job };
}

/** @param json A list with the stack trace of each attempt */
function latestTraces(json: string, charsMax: number): string {
  if (json.length <= charsMax) return json;
  const traces = (JSON.parse(json) as string[]).map((trace) =>
    shortReason(trace, Math.min(charsMax, REASON_CHARS_MAX)),
  );
  let chars = JSON.stringify(traces).length;
  while (chars > charsMax && traces.length > 1) chars -= JSON.stringify(traces.shift()).length + 1;
  return JSON.stringify(traces);
}
