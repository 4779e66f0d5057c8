// A model of elections and changes of the voters (C1, V1 to V3, V5, N1). The voters' decisions, the
// counting of votes and the next voter sets are the real code. The steps follow campaign.ts.
//
// There are no clocks: a request may arrive at any later time, or never. Coordinator 0 leads epoch
// 1. Each rival runs once, and starts from any state that was ever proposed, which covers every
// result of the discovery. Node C may lose its disk, and the first disk may be put back.
//
// Invariant: an epoch has one winner, and the confirmed states form one chain.
import { isOff } from "../simulation/mutants/switches.ts";
import { ElectionCode, includes, NO_RECORD, REPLACED, SECOND_DISK } from "./election-code.ts";
import type { Model, Step } from "./explore.ts";

export interface ElectionScope {
  /** At most four. */
  readonly nodes: number;
  /** How many of them vote at first. */
  readonly voters: number;
  readonly rivals: number;
  /** Changes of the state, by all leaders together. */
  readonly changes: number;
  /** The bit set of the nodes that may join or leave. Then no other change happens. */
  readonly changing?: number;
  /** What may happen to the first disk of C. */
  readonly disk?: "lost" | "put back";
}

/** Its id is `PER_OWNER * owner + index`. */
interface Proposal {
  /** A bit set of disks. */
  readonly voters: number;
  readonly parent: number;
  isConfirmed: boolean;
}

interface Coordinator {
  phase: number;
  epoch: number;
  /** The state whose voters it asks for promises, and the newest one that it has heard of. */
  asking: number;
  newest: number;
  /** The bit set of the disks that it counts as having promised, or accepted its last proposal. */
  votes: number;
  readonly proposals: Proposal[];
}

interface State {
  /** The voter record of each disk, as numbered by `ElectionCode`. */
  readonly records: number[];
  readonly coordinators: Coordinator[];
  /** 1: C runs on its second disk. 2: it has the first one again. */
  swaps: number;
  changes: number;
}

const [IDLE, COLLECTING, PROPOSING, LEADING] = [0, 1, 2, 3];
const PER_OWNER = 8;
const NO_PARENT = -1;
const DISKS = [0, 1, 2, 3, SECOND_DISK];

export class ElectionModel implements Model<State> {
  readonly initial: State;
  readonly #scope: ElectionScope;
  readonly #code = new ElectionCode();

  constructor(scope: ElectionScope) {
    this.#scope = scope;
    const idle = (): Coordinator => ({ phase: IDLE, epoch: 0, asking: 0, newest: 0, votes: 0, proposals: [] });
    const first = { voters: 2 ** scope.voters - 1, parent: NO_PARENT, isConfirmed: true };
    const leader = { ...idle(), phase: LEADING, epoch: 1, proposals: [first] };
    const record = this.#code.accept(NO_RECORD, { id: 0, owner: 0, ballot: [1, 1], initialize: true })!;
    this.initial = {
      records: DISKS.map((disk) => (includes(first.voters, disk) ? record : NO_RECORD)),
      coordinators: [leader, ...Array.from({ length: scope.rivals }, idle)],
      swaps: 0,
      changes: 0,
    };
  }

  next(state: State, step: Step<State>): void {
    state.coordinators.forEach(({ phase, proposals }, owner) => {
      if (phase === IDLE) this.#run(state, owner, step);
      if (phase === COLLECTING) this.#collect(state, owner, step);
      if (phase === LEADING) this.#change(state, owner, step);
      for (const index of proposals.keys()) this.#deliver(state, PER_OWNER * owner + index, step);
    });
    const { disk } = this.#scope;
    if (disk && state.swaps === 0) step("C loses its disk", (after) => void after.swaps++);
    if (disk === "put back" && state.swaps === 1) step("C gets its first disk back", (after) => void after.swaps++);
  }

  #run(state: State, owner: number, step: Step<State>): void {
    if (state.coordinators[owner - 1]!.phase === IDLE) return; // the rivals are symmetric
    for (const id of proposalIds(state)) {
      for (let epoch = epochOf(state, id) + 1; epoch <= this.#scope.rivals + 1; epoch++) {
        step(`${owner} runs for epoch ${epoch} from state ${id}`, ({ coordinators }) => {
          Object.assign(coordinators[owner]!, { phase: COLLECTING, epoch, asking: id, newest: id });
        });
      }
    }
  }

  #collect(state: State, owner: number, step: Step<State>): void {
    const { epoch, asking, newest, votes } = state.coordinators[owner]!;
    const { voters } = proposalOf(state, asking);
    for (const voter of DISKS) {
      const disk = includes(voters & ~votes, voter) ? answeringDisk(state, voter) : undefined;
      if (disk === undefined) continue;
      const record = this.#code.prepare(state.records[disk]!, epoch, owner);
      if (record === undefined) continue;
      step(`disk ${disk} promises to ${owner}`, ({ records, coordinators }) => {
        const accepted = this.#code.acceptedIn(record) ?? newest;
        records[disk] = record;
        coordinators[owner]!.votes |= 1 << voter;
        if (rankOf(state, accepted) > rankOf(state, newest) && !isOff("C1-adopt"))
          coordinators[owner]!.newest = accepted;
      });
    }
    if (newest !== asking && !isOff("C1-again")) {
      step(`${owner} asks the voters of state ${newest}`, ({ coordinators }) => {
        coordinators[owner]!.asking = newest;
      });
    } else if (this.#code.hasMajority(voters, votes)) {
      step(`${owner} adopts state ${newest}`, ({ coordinators }) => {
        const phase = skipsRewrite(owner) ? LEADING : PROPOSING;
        const proposals = [{ voters: proposalOf(state, newest).voters, parent: newest, isConfirmed: false }];
        coordinators[owner] = { phase, epoch, asking: 0, newest: 0, votes: 0, proposals };
      });
    }
  }

  #change(state: State, owner: number, step: Step<State>): void {
    const { changes, nodes, changing } = this.#scope;
    if (state.changes === changes) return;
    const parent = lastProposalOf(state, owner);
    const before = proposalOf(state, parent).voters;
    const sets = this.#code.nextVoters(before, nodes, diskOfC(state));
    const allowed = changing === undefined ? [before, ...sets] : sets.filter((set) => (set ^ before) & changing);
    for (const voters of allowed) {
      // New voters get the present state first.
      const records = state.records.map((record, disk) =>
        includes(voters & ~before, disk) ? this.#accept(state, disk, parent, true) : record,
      );
      if (records.includes(undefined)) continue;
      step(`${owner} proposes state ${parent + 1} with the disks ${voters.toString(2)}`, (after) => {
        Object.assign(after.records, records);
        after.coordinators[owner]!.proposals.push({ voters, parent, isConfirmed: false });
        after.coordinators[owner]!.phase = PROPOSING;
        after.changes++;
      });
    }
  }

  #deliver(state: State, id: number, step: Step<State>): void {
    const owner = ownerOf(id);
    const { voters, parent } = proposalOf(state, id);
    const isChange = id % PER_OWNER > 0;
    if (!isChange && skipsRewrite(owner)) return;
    const { phase, votes } = state.coordinators[owner]!;
    const isAwaited = phase === PROPOSING && id === lastProposalOf(state, owner);
    const before = isChange ? proposalOf(state, parent).voters : voters;
    for (const voter of DISKS) {
      const disk = includes(voters | before, voter) ? answeringDisk(state, voter) : undefined;
      if (disk === undefined) continue;
      const record = this.#accept(state, disk, id, isChange);
      const isNews = record !== state.records[disk] || (isAwaited && !includes(votes, voter));
      if (record === undefined || !isNews) continue;
      step(`disk ${disk} accepts state ${id}`, (after) => {
        const leader = after.coordinators[owner]!;
        after.records[disk] = record;
        if (!isAwaited) return undefined;
        leader.votes |= 1 << voter;
        // A leader that never learns of its majority is like one that takes no further step.
        const hasOld = isOff("V5-old") || this.#code.hasMajority(before, leader.votes);
        return hasOld && this.#code.hasMajority(voters, leader.votes) ? confirm(after, id) : undefined;
      });
    }
  }

  #accept(state: State, disk: number, id: number, initialize: boolean): number | undefined {
    const ballot = [epochOf(state, id), (id % PER_OWNER) + 1] as const;
    return this.#code.accept(state.records[disk]!, { id, owner: ownerOf(id), ballot, initialize });
  }
}

function confirm(state: State, id: number): string | undefined {
  Object.assign(state.coordinators[ownerOf(id)]!, { phase: LEADING, votes: 0 });
  proposalOf(state, id).isConfirmed = true;
  for (const other of proposalIds(state)) {
    if (!proposalOf(state, other).isConfirmed || ownerOf(other) === ownerOf(id)) continue;
    if (epochOf(state, other) === epochOf(state, id)) return "an epoch has two winners";
    if (!descendsFrom(state, id, other) && !descendsFrom(state, other, id)) return "confirmed states fork";
  }
  return undefined;
}

/** The disk whose answer counts for a voter. The node checks that, and so does the coordinator. */
function answeringDisk(state: State, voter: number): number | undefined {
  const disk = voter === REPLACED || voter === SECOND_DISK ? diskOfC(state) : voter;
  if (disk === voter) return disk;
  const hasId = state.records[disk] !== NO_RECORD; // a blank node answers to no id
  return hasId && isOff("N1-votes") && isOff("N1-answers") ? disk : undefined;
}

/** Only the first rival does: the rewrite of the second stands for its first change. */
function skipsRewrite(owner: number): boolean {
  return owner === 1 && isOff("C1-rewrite");
}

function diskOfC({ swaps }: State): number {
  return swaps === 1 ? SECOND_DISK : REPLACED;
}

function descendsFrom(state: State, id: number, ancestor: number): boolean {
  return id !== NO_PARENT && (id === ancestor || descendsFrom(state, proposalOf(state, id).parent, ancestor));
}

function proposalIds({ coordinators }: State): number[] {
  return coordinators.flatMap(({ proposals }, owner) => proposals.map((_, index) => PER_OWNER * owner + index));
}

function lastProposalOf({ coordinators }: State, owner: number): number {
  return PER_OWNER * owner + coordinators[owner]!.proposals.length - 1;
}

function proposalOf({ coordinators }: State, id: number): Proposal {
  return coordinators[ownerOf(id)]!.proposals[id % PER_OWNER]!;
}

function ownerOf(id: number): number {
  return Math.floor(id / PER_OWNER);
}

function epochOf({ coordinators }: State, id: number): number {
  return coordinators[ownerOf(id)]!.epoch;
}

/** Orders proposals as their ballots do. */
function rankOf(state: State, id: number): number {
  return PER_OWNER * epochOf(state, id) + (id % PER_OWNER);
}
