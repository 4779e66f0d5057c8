// Tracks the high watermark of each node's log, and which voters have stored it (N11).
//
// Nodes report their log position with each answer to a heartbeat. The leader keeps the highest
// position of each, and its heartbeats pass the changes on to the voters, which store them. A new
// leader reads them from the voters before it is elected. So a node that starts on an old copy of
// its data is detected, even after all processes have restarted.

import { type ClusterState, confirmersOf } from "../../../shared/model/cluster-state.ts";
import { VOTERS_MAX } from "../../../shared/limits.ts";
import { type LogPosition, OLD_DATA_ACCEPTED } from "../../../shared/model/log-positions.ts";

/** Voters write these positions to disk, so they are sent at most this often. */
const SEND_EVERY_MS = 1_000;

interface Known {
  readonly position: number;
  /** Which change of this table it was. */
  readonly change: number;
}

interface Holder {
  /** It has stored everything up to this change. */
  knows: number;
  sentAt: number;
}

export class LogPositions {
  readonly #logs = new Map<string, Known>();
  /** Those that store the positions, by id. */
  #holders = new Map<string, Holder>();
  #changes = 0;

  /** Read this before sending a request to a node, and pass it to `check`. */
  get changes(): number {
    return this.#changes;
  }

  /**
   * Whether a node has an old copy of its data directory.
   * @param log What it has answered.
   * @param asked `changes` when the request was sent. Positions recorded later prove nothing,
   *   because the answer may be older.
   * @returns the position that the log should have at least. Undefined: no old copy
   */
  check(log: unknown, asked: number): number | undefined {
    if (!isPosition(log)) return undefined;
    const known = this.#logs.get(log[0]);
    return known && known.change <= asked && log[1] < known.position ? known.position : undefined; // N11
  }

  /** The highest known position of a log. */
  of(log: string): number {
    return this.#logs.get(log)?.position ?? 0;
  }

  /** Records positions: a member's own, or those that a voter has stored for others. */
  record(positions: unknown): void {
    if (!Array.isArray(positions)) return;
    for (const reported of positions as readonly unknown[]) {
      if (!isPosition(reported)) continue;
      const [log, position] = reported;
      if (position > (this.#logs.get(log)?.position ?? -1)) this.#logs.set(log, { position, change: ++this.#changes });
    }
  }

  /** Follows the cluster state: drops nodes that have left, and picks the voters to send to. */
  onStateChange(state: ClusterState): void {
    const logs = new Set<string>([
      ...state.members.map(({ incarnation }) => incarnation),
      ...state.voters.map(({ id }) => id),
    ]);
    for (const log of this.#logs.keys()) if (!logs.has(log)) this.#logs.delete(log);
    const ids = confirmersOf(state)
      .slice(0, VOTERS_MAX)
      .map(({ id }) => id);
    this.#holders = new Map(ids.map((id) => [id, this.#holders.get(id) ?? { knows: 0, sentAt: -Infinity }]));
  }

  /** The positions for the next heartbeat to this node or voter. Undefined: none. */
  updatesFor(id: string, now: number): readonly LogPosition[] | undefined {
    const holder = this.#holders.get(id);
    if (!holder || holder.knows === this.#changes || now - holder.sentAt < SEND_EVERY_MS) return undefined;
    holder.sentAt = now;
    return [...this.#logs].flatMap(([log, { position, change }]) => (change > holder.knows ? [[log, position]] : []));
  }

  /** It has acknowledged the positions that were sent when `changes` had this value. */
  acknowledged(id: string, changes: number): void {
    const holder = this.#holders.get(id);
    if (holder) holder.knows = changes;
  }

  /** It does not answer. It may restart without what it has not stored yet. */
  lost(id: string): void {
    this.acknowledged(id, 0);
  }
}

/** How often a node was started with `--accept-old-data`. @param log What it has answered. */
export function timesOldDataAccepted(log: unknown): number {
  return isPosition(log) ? Math.floor(log[1] / OLD_DATA_ACCEPTED) : 0;
}

function isPosition(log: unknown): log is LogPosition {
  return Array.isArray(log) && typeof log[0] === "string" && typeof log[1] === "number";
}
