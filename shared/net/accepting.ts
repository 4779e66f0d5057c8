// Lets a busy server accept a burst of connections.
//
// Node.js accepts one connection in each iteration of the event loop. If an iteration takes 4 ms,
// the last of 250 new connections waits for a second, and clients that connect for each request
// share no group commit. So the work of an iteration is put off while connections keep coming.
import type { Server } from "node:net";
import { monotonicMs } from "../process/clock.ts";
import { setImmediate } from "../process/timers.ts";

/** The longest delay for the requests of open connections. */
const DELAY_MS_MAX = 3;

/** Of all servers, because they share the event loop. */
let accepted = 0;

/** Makes `afterAccepts` wait for the connections of this server. */
export function preferAccepts(server: Server): void {
  server.on("connection", () => accepted++);
}

/** Returns a function like `setImmediate`, which waits for an iteration that accepts nothing. */
export function afterAccepts(work: () => void): () => void {
  let seen = accepted;
  const run = (untilMs?: number): void => {
    if (seen === accepted) return work();
    seen = accepted;
    const nowMs = monotonicMs();
    if (nowMs >= (untilMs ?? Infinity)) work();
    else setImmediate(() => run(untilMs ?? nowMs + DELAY_MS_MAX));
  };
  return () => void setImmediate(() => run());
}
