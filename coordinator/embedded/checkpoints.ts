// The checkpoints of an embedded store, beyond those that the engine starts at its size limits.
// They keep the log short, because the next `open` has to replay it. `close` starts none: it would
// take seconds.

import { setInterval } from "../../shared/process/timers.ts";
import type { NodeServer } from "../../storage-node/server.ts";

/** Each `open` adds a file to the log, however little is written. Only a checkpoint deletes it. */
const LOG_FILES_MAX = 8;
/** Several runs in a row have ended before their checkpoint, so `open` waits for one. */
export const LOG_FILES_OVERDUE = 2 * LOG_FILES_MAX;
/** Replaying so many records takes about 10 ms. */
const RESTING_RECORDS_MAX = 5_000;
/** The next `open` can only give back the space of deletes that have reached the table. */
const RESTING_DELETED_BYTES_MAX = 4 * 1024 * 1024;
const IDLE_CHECK_MS = 5_000;
/** Between two checks. An idle application still renews its locks. */
const IDLE_RECORDS_MAX = 100;

/** @returns the timer, which the caller has to clear */
export function keepLogShort(engine: NodeServer["engine"], failed: (error: unknown) => void): NodeJS.Timeout {
  let isRunning = false;
  const checkpoint = (): void => {
    isRunning = true;
    engine.checkpoint().then(() => (isRunning = false), failed);
  };
  if (engine.logFiles >= LOG_FILES_MAX) checkpoint();
  let { position } = engine;
  return setInterval(() => {
    const isIdle = engine.position - position <= IDLE_RECORDS_MAX;
    position = engine.position;
    const hasSpace = engine.admission === "puts"; // otherwise the engine starts checkpoints itself
    if (!isIdle || !hasSpace || isRunning || engine.logRecords === 0) return;
    if (engine.logRecords > RESTING_RECORDS_MAX || engine.deletedBytes > RESTING_DELETED_BYTES_MAX) checkpoint();
  }, IDLE_CHECK_MS).unref();
}
