// Checks that the confirmed cluster states form one chain: no election forgets a change (C1).
//
// It sees every proposal on its way to a voter or to etcd. A change descends from the previous
// ballot of its leader. The first state of an epoch descends from the one that its candidate has
// adopted, which differs only in the leader, the addresses and the last timeline.
import type { CoordinatorEffect } from "../../../coordinator/core/coordinator.ts";
import { type ClusterState, decodeState, encodeState } from "../../../shared/model/cluster-state.ts";
import { type Ballot, compare, format } from "../../../shared/model/record.ts";

interface Proposed {
  readonly ballot: Ballot;
  /** Encoded. */
  readonly state: string;
}

interface Proposal {
  readonly ballot: Ballot;
  readonly state: ClusterState;
  readonly text: string;
  readonly parent: Proposal | undefined;
}

export class Lineage {
  /** In the order in which they were first sent. */
  readonly #proposals: Proposal[] = [];
  /** The confirmed one with the highest ballot. */
  #newest: Proposal | undefined;

  /** The states that an election may adopt: the newest confirmed one, then later proposals. */
  get candidates(): ClusterState[] {
    const newest = this.#newest;
    if (!newest) return [];
    const later = this.#proposals.filter(({ ballot }) => compare(ballot, newest.ballot) > 0);
    return [newest, ...later].map(({ state }) => state);
  }

  /** Gets every effect of every coordinator. */
  observe(effect: CoordinatorEffect): void {
    if (effect.type === "send" && "state" in effect.message) this.#proposed(effect.message as Proposed);
    if (effect.type === "saveVoter" && effect.file.record) this.#proposed(effect.file.record);
    if (effect.type !== "etcdRequest" || effect.request.op !== "change") return;
    for (const { key, value } of effect.request.puts)
      if (key.endsWith("/state")) this.#proposed(JSON.parse(value) as Proposed);
  }

  #proposed({ ballot, state: text }: Proposed): void {
    if (this.#proposals.some((known) => compare(known.ballot, ballot) === 0 && known.text === text)) return;
    const state = decodeState(text);
    this.#proposals.push({ ballot, state, text, parent: this.#parentOf(ballot, state) });
  }

  /** A leader acts on this state. @throws Error if it forks from another confirmed one */
  confirmed(state: ClusterState): void {
    const text = encodeState(state);
    const proposal = this.#proposals.findLast((known) => known.text === text);
    if (!proposal) throw new Error("C1: a leader acts on a state that it has never proposed");
    // A leader that has slept may learn of its success after its successor.
    const other = this.#newest ?? proposal;
    const [older, newer] = compare(other.ballot, proposal.ballot) <= 0 ? [other, proposal] : [proposal, other];
    if (!descendsFrom(newer, older))
      throw new Error(`C1: state ${format(newer.ballot)} does not descend from the confirmed ${format(older.ballot)}`);
    this.#newest = newer;
  }

  #parentOf([epoch, number]: Ballot, state: ClusterState): Proposal | undefined {
    if (number > 1) {
      return this.#proposals.findLast(
        (known) => compare(known.ballot, [epoch, number - 1]) === 0 && known.state.leader.owner === state.leader.owner,
      );
    }
    const timeline = String(state.timelines?.at(-2));
    const content = contentOf(state);
    return this.#proposals.findLast(
      (known) => String(known.state.timelines?.at(-1)) === timeline && contentOf(known.state) === content,
    );
  }
}

function descendsFrom(proposal: Proposal | undefined, ancestor: Proposal): boolean {
  let current = proposal;
  while (current && current !== ancestor) current = current.parent;
  return current !== undefined;
}

/** All that an election leaves unchanged. */
function contentOf(state: ClusterState): string {
  return JSON.stringify(state, (name, value: unknown) =>
    ["leader", "address", "timelines"].includes(name) ? undefined : value,
  );
}
