// Caches the leader's map from slots to replicas, which routes direct reads (Q2).
import { tableOf } from "../../../model/cluster-state.ts";
import { slotOf } from "../../../model/hash.ts";
import { monotonicMs } from "../../../process/clock.ts";
import type { HoldersAnswer } from "../../../protocol/client-messages.ts";
import type { Member, NodeSessions } from "../../connection/node-sessions.ts";
import type { Session } from "../../connection/session.ts";

/** The refresh interval while there are reads. */
const CHECK_MS = 3_000;
/** A refusal or an unknown slot triggers a refresh at once, but at most this often. */
const CHECK_MS_MIN = 200;

/** The replicas of a group of slots. */
export interface Holders {
  /** The slots' stamp, encoded for a read: two numbers separated by a comma. */
  readonly stamp: string;
  readonly members: readonly Member[];
}

export class SlotMap {
  readonly #leader: () => Session | null;
  readonly #nodes: NodeSessions;
  /** Undefined: ask the leader. */
  #slots: (Holders | undefined)[] = [];
  #seed = 0;
  /** For the next request. Another leader may have the same epoch, on another timeline (W7). */
  #known: { readonly at: string; readonly leader: Session } | undefined;
  #checkedAt = Number.NEGATIVE_INFINITY;
  #isChecking = false;

  /**
   * @param leader The session with the leader.
   * @param nodes Sessions with nodes that have left the cluster are closed.
   */
  constructor(leader: () => Session | null, nodes: NodeSessions) {
    this.#leader = leader;
    this.#nodes = nodes;
  }

  slotOf(key: string): number {
    return slotOf(key, this.#seed);
  }

  /** Undefined while only the leader may be asked. */
  of(slot: number): Holders | undefined {
    const holders = this.#slots[slot];
    if (holders === undefined || monotonicMs() - this.#checkedAt > CHECK_MS) this.refresh();
    return holders;
  }

  /** Fetches the changes from the leader, in the background. */
  refresh(): void {
    void this.#check(); // never rejects
  }

  async #check(): Promise<void> {
    const leader = this.#leader();
    const now = monotonicMs();
    if (leader === null || this.#isChecking || now - this.#checkedAt < CHECK_MS_MIN) return;
    this.#isChecking = true;
    this.#checkedAt = now;
    try {
      const known = this.#known;
      const answer = await leader.call({ op: "holders", ...(known?.leader === leader && { since: known.at }) });
      this.#learn(answer);
      this.#known = { at: answer.at, leader };
    } catch {
      // Reads go through the leader until a later check succeeds.
    }
    this.#isChecking = false;
  }

  #learn({ seed, members, placements, table, changes = [] }: HoldersAnswer): void {
    const holders = placements.map(([epoch, number, ...places]): Holders | undefined => {
      if (epoch === undefined || number === undefined) return undefined;
      return { stamp: `${epoch},${number}`, members: places.map((place) => members[place] as Member) };
    });
    if (table !== undefined) this.#slots = tableOf(table).map((number) => holders[number]);
    for (let at = 0; at < changes.length; at += 2)
      this.#slots[changes[at] as number] = holders[changes[at + 1] as number];
    this.#seed = seed;
    this.#nodes.keepOnly(members);
  }
}
