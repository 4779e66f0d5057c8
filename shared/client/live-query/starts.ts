// Paces the runs of a connection's live queries. A run on its copy waits for nothing, so many
// viewers would take all of the process's time.
//
// One run begins in each iteration of the event loop, and only in the first half of a period. A
// period begins with a run, so a query without competitors waits for no timer.
import { monotonicMs } from "../../process/clock.ts";
import { nextIteration, sleep } from "../../process/timers.ts";
import { inQueue } from "../requests/queues/limiter.ts";
import type { Deadline } from "../waits/deadline.ts";

const STARTS = { name: "starts of runs", runningMax: 1 };
const PERIOD_MS = 10;
/** By connection. */
const PERIOD_ENDS = new WeakMap<object, number>();

/** Resolves when the caller's run may begin. @throws KvError CANCELLED */
export function awaitStart(connection: object, deadline: Deadline): Promise<void> {
  return inQueue(connection, STARTS, { ...deadline, outageMs: Infinity }, () => nextStart(connection));
}

function nextStart(connection: object): Promise<void> {
  const nowMs = monotonicMs();
  const leftMs = (PERIOD_ENDS.get(connection) ?? nowMs) - nowMs;
  if (leftMs <= 0) PERIOD_ENDS.set(connection, nowMs + PERIOD_MS);
  else if (leftMs <= PERIOD_MS / 2) return sleep(Math.ceil(leftMs));
  return nextIteration();
}
