// V9: a survey counts the same votes as an election, also if names lead to the wrong nodes.
import { expect, test } from "vitest";
import { diagnose } from "../../../coordinator/diagnosis/diagnose.ts";
import type { Facts } from "../../../coordinator/diagnosis/facts.ts";
import { factsOfSurvey, type RespondingNode } from "../../../coordinator/diagnosis/survey.ts";
import type { ClusterState } from "../../../shared/model/cluster-state.ts";

const MEMBERS = ["A", "B", "C"].map((id) => ({ id, address: `${id}:5001`, incarnation: `disk of ${id}` }));
const STATE = {
  cluster: "ours",
  rf: 3,
  leader: { address: "leader:7401" },
  members: MEMBERS,
  voters: MEMBERS.map((member) => ({ ...member, kind: "node" })),
  operations: [],
  slots: [{ members: ["A", "B", "C"] }],
} as unknown as ClusterState;

/** Each node answers at the address of one member, and advertises that of another. */
function factsOf(...nodes: (readonly [id: string, at: string, advertises: string])[]): Facts {
  const answers = nodes.map(([id, at, advertises]) => ({
    cluster: "ours",
    node: id,
    voter: id,
    incarnation: `disk of ${id}`,
    ballot: [1, 1],
    state: "",
    address: `${at}:5001`,
    advertised: `${advertises}:5001`,
  })) as unknown as RespondingNode[];
  return { ...factsOfSurvey("ours", { answers, failures: new Map() }, STATE), coordinator: "waits" };
}

test("two nodes whose names are swapped have no vote, and the diagnosis says why", () => {
  const problems = diagnose(factsOf(["A", "A", "A"], ["B", "C", "B"], ["C", "B", "C"]));
  expect(problems[0]).toMatchObject({
    kind: "no majority",
    subject: [
      { id: "B", found: { is: "misrouted", to: "node C" } },
      { id: "C", found: { is: "misrouted", to: "node B" } },
    ],
  });
});

test("two nodes that have moved to each other's address keep their votes", () => {
  expect(diagnose(factsOf(["A", "A", "A"], ["B", "C", "C"], ["C", "B", "B"]))).toEqual([]);
});
