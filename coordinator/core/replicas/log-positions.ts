// What this coordinator knows of the logs of all nodes (N11), and which voters know it, too.
//
// Nodes say with each answer to a heartbeat how far their log has got. The leader keeps the highest
// position of each, and its heartbeats pass on to the voters what has changed. They store it. A new
// leader hears it from them before it is elected. So a node that starts on an old copy of its data
// is noticed, also after all processes have restarted.

import { type ClusterState, confirmersOf } from "../../../shared/model/cluster-state.ts";
import { VOTERS_MAX } from "../../../shared/limits.ts";
import { type LogPosition, OLD_DATA_ACCEPTED } from "../../../shared/model/log-positions.ts";

/** Voters write to their disks what they hear, so they hear it at most this often. */
const TELL_EVERY_MS = 1_000;

interface Known {
  readonly position: number;
  /** Which change of this table it was. */
  readonly change: number;
}

interface Holder {
  /** It has stored everything up to this change. */
  knows: number;
  toldAt: number;
}

export class LogPositions {
  readonly #logs = new Map<string, Known>();
  /** Those that store the positions, by id. */
  #holders = new Map<string, Holder>();
  #changes = 0;
  readonly #isDisabled: boolean;

  constructor(disabledRules: ReadonlySet<string> = new Set()) {
    this.#isDisabled = disabledRules.has("N11");
  }

  /** Look at this before you ask a node, for `check`. */
  get changes(): number {
    return this.#changes;
  }

  /**
   * Whether a node has an old copy of its data directory.
   * @param log What it has answered.
   * @param asked `changes` when the request was sent. What was heard later says nothing, because
   *   the answer may be older.
   * @returns the position that the log should have at least. Undefined: no old copy
   */
  check(log: unknown, asked: number): number | undefined {
    if (!isPosition(log) || this.#isDisabled) return undefined;
    const known = this.#logs.get(log[0]);
    return known && known.change <= asked && log[1] < known.position ? known.position : undefined;
  }

  /** The highest position that anybody has heard of. */
  of(log: string): number {
    return this.#isDisabled ? 0 : (this.#logs.get(log)?.position ?? 0);
  }

  /** A member has said how far its log is, or a voter what it has heard of others. */
  hear(positions: unknown): void {
    if (!Array.isArray(positions)) return;
    for (const heard of positions as readonly unknown[]) {
      if (!isPosition(heard)) continue;
      const [log, position] = heard;
      if (position > (this.#logs.get(log)?.position ?? -1)) this.#logs.set(log, { position, change: ++this.#changes });
    }
  }

  /** The cluster state has changed: forgets nodes that have left, and finds out who stores this. */
  follow(state: ClusterState): void {
    const logs = new Set<string>([
      ...state.members.map(({ incarnation }) => incarnation),
      ...state.voters.map(({ id }) => id),
    ]);
    for (const log of this.#logs.keys()) if (!logs.has(log)) this.#logs.delete(log);
    const ids = confirmersOf(state)
      .slice(0, VOTERS_MAX)
      .map(({ id }) => id);
    this.#holders = new Map(ids.map((id) => [id, this.#holders.get(id) ?? { knows: 0, toldAt: -Infinity }]));
  }

  /** What the next heartbeat to this node or voter has to tell. Undefined: nothing. */
  newsFor(id: string, now: number): readonly LogPosition[] | undefined {
    const holder = this.#holders.get(id);
    if (!holder || holder.knows === this.#changes || now - holder.toldAt < TELL_EVERY_MS) return undefined;
    holder.toldAt = now;
    return [...this.#logs].flatMap(([log, { position, change }]) => (change > holder.knows ? [[log, position]] : []));
  }

  /** It has answered what it was told when `changes` had this value. */
  told(id: string, changes: number): void {
    const holder = this.#holders.get(id);
    if (holder) holder.knows = changes;
  }

  /** It does not answer. It may restart without what it has not stored yet. */
  lost(id: string): void {
    this.told(id, 0);
  }
}

/** How often a node was started with `--accept-old-data`. @param log What it has answered. */
export function timesOldDataAccepted(log: unknown): number {
  return isPosition(log) ? Math.floor(log[1] / OLD_DATA_ACCEPTED) : 0;
}

/** Nodes of older versions do not say it. */
function isPosition(log: unknown): log is LogPosition {
  return Array.isArray(log) && typeof log[0] === "string" && typeof log[1] === "number";
}
