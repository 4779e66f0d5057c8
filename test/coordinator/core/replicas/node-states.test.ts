// Decisions that depend on the state of each replica, for all combinations of states.
import { equal } from "node:assert/strict";
import { test } from "vitest";
import { Fallback } from "../../../../coordinator/core/replicas/fallback.ts";
import { FullDisks } from "../../../../coordinator/core/replicas/full-disks.ts";
import { judgeOldCopy, type OldCopy } from "../../../../coordinator/core/replicas/old-copy.ts";
import type { Replicas } from "../../../../coordinator/core/replicas/replicas.ts";
import type { Slot } from "../../../../coordinator/core/sequencer/slot.ts";
import { KvError } from "../../../../shared/errors.ts";
import type { ClusterState } from "../../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { tuples } from "../../../models/subsets.ts";

const NODES = ["A", "B", "C", "D", "E"] as NodeId[];
const STATES = ["up", "slow", "recovering", "down"];

function slotWith(states: readonly string[]): [Replicas, Slot[]] {
  const slot = { slot: 0, members: NODES.slice(0, states.length), quorum: Math.floor(states.length / 2) + 1 };
  return [{ status: (node: NodeId) => states[NODES.indexOf(node)] } as Replicas, [slot as unknown as Slot]];
}

test("C17: a write is refused if full disks leave it fewer replicas than it needs, and than answer", () => {
  for (const states of tuples(STATES, 3))
    for (const admissions of tuples(["puts", "deletes", "nothing"], 3)) {
      const disks = new FullDisks(...slotWith(states));
      for (const [at, admission] of admissions.entries()) {
        disks.reported(NODES[at]!, "nothing");
        disks.reported(NODES[at]!, admission);
      }
      const answering = admissions.filter((_, at) => states[at] === "up" || states[at] === "recovering");
      const lacks = (...taken: string[]): boolean =>
        answering.filter((admission) => taken.includes(admission)).length < Math.min(2, answering.length);
      equal(disks.refuses(0, { key: "k", value: "v" }), lacks("puts"));
      equal(disks.refuses(0, { key: "k", value: null }), lacks("puts", "deletes"));
      equal(disks.has(NODES[0]!), states[0] === "up" && admissions[0] !== "puts");
    }
});

test("M11: an error names a node only if it is one of two, and the other one is up", () => {
  for (const states of [1, 2, 3].flatMap((count) => tuples(STATES, count))) {
    const fallback = new Fallback(...slotWith(states));
    const silent = NODES.filter((_, at) => at < states.length && states[at] !== "up");
    const missing = states.length === 2 && silent.length === 1 ? silent[0] : undefined;
    for (const code of ["NO_QUORUM", "TIMEOUT", "MOVING", "DISK_FULL"] as const)
      equal(
        fallback.explain(new KvError(code, ""), [0]).details["waitsFor"],
        code === "DISK_FULL" ? undefined : missing,
      );
    for (const node of NODES) equal(fallback.isMissed(node), node === missing);
  }
});

test("N11: an old copy starts empty only if, in each of its slots, every quorum has another node that answers", () => {
  for (const sizes of tuples([1, 2, 3, 4, 5], 2))
    for (const answering of tuples([0, 1, 2, 3, 4], 2)) {
      const slots = [...sizes.map((size) => ({ members: NODES.slice(0, size) })), { members: ["E"] }];
      const answers = (id: string, slot: number): boolean => NODES.indexOf(id as NodeId) <= answering[slot]!;
      const { next } = judgeOldCopy({ member: { id: "A" } } as OldCopy, { slots } as unknown as ClusterState, answers);
      // A silent quorum would be A, and others that do not answer.
      const hasSilentQuorum = sizes.some((size, slot) => size - answering[slot]! > size / 2);
      equal(next, sizes.includes(1) ? "refuse" : hasSilentQuorum ? "wait" : "start empty");
    }
});
