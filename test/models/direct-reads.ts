// Reads from the nodes (Q1, Q3) beside transactions on the same key (T1, T6), under one leader.
//
// For each transaction the leader sends three writes, each when a quorum has the one before: the
// journal that lists the key, the key, and the empty journal. It may also abort instead of the
// second. Any write reaches any replica at any time, or never. A client asks a quorum, one replica
// after the other. A node may restart, or drop its table of missed writes.
//
// Invariant: a read returns nothing older than what was committed or returned before it began.
import { majority } from "../../shared/model/cluster-state.ts";
import { type Announced, announcedIn, droppedFrom } from "../../shared/model/journal.ts";
import { isOff } from "../simulation/mutants/switches.ts";
import type { Model, Step } from "./explore.ts";
import { subsets } from "./subsets.ts";

export interface Scope {
  readonly replicas: number;
  readonly transactions: number;
}

/** Transactions are numbered from 1, and 0 is none. */
interface Replica {
  /** Journal 2t - 1 lists transaction t, and journal 2t is the empty one after it. */
  journal: number;
  /** The transaction whose value it has. */
  key: number;
  /** The transaction that has left the journal before its value came. */
  missed: number;
  /** Whether the read waits for its answer. */
  isAsked: boolean;
}

interface State {
  readonly replicas: Replica[];
  /** The latest journal that was sent. */
  journal: number;
  /** The transactions whose keys were sent. */
  readonly committed: number[];
  /** The newest transaction that a client knows of. */
  known: number;
  read: { readonly atLeast: number; found: number | null } | null;
}

const KEY = "key";

export function directReads(scope: Scope): Model<State> {
  const journals = Array.from({ length: 2 * scope.transactions + 1 }, (_, journal) => contentOf(journal));
  const quorums = subsets(scope.replicas, majority(scope.replicas));
  const replicas = Array.from({ length: scope.replicas }, () => ({ journal: 0, key: 0, missed: 0, isAsked: false }));
  return {
    initial: { replicas, journal: 0, committed: [], known: 0, read: null },
    next(state, step) {
      lead(scope, state, step);
      for (const id of state.replicas.keys()) actAsReplica(journals, id, state, step);
      if (state.read) return;
      for (const quorum of quorums) {
        step(`a read begins at ${quorum.join()}`, (next) => {
          next.read = { atLeast: next.known, found: null };
          for (const id of quorum) next.replicas[id]!.isAsked = true;
        });
      }
    },
    normalize(state) {
      state.replicas.sort(
        (a, b) =>
          a.journal - b.journal || a.key - b.key || a.missed - b.missed || Number(a.isAsked) - Number(b.isAsked),
      );
    },
  };
}

function contentOf(journal: number): Announced {
  const record = { id: [1, (journal + 1) / 2], writes: [[KEY, "value", 0]] };
  return announcedIn(journal % 2 === 0 ? null : JSON.stringify([record]));
}

function lead({ transactions }: Scope, { replicas, journal, committed }: State, step: Step<State>): void {
  const isAtQuorum = (has: (replica: Replica) => boolean): boolean =>
    replicas.filter(has).length >= majority(replicas.length);
  const sendJournal = (next: State): void => void next.journal++;
  const open = (journal + 1) / 2;
  if (journal % 2 === 0) {
    if (journal < 2 * transactions) step("a transaction begins", sendJournal);
  } else if (committed.includes(open)) {
    if (isOff("T6") || isAtQuorum(({ key }) => key === open)) step("the leader empties the journal", sendJournal);
  } else {
    step("the leader aborts", sendJournal);
    if (!isOff("T1") && !isAtQuorum((replica) => replica.journal === journal)) return;
    step("the leader confirms the commit, and sends the key", (next) => {
      next.committed.push(open);
      next.known = open;
    });
  }
}

function actAsReplica(journals: readonly Announced[], id: number, state: State, step: Step<State>): void {
  const { journal, key, missed, isAsked } = state.replicas[id]!;
  for (let newer = journal + 1; newer <= state.journal; newer++) {
    step(`${id} stores journal ${newer}`, ({ replicas }) => {
      for (const [, [, dropped]] of droppedFrom(journals[journal]!, journals[newer]!))
        if (key < dropped) replicas[id]!.missed = dropped;
      replicas[id]!.journal = newer;
    });
  }
  for (const newer of state.committed.filter((transaction) => transaction > key)) {
    step(`${id} stores the key of ${newer}`, ({ replicas }) => {
      replicas[id]!.key = newer;
      if (newer >= missed) replicas[id]!.missed = 0;
    });
  }
  if (missed > 0) {
    step(`${id} restarts, or begins a new generation`, (next) => {
      next.replicas[id]!.missed = 0;
      if (isAsked && !isOff("Q3-generation")) endRead(next);
    });
  }
  if (!isAsked) return;
  const announced = journals[journal]!.get(KEY)?.[1] ?? 0;
  if ((missed > 0 || key < announced) && !isOff("Q3")) step(`${id} refuses`, endRead);
  else step(`${id} answers ${key}`, (next) => answer(next, next.replicas[id]!));
}

function answer(state: State, replica: Replica): string | undefined {
  const read = state.read!;
  replica.isAsked = false;
  read.found ??= replica.key;
  if (read.found !== replica.key && !isOff("Q1")) return endRead(state);
  if (state.replicas.some(({ isAsked }) => isAsked)) return undefined;
  endRead(state);
  state.known = Math.max(state.known, read.found);
  return read.found < read.atLeast ? "stale read" : undefined;
}

function endRead(state: State): undefined {
  state.read = null;
  for (const replica of state.replicas) replica.isAsked = false;
}
