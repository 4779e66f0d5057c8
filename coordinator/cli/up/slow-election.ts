// Waits for a leader if the first election has timed out, as on a slow disk. Without a leader, `up`
// could neither add its new nodes nor store the addresses of those that have moved.

import { setTimeout as sleep } from "node:timers/promises";
import type { StartedCoordinator } from "../start.ts";
import type { RunningNode } from "./control-socket.ts";
import type { Seat } from "../../../shared/protocol/problems.ts";

const POLL_MS = 100;
const WAIT_MS_MAX = 15_000;

/** Returns at once if the election needs the user, or voters other than these running nodes. */
export async function waitForSlowVoters(
  coordinator: StartedCoordinator,
  running: readonly RunningNode[],
): Promise<void> {
  const isSlow = (): boolean => {
    const change = coordinator.lastChange();
    if (change?.role !== "waiting" || change.problems.some(({ kind }) => kind === "election")) return false;
    const missing = change.problems.flatMap(({ subject }) => subject);
    const isRunning = ({ id, address, found }: Seat): boolean =>
      found.is === "silent" && running.some((node) => node.id === id || node.address === address);
    return missing.length === 0 || missing.some(isRunning);
  };
  const until = performance.now() + WAIT_MS_MAX;
  while (running.length > 0 && isSlow() && performance.now() < until) await sleep(POLL_MS);
}
