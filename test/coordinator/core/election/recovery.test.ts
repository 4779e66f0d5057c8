// The plan of `recover --unsafe`: who is missing, what may be lost, and who votes afterwards.

import { expect, test } from "vitest";
import { isSamePlan, planRecovery, recoveredState } from "../../../../coordinator/core/election/recovery.ts";
import { assertState, encodeState, type ClusterState } from "../../../../shared/model/cluster-state.ts";
import type { Ballot, ClusterId, Incarnation, NodeId, OwnerId } from "../../../../shared/model/record.ts";
import { allSlots } from "../../../../shared/model/hash.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";
import type { RespondingNode } from "../../../../coordinator/diagnosis/survey.ts";

simulateSlots(); // the expected figures are those of 4,096 slots

const CLUSTER = "c" as ClusterId;
const NAMES = ["A", "B", "C", "D", "E"];

const addressOf = (name: string): string => `${name.toLowerCase()}:1`;

/** Members A to E. By default all of them vote, and every slot is on A, B and C. */
function stateOf(
  voters: readonly string[] = NAMES,
  slots: (slot: number) => readonly string[] = () => ["A", "B", "C"],
): ClusterState {
  return {
    cluster: CLUSTER,
    seed: 1,
    rf: 3,
    leader: { owner: "o" as OwnerId, address: "first:1" },
    members: NAMES.map((id) => ({
      id: id as NodeId,
      incarnation: `disk ${id}` as Incarnation,
      address: addressOf(id),
      weight: 1,
      state: "up",
    })),
    voters: voters.map((id) => ({ id, kind: id.includes(":") ? "coordinator" : "node", address: addressOf(id) })),
    operations: [],
    nextOperation: 1,
    slots: allSlots().map((slot) => ({ members: slots(slot) as NodeId[], stamp: [1, 1] })),
  };
}

interface Told {
  readonly state?: ClusterState;
  readonly ballot?: Ballot;
  readonly votes?: boolean;
  readonly incarnation?: string;
  readonly promised?: number;
  readonly fence?: number;
}

function witness(
  name: string,
  { state = stateOf(), ballot = [3, 7], votes = true, ...rest }: Told = {},
): RespondingNode {
  return {
    status: "ok",
    cluster: CLUSTER,
    node: name as NodeId,
    voter: votes ? name : null,
    fence: rest.fence ?? 3,
    promised: rest.promised ?? 3,
    ballot,
    state: encodeState(state),
    incarnation: (rest.incarnation ?? `disk ${name}`) as Incarnation,
    address: `${addressOf(name)}2`,
  };
}

const ids = (voters: readonly { readonly id: string }[]): string[] => voters.map(({ id }) => id);

test("V2: with a majority of the voters no recovery is needed; without one, the remaining ones become the voters", () => {
  expect(
    planRecovery(
      CLUSTER,
      ["A", "B", "C"].map((name) => witness(name)),
    )?.electable,
  ).toBe(true);
  const plan = planRecovery(CLUSTER, [witness("A"), witness("D")]);
  expect(plan?.electable).toBe(false);
  expect(ids(plan?.missing ?? [])).toEqual(["B", "C", "E"]);
  // The addresses at which they answered, not those in the state.
  expect(plan?.voters).toEqual([
    { id: "A", kind: "node", address: "a:12" },
    { id: "D", kind: "node", address: "d:12" },
  ]);
});

test("V3: the new epoch is far above every epoch that any node has seen", () => {
  const plan = planRecovery(CLUSTER, [witness("A", { promised: 9 }), witness("B", { fence: 12, ballot: [11, 1] })]);
  expect(plan?.epoch).toBe(12 + 1_024);
});

test("the newest state of any node counts, and other nodes become voters if no voter is left", () => {
  const newer = stateOf(["A", "B", "coordinator:x"]);
  const taught = witness("D", { votes: false, state: newer, ballot: [4, 1] });
  expect(planRecovery(CLUSTER, [witness("A"), taught])).toMatchObject({ ballot: [4, 1], voters: [{ id: "A" }] });
  expect(ids(planRecovery(CLUSTER, [taught])?.voters ?? [])).toEqual(["D"]);
});

test("it counts slots that are unreadable, that may miss writes, and that only miss a replica", () => {
  const slots = (slot: number): string[] =>
    [
      ["C", "D", "E"],
      ["B", "C", "D"],
      ["A", "B", "C"],
      ["A", "B"],
    ][slot % 4] ?? [];
  const state = stateOf(["A", "C", "D", "E"], slots);
  const plan = planRecovery(CLUSTER, [witness("A", { state }), witness("B", { votes: false, state })]);
  expect(plan?.slots).toEqual({ unreadable: 1024, mayMissWrites: 1024, underReplicated: 1024 });
  expect(ids(plan?.missingMembers ?? [])).toEqual(["C", "D", "E"]);
});

test("one of two replicas may miss writes, because the other may have continued alone", () => {
  const state = stateOf(["A", "B", "coordinator:x"], () => ["A", "B"]);
  const plan = planRecovery(CLUSTER, [witness("B", { state })]);
  expect(plan?.slots).toEqual({ unreadable: 0, mayMissWrites: 4096, underReplicated: 0 });
});

test("nodes with an emptied disk or of another cluster do not count, and without any answer there is no plan", () => {
  const wiped = witness("B", { votes: false, incarnation: "another disk" });
  expect(ids(planRecovery(CLUSTER, [witness("A"), wiped])?.missingMembers ?? [])).toEqual(["B", "C", "D", "E"]);
  expect(planRecovery("elsewhere", [witness("A")])).toBeUndefined();
  expect(planRecovery(CLUSTER, [])).toBeUndefined();
});

test("the new state has the newest applications that any node knows, also one that does not vote", () => {
  const shop = { name: "shop", prefix: "shop/", hidden: true, tokens: [] };
  const tokens = [{ name: "1", hash: "0".repeat(22), readOnly: false }];
  const before = { ...stateOf(["A", "C", "D"]), applications: [{ ...shop, tokens }] };
  const revoked = witness("B", { state: { ...before, applications: [shop] }, ballot: [3, 8], votes: false });
  const plan = planRecovery(CLUSTER, [witness("A", { state: before }), revoked]);
  expect(plan && recoveredState(plan, "rescuer" as OwnerId).applications).toEqual([shop]);
});

test("the new state keeps members and slots, and a plan changes if the answers change", () => {
  const plan = planRecovery(CLUSTER, [witness("A")]);
  const other = planRecovery(CLUSTER, [witness("A"), witness("B")]);
  if (!plan || !other) throw new Error("no plan");
  const state = recoveredState(plan, "rescuer" as OwnerId);
  assertState(state);
  expect(ids(state.voters)).toEqual(["A"]);
  expect(ids(state.members)).toEqual(NAMES);
  expect(state.members[0]?.address).toBe("a:12");
  expect(state.leader.owner).toBe("rescuer");
  expect(isSamePlan(plan, { ...plan, epoch: plan.epoch + 1 })).toBe(true);
  expect(isSamePlan(plan, other)).toBe(false);
});

test("the new state marks the members that did not answer, so that they copy their files (M13)", () => {
  const plan = planRecovery(CLUSTER, [witness("A"), witness("D")]);
  if (!plan) throw new Error("no plan");
  const { members, lostBefore } = recoveredState(plan, "rescuer" as OwnerId);
  expect(ids(members.filter(({ missedLoss }) => missedLoss !== undefined))).toEqual(["B", "C", "E"]);
  expect(lostBefore).toEqual([plan.epoch, 0]);
});
