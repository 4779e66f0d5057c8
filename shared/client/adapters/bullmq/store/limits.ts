// What does not fit into keys and transactions is refused before a job is stored, or cut off.
// Otherwise a job could be accepted that no worker can ever finish.

import { KvError } from "../../../../errors.ts";
import { KEY_BYTES_MAX } from "../../../../limits.ts";
import { utf8Bytes } from "../../../../model/record.ts";
import { beginning, type JobJson, timePlace } from "./schema.ts";
import type { Fields } from "../options.ts";

const QUEUE_BYTES_MAX = 512;
/** Of the longest place, without its id. */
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
  const most = KEY_BYTES_MAX - utf8Bytes(beginning(queueKey)) - PLACE_BYTES;
  if (utf8Bytes(id) > most)
    throw new KvError(
      "BAD_REQUEST",
      `the id of a job in this queue has at most ${most} bytes, this one has ${utf8Bytes(id)}; nothing was added`,
    );
}

export function shortReason(text: string): string {
  return text.length > REASON_CHARS_MAX ? `${text.slice(0, REASON_CHARS_MAX - 1)}…` : text;
}

/** What a worker may change when it gives a job back. */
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
