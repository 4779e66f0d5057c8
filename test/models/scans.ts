// One key across failovers: puts, deletes, reads with read repair (C5, C6), anti-entropy and its
// hints (C9), and scans (C12), which the real `merge` and `isUnclear` judge.
//
// A version is an index into `writes`, and 0 is no record. Any write that was ever sent may reach
// any replica whose fence allows it (N2). Only an answer can show that, so it arrives just before
// one. A missed write leaves no hint, which is weaker than the code. One request reads at a time.
//
// Invariant: no answer is older than what was confirmed or answered before its request began.
import type { ComparedKey } from "../../coordinator/core/replicas/listing.ts";
import { isUnclear, merge } from "../../coordinator/core/scan/list-window.ts";
import { majority } from "../../shared/model/cluster-state.ts";
import type { ListedRow } from "../../shared/protocol/node-messages.ts";
import { isOff } from "../simulation/mutants/switches.ts";
import type { Model, Step } from "./explore.ts";
import { subsets } from "./subsets.ts";

export interface Scope {
  readonly clientWrites: number;
  readonly repairs: number;
  readonly epochs: number;
}

interface Write {
  readonly epoch: number;
  readonly deletes: boolean;
  readonly origin: number;
}

interface Replica {
  version: number;
  fence: number;
  hint: number;
  /** The version that it has answered, or `NOT_ASKED`, or `ASKED`. */
  answer: number;
}

interface Request {
  /** A read has the lock of the key. A get without it sees what an unsorted scan sees. */
  readonly kind: "scan" | "read" | "diff";
  readonly atLeast: number;
  /** Replicas do not list the tombstones up to this version. */
  readonly leavesOut: number;
}

interface State {
  readonly writes: Write[];
  readonly replicas: Replica[];
  epoch: number;
  /** The first version that is in flight or in doubt. 0: none. */
  unsettled: number;
  request: Request | null;
  /** The newest origin that a client knows of. */
  known: number;
  clientWritesLeft: number;
  repairsLeft: number;
}

const REPLICAS = 3;
const QUORUMS = subsets(REPLICAS, majority(REPLICAS));
const COMPARED = [...QUORUMS, ...subsets(REPLICAS, REPLICAS)];
const [NOT_ASKED, ASKED] = [-2, -1];
const [NO_HINT, HINTED, IN_REPAIR] = [0, 1, 2];

export function scans(scope: Scope): Model<State> {
  return {
    initial: {
      writes: [{ epoch: 0, deletes: true, origin: 0 }],
      replicas: Array.from({ length: REPLICAS }, () => ({ version: 0, fence: 1, hint: NO_HINT, answer: NOT_ASKED })),
      epoch: 1,
      unsettled: 0,
      request: null,
      known: 0,
      clientWritesLeft: scope.clientWrites,
      repairsLeft: scope.repairs,
    },
    next(state, step) {
      takeTurns(state, step);
      if (state.epoch < scope.epochs) step("another leader takes over", failOver);
      if (state.request) answerRequest(state, step);
      else beginRequest(state, step);
    },
    normalize({ replicas }) {
      replicas.sort((a, b) => a.version - b.version || a.fence - b.fence || a.hint - b.hint || a.answer - b.answer);
    },
  };
}

/** What happens under the lock of the key. */
function takeTurns({ request, replicas, unsettled, clientWritesLeft }: State, step: Step<State>): void {
  const isLocked = request?.kind === "read" && replicas.some(({ answer }) => answer !== NOT_ASKED);
  if (isLocked) return;
  for (const deletes of clientWritesLeft > 0 ? [false, true] : []) {
    step(deletes ? "a client deletes" : "a client puts", (next) => {
      next.clientWritesLeft--;
      issue(next, deletes, next.writes.length);
    });
  }
  for (const quorum of QUORUMS) {
    if (unsettled > 0) step(`${quorum.join()} confirm the last write`, (next) => confirm(next, quorum));
    else if (request?.kind === "read") step(`the leader reads ${quorum.join()}`, (next) => ask(next, quorum)); // C5
  }
}

function issue(state: State, deletes: boolean, origin: number): void {
  state.unsettled ||= state.writes.length;
  state.writes.push({ epoch: state.epoch, deletes, origin });
}

function confirm(state: State, quorum: readonly number[]): void {
  const version = state.writes.length - 1;
  for (const id of quorum) Object.assign(state.replicas[id]!, { version, fence: state.epoch });
  state.known = Math.max(state.known, state.writes[version]!.origin);
  state.unsettled = 0;
  if (state.request?.kind !== "read") endRepair(state, NO_HINT);
}

function failOver(state: State): void {
  state.epoch++;
  state.unsettled = 0;
  state.request = null;
  for (const replica of state.replicas) Object.assign(replica, { hint: HINTED, answer: NOT_ASKED });
}

function beginRequest({ replicas, writes, unsettled, known }: State, step: Step<State>): void {
  const begin = (request: Request, members: readonly number[]): void =>
    step(`a ${request.kind} asks ${members.join()}`, (next) => {
      next.request = request;
      ask(next, members);
    });
  const settled = (unsettled === 0 || isOff("W2") ? writes.length : unsettled) - 1;
  for (const quorum of QUORUMS) {
    const mayDiffer = !isOff("C12-hints") && quorum.some((id) => replicas[id]!.hint !== NO_HINT);
    // Unsorted, and then sorted.
    begin({ kind: "scan", atLeast: known, leavesOut: 0 }, quorum);
    if (!mayDiffer) begin({ kind: "scan", atLeast: known, leavesOut: settled }, quorum);
  }
  if (Math.max(...replicas.map(({ hint }) => hint)) !== HINTED) return;
  for (const members of COMPARED) begin({ kind: "diff", atLeast: 0, leavesOut: 0 }, members);
}

function ask({ replicas }: State, members: readonly number[]): void {
  for (const id of members) replicas[id]!.answer = ASKED;
}

function answerRequest({ replicas, writes, epoch }: State, step: Step<State>): void {
  for (const [id, { version: stored, fence, answer }] of replicas.entries()) {
    if (answer !== ASKED) continue;
    for (let version = stored; version < writes.length; version++) {
      const isFenced = writes[version]!.epoch < fence && !(isOff("N2") && isOff("N6-raise"));
      if (version > stored && isFenced) continue;
      step(`${id} answers with version ${version}`, (next) => {
        Object.assign(next.replicas[id]!, { version, fence: epoch, answer: version });
        return next.replicas.some((replica) => replica.answer === ASKED) ? undefined : endRequest(next);
      });
    }
  }
}

function endRequest(state: State): string | undefined {
  const request = state.request!;
  const members = state.replicas.filter(({ answer }) => answer !== NOT_ASKED);
  const versions = members.map(({ answer }) => answer);
  state.request = null;
  for (const member of members) member.answer = NOT_ASKED;
  if (request.kind === "diff") return endDiff(state, members, versions);
  return request.kind === "scan" ? endScan(state, request, versions) : endRead(state, request, versions);
}

function endDiff(state: State, members: readonly Replica[], versions: readonly number[]): undefined {
  const newest = Math.max(...versions);
  if (versions.filter((version) => version === newest).length >= majority(REPLICAS) || isOff("C9")) {
    for (const member of members) Object.assign(member, { hint: NO_HINT, version: Math.max(member.version, newest) });
    return;
  }
  for (const member of members) if (member.hint === HINTED) member.hint = IN_REPAIR;
  state.request = { kind: "read", atLeast: 0, leavesOut: 0 };
}

function endScan(state: State, { atLeast, leavesOut }: Request, versions: readonly number[]): string | undefined {
  const { writes } = state;
  const rows = versions.map((version): ListedRow | undefined => {
    const { deletes } = writes[version]!;
    return deletes && version <= leavesOut ? undefined : [0, "key", [1, version], deletes ? 1 : 0, 0];
  });
  if (rows.every((row) => row === undefined)) {
    // That is right if some delete, which may still be open, has taken effect.
    const origin = writes.findIndex(
      (write, version) => version >= atLeast && write.deletes && write.origin === version,
    );
    return reply(state, atLeast, origin);
  }
  const listed = merge({ key: "key", rows, sizes: [], compared: { members: [] } } as unknown as ComparedKey, 0);
  if (!isUnclear(listed)) return reply(state, atLeast, writes[listed.version[1]]!.origin);
  state.request = { kind: "read", atLeast, leavesOut: 0 };
  return undefined;
}

function endRead(state: State, { atLeast }: Request, versions: readonly number[]): string | undefined {
  const { deletes, origin } = state.writes[Math.max(...versions)]!;
  if (new Set(versions).size === 1 || isOff("C6")) {
    endRepair(state, NO_HINT);
    return reply(state, atLeast, origin);
  }
  if (state.repairsLeft === 0) return endRepair(state, HINTED);
  state.repairsLeft--;
  issue(state, deletes, origin);
  return origin < atLeast ? "stale read repair" : undefined;
}

function endRepair({ replicas }: State, hint: number): undefined {
  for (const replica of replicas) if (replica.hint === IN_REPAIR) replica.hint = hint;
}

function reply(state: State, atLeast: number, origin: number): string | undefined {
  state.known = Math.max(state.known, origin);
  return origin < atLeast ? "stale read" : undefined;
}
