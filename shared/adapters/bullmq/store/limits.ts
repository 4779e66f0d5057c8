// Size limits for queue names, job ids and job records. What would not fit into a key or a
// transaction is rejected or truncated up front. Otherwise the queue could accept a job that no
// worker can ever finish.
//
// Sizes are bytes as stored: UTF-8, with JSON's escapes. With all its parts at their limits, a
// record still fits into a value, and a transaction holds those of a job and its parent.

import { KvError } from "../../../errors.ts";
import { JSON_GROWTH_MAX, KEY_BYTES_MAX } from "../../../limits.ts";
import { utf8Bytes } from "../../../model/record.ts";
import { isTooLarge } from "../../../protocol/atomic.ts";
import { childrenPrefix, holderName, type JobJson, keyPrefix, timePlace } from "./schema.ts";
import type { Fields } from "../options.ts";

const QUEUE_BYTES_MAX = 512;
/** The longest place, without its job id. */
const PLACE_BYTES = timePlace("completed", "", 0).length;
/** Job data, results and log lines of this size are written outside the transaction. */
const LARGE_BYTES = 16 * 1024;
/** A job's name, options and progress. */
const DETAILS_BYTES_MAX = 256 * 1024;
const REASON_CHARS_MAX = 10_000;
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
export function checkDetails({ name, opts, progress }: Pick<JobJson, "name" | "opts" | "progress">): void {
  const bytes = storedBytes([name, opts, progress]);
  if (bytes <= DETAILS_BYTES_MAX) return;
  throw new KvError(
    "TOO_LARGE",
    `the name, options and progress of a job have at most ${DETAILS_BYTES_MAX / 1024} KiB together, these have ` +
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
    if (isTooLarge(error)) return undefined;
    throw error;
  }
}

export function shortReason(text: string): string {
  return text.length > REASON_CHARS_MAX ? `${text.slice(0, REASON_CHARS_MAX - 1)}…` : text;
}

/** The fields that a worker may update after a failed attempt, truncated. */
export function failureFields({ failedReason, stacktrace }: Fields = {}): Partial<JobJson> {
  return {
    ...(typeof failedReason === "string" && { failedReason: shortReason(failedReason) }),
    ...(typeof stacktrace === "string" && { stacktrace: latestTraces(stacktrace) }),
  };
}

/** @param json A list with the stack trace of each attempt */
function latestTraces(json: string): string {
  if (json.length <= TRACES_CHARS_MAX) return json;
  const traces = (JSON.parse(json) as string[]).map((trace) => shortReason(trace));
  let chars = JSON.stringify(traces).length;
  while (chars > TRACES_CHARS_MAX && traces.length > 1) chars -= JSON.stringify(traces.shift()).length + 1;
  return JSON.stringify(traces);
}
