// Says in the shell of a standby when a node goes down or comes back. Only the leader watches the
// nodes, so the shell polls it.
import { sleepUnref } from "../../../shared/process/timers.ts";
import type { CoordinatorConnection } from "./connection.ts";

const POLL_MS = 2_000;

/** Ends when the signal aborts. */
export async function* nodeNotices(
  connection: CoordinatorConnection,
  isStandby: () => boolean,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const down = new Set<string>();
  for (;;) {
    await sleepUnref(POLL_MS, signal);
    if (signal.aborted) return;
    // The shell reports a lost leader by itself.
    const answer = isStandby() ? await connection.call<"nodes">({ op: "nodes" }).catch(() => undefined) : undefined;
    for (const { id, address, state } of answer?.nodes ?? []) {
      if (state === "up" && down.delete(id)) yield `node ${id} (${address}) is up again`;
      if (state !== "down" || down.has(id)) continue;
      down.add(id);
      yield `node ${id} (${address}) is down`;
    }
  }
}
