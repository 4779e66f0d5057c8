// The surroundings of an embedded store's leader. It is a guest: it opens no socket, and neither
// ends the application's process nor keeps it alive.

import { KvError } from "../../shared/errors.ts";
import type { InsideNetwork } from "../../shared/net/inside.ts";
import type { Alone } from "../core/alone.ts";
import type { Surroundings } from "../server/surroundings.ts";

/** No other process can reach the node of an embedded store, so none can join it. */
const NEED_A_CLUSTER: ReadonlySet<unknown> = new Set(["addnode", "join", "removenode", "setreplica", "stepdown"]);
const IS_EMBEDDED = new KvError(
  "BAD_REQUEST",
  "an embedded store has one node and one coordinator. To grow it into a cluster, see docs/grow.md",
);

export function insideApplication(network: InsideNetwork, alone: Alone, flushLog: () => void): Surroundings {
  return {
    network,
    alone,
    flushLog,
    openFiles: () => undefined,
    refusalOf: (op) => (NEED_A_CLUSTER.has(op) ? IS_EMBEDDED : undefined),
    crashed: network.crashed,
    timerStarted: (timer) => void timer.unref(),
  };
}
