// How long a connected process may be silent before a coordinator gives it up.
//
// All of these follow from `--election-timeout`. They decide only about availability, so the
// coordinators of a cluster need not agree on them. What safety depends on is not here: the lease
// of pub/sub and of tokens is a constant (P1, P2, A1, A5). Nor is the wait for a process whose
// connections have closed.

import { ELECTION_TIMEOUT_MS_MIN, HEARTBEAT_MS, WRITE_STUCK_MS } from "../../shared/limits.ts";

export interface Timeouts {
  /**
   * Voters support a rival of a leader that is silent for this long (V4), and a silent node gets new
   * connections.
   */
  readonly electionMs: number;
  /** A leader that no majority has confirmed for this long holds new operations (C10). */
  readonly holdMs: number;
  /** A handover waits this long for running operations. Then their outcome is unknown (V7). */
  readonly drainMs: number;
  /** A silent node or voter is suspect. */
  readonly suspectMs: number;
  /** A leader without a majority refuses its clients (C10). A request to a node is given up. */
  readonly lostMs: number;
  /** A silent node is down, if no other node reaches it either. */
  readonly downMs: number;
  /**
   * One connection is silent while the node answers on others: a firewall may have dropped it. A
   * node whose disk does not answer stops before.
   */
  readonly channelMs: number;
}

export function timeoutsOf(electionMs = ELECTION_TIMEOUT_MS_MIN): Timeouts {
  return {
    electionMs,
    holdMs: electionMs - HEARTBEAT_MS,
    drainMs: electionMs - ELECTION_TIMEOUT_MS_MIN + HEARTBEAT_MS,
    suspectMs: electionMs + 500,
    lostMs: electionMs + 1_000,
    downMs: electionMs + 2_000,
    channelMs: electionMs + 1_000 + WRITE_STUCK_MS,
  };
}
