// Waits for each `addnode` that the end of the last run has interrupted. The leader resumes them.
//
// Until then copies are missing, and a node may have the cluster's id without being a member, just
// like one that was removed.

import { setTimeout as sleep } from "node:timers/promises";
import type { Session } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";

const POLL_MS = 100;
/** Enough for a new cluster. One with much data serves while it is copied. */
const WAIT_MS_MAX = 10_000;

/** @returns the nodes that are still being added, as far as a leader has said */
export async function waitForAdditions(openLeader: () => Promise<Session>): Promise<readonly NodeId[]> {
  const until = performance.now() + WAIT_MS_MAX;
  let additions: readonly OperationStatus[] = [];
  try {
    await using session = await openLeader();
    for (;;) {
      const { operations } = await session.call({ op: "ops" });
      additions = operations.filter(({ kind, endedAgoMs }) => kind === "addnode" && endedAgoMs === undefined);
      if (additions.length === 0 || performance.now() >= until) break;
      await sleep(POLL_MS);
    }
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
  }
  return additions.flatMap(({ node }) => node ?? []);
}
