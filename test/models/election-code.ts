// The real code of the election, in the terms of its model (election.ts): voter records are
// numbered, and sets of disks are bits. Results are memoized, because each refusal is an exception.
import { nextVoters } from "../../coordinator/core/election/voter-set.ts";
import { KvError } from "../../shared/errors.ts";
import { type ClusterState, hasMajority, type Member, voteOf } from "../../shared/model/cluster-state.ts";
import type { Ballot, Incarnation, NodeId, OwnerId } from "../../shared/model/record.ts";
import { accept, applyVoterChange, prepare, type VoterDecision, type VoterRecord } from "../../shared/model/voter.ts";

/** The two disks of node C. */
export const [REPLACED, SECOND_DISK] = [2, 4];
export const NO_RECORD = 0;

/** By disk. */
const MEMBERS = ["A", "B", "C", "D", "C"].map((id, disk): Member => ({
  id: id as NodeId,
  incarnation: String(disk) as Incarnation,
  address: id,
  weight: 1,
  state: "up",
}));
const SETS = 2 ** MEMBERS.length;

interface Request {
  readonly id: number;
  readonly owner: number;
  readonly ballot: Ballot;
  readonly initialize: boolean;
}

export class ElectionCode {
  readonly #records: (VoterRecord | undefined)[] = [undefined];
  readonly #numbers = new Map<string, number>();
  readonly #promises = new Map<number, number | undefined>();
  readonly #accepts = new Map<number, number | undefined>();
  readonly #majorities = new Map<number, boolean>();
  readonly #voterSets = new Map<number, readonly number[]>();

  /** @returns the next record, or undefined for a refusal */
  prepare(record: number, epoch: number, owner: number): number | undefined {
    return memoized(this.#promises, keyOf(record, epoch, owner), () =>
      this.#decide(record, (known) => prepare(known, epoch, String(owner) as OwnerId)),
    );
  }

  /** @returns the next record, or undefined for a refusal */
  accept(record: number, { id, owner, ballot, initialize }: Request): number | undefined {
    return memoized(this.#accepts, keyOf(record, ballot[0], 2 * id + Number(initialize)), () => {
      const proposal = { ballot, owner: String(owner) as OwnerId, state: String(id), initialize };
      return this.#decide(record, (known) => accept(known, proposal));
    });
  }

  /** The id of the proposal that a record has. */
  acceptedIn(record: number): number | undefined {
    const state = this.#records[record]?.state;
    return state ? Number(state) : undefined;
  }

  hasMajority(voters: number, votes: number): boolean {
    return memoized(this.#majorities, keyOf(0, voters, votes), () => {
      const names = membersIn(votes).map(({ id, incarnation }) => voteOf(id, incarnation));
      return hasMajority(stateOf(voters, voters), new Set(names));
    });
  }

  /** Every set that a leader may propose, whichever nodes are members, answer or leave. */
  nextVoters(voters: number, nodes: number, diskOfC: number): readonly number[] {
    return memoized(this.#voterSets, keyOf(nodes, voters, diskOfC), () => {
      const others = (2 ** nodes - 1) & ~(1 << REPLACED);
      const isCVoting = includes(voters, REPLACED) || includes(voters, SECOND_DISK);
      const joinable = isCVoting ? others : others | (1 << diskOfC);
      return [...new Set(subsetsOf(joinable).flatMap((joined) => proposedSets(voters, voters | joined)))];
    });
  }

  #decide(record: number, decide: (known: VoterRecord | undefined) => VoterDecision): number | undefined {
    try {
      const known = this.#records[record];
      const next = decide(known).changes.reduce(applyVoterChange, known);
      return memoized(this.#numbers, JSON.stringify(next), () => this.#records.push(next) - 1);
    } catch (error) {
      if (error instanceof KvError) return undefined;
      throw error;
    }
  }
}

export function includes(set: number, disk: number): boolean {
  return (set & (1 << disk)) !== 0;
}

function proposedSets(voters: number, members: number): number[] {
  const state = stateOf(voters, members);
  const bitOf = (id: string): number => 1 << MEMBERS.findIndex((one, disk) => one.id === id && includes(members, disk));
  return subsetsOf(members).flatMap((answering) =>
    [undefined, ...state.members.map(({ id }) => id)].flatMap((leaving) => {
      const next = nextVoters(state, {
        leaving,
        answers: (id) => (answering & bitOf(id)) !== 0,
        localVoter: undefined,
      });
      return next ? [next.reduce((set, { id }) => set | bitOf(id), 0)] : [];
    }),
  );
}

function stateOf(voters: number, members: number): ClusterState {
  const state: Partial<ClusterState> = {
    members: membersIn(members),
    voters: membersIn(voters).map(({ id, address }) => ({ id, kind: "node", address })),
  };
  return state as ClusterState;
}

function membersIn(set: number): Member[] {
  return MEMBERS.filter((_, disk) => includes(set, disk));
}

function subsetsOf(set: number): number[] {
  return Array.from({ length: SETS }, (_, subset) => subset).filter((subset) => (subset & ~set) === 0);
}

/** The last two must be below 256. */
function keyOf(first: number, second: number, third: number): number {
  return (first << 16) | (second << 8) | third;
}

function memoized<Key, Value>(known: Map<Key, Value>, key: Key, compute: () => Value): Value {
  if (!known.has(key)) known.set(key, compute());
  return known.get(key) as Value;
}
