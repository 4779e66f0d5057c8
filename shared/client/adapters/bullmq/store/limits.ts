// Size limits for queue names, job ids and failure details. What would not fit into a key or a
// transaction is rejected or truncated up front. Otherwise the queue could accept a job that no
// worker can ever finish.

import { KvError } from "../../../../errors.ts";
import { KEY_BYTES_MAX } from "../../../../limits.ts";
import { utf8Bytes } from "../../../../model/record.ts";
import { type JobJson, keyPrefix, timePlace } from "./schema.ts";
import type { Fields } from "../options.ts";

const QUEUE_BYTES_MAX = 512;
/** The longest place, without its job id. */
const PLACE_BYTES = timePlace("completed", "", 0).length;
/** A failure is stored in the job, in its event, and in its parent: all in one transaction. */
const REASON_CHARS_MAX = 10_000;
const TRACES_CHARS_MAX = 30_000;

/** @param queueKey Such as `bull:mail`. @throws KvError BAD_REQUEST */
export function checkQueue(queueKey: string): void {
  if (queueKey.includes("~") || queueKey.endsWith("/"))
    throw new KvError("BAD_REQUEST", `the queue "${queueKey}" needs another name: it must not contain ~ or end with /`);
  if (utf8Bytes(queueKey) > QUEUE_BYTES_MAX)
    throw new KvError("BAD_REQUEST", `the prefix and name of a queue have at most ${QUEUE_BYTES_MAX} bytes together`);
}

/** @throws KvError BAD_REQUEST */
export function checkJobId(queueKey: string, id: string): void {
  const most = KEY_BYTES_MAX - utf8Bytes(keyPrefix(queueKey)) - PLACE_BYTES;
  if (utf8Bytes(id) > most)
    throw new KvError(
      "BAD_REQUEST",
      `the id of a job in this queue has at most ${most} bytes, this one has ${utf8Bytes(id)}; nothing was added`,
    );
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
