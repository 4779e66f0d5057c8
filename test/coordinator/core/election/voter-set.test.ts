// V5: how the voter set follows the nodes, one voter at a time.
import { expect, test } from "vitest";
import type { ClusterState, Member, Voter } from "../../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { nextVoters } from "../../../../coordinator/core/election/voter-set.ts";

const RECORD: Voter = { id: "coordinator:1", kind: "coordinator", address: "127.0.0.1:7401" };

function voter(id: string): Voter {
  return id === "r" ? RECORD : { id, kind: "node", address: `${id}:1` };
}

/** The voters after each change, until nothing is left to do. `r` is the coordinator's record. */
function steps(
  { members, voters }: { readonly members: string; readonly voters: string },
  {
    silent = "",
    replaced = "",
    leaving,
    zones,
  }: { readonly silent?: string; replaced?: string; leaving?: string; readonly zones?: string } = {},
): string[] {
  const answers = (id: string): boolean => !silent.split("").some((quiet) => voter(quiet).id === id);
  const nodes = members.split("").map((id, index) => {
    const state = replaced.includes(id) ? "replaced" : "up";
    return { id: id as NodeId, address: `${id}:1`, state, ...(zones && { zone: zones[index] }) } as Member;
  });
  let state = { members: nodes, voters: voters.split("").map(voter) } as unknown as ClusterState;
  const seen: string[] = [];
  for (;;) {
    const next = nextVoters(state, { leaving, answers, localVoter: RECORD });
    if (!next) return seen;
    expect(Math.abs(next.length - state.voters.length)).toBe(1);
    state = { ...state, voters: next };
    const name = ({ id, kind }: Voter): string => (kind === "coordinator" ? "r" : id);
    seen.push(next.map(name).toSorted().join(""));
    expect(seen.length).toBeLessThan(10);
  }
}

test("V5: one node votes alone, two vote with the coordinator's record, and then three or five nodes vote", () => {
  expect(steps({ members: "A", voters: "A" })).toEqual([]);
  expect(steps({ members: "AB", voters: "A" })).toEqual(["AB", "ABr"]);
  expect(steps({ members: "ABC", voters: "ABr" })).toEqual(["ABCr", "ABC"]);
  expect(steps({ members: "ABCD", voters: "ABC" })).toEqual([]);
  expect(steps({ members: "ABCDE", voters: "ABC" })).toEqual(["ABCD", "ABCDE"]);
  expect(steps({ members: "A", voters: "ABr" })).toEqual(["AB", "A"]);
});

test("V5: a voter that does not answer stays until its node is replaced, and then another node takes its place", () => {
  expect(steps({ members: "ABCD", voters: "ABC" }, { silent: "B" })).toEqual([]);
  expect(steps({ members: "ACDE", voters: "ABC" }, { silent: "BE" })).toEqual(["ABCD", "ACD"]);
  expect(steps({ members: "ABCD", voters: "ABC" }, { silent: "B", replaced: "B" })).toEqual(["ABCD", "ACD"]);
  expect(steps({ members: "ABC", voters: "ABC" }, { silent: "B", replaced: "B" })).toEqual([]);
  expect(steps({ members: "ABCDEFG", voters: "ABCDE" }, { silent: "AB", replaced: "AB" })).toEqual([
    "ABCDEF",
    "BCDEF",
    "BCDEFG",
    "CDEFG",
  ]);
});

test("V5: no voter leaves before its successor has joined, because neither of two voters may fail (seed 444573)", () => {
  expect(steps({ members: "ABC", voters: "ABr" }, { silent: "C" })).toEqual([]);
  expect(steps({ members: "ABCDE", voters: "ABC" }, { silent: "E" })).toEqual(["ABCD"]);
});

test("V5: the coordinator's record joins after the second node, never instead of it (seed 510749)", () => {
  expect(steps({ members: "AB", voters: "A" }, { silent: "B" })).toEqual([]);
  expect(steps({ members: "AB", voters: "Ar" })).toEqual(["ABr"]);
});

test("V5: a node that is being removed loses its vote, even if others do not answer", () => {
  expect(steps({ members: "ABCD", voters: "ABC" }, { silent: "D", leaving: "C" })).toEqual(["AB"]);
  expect(steps({ members: "ABC", voters: "ABC" }, { leaving: "C" })).toEqual(["ABCr", "ABr"]);
});

test("V5: no change begins without a majority of the old and of the new voters", () => {
  expect(steps({ members: "ABC", voters: "ABr" }, { silent: "Br" })).toEqual([]);
  expect(steps({ members: "ABC", voters: "ABC" }, { silent: "AB" })).toEqual([]);
});

test("M8: voters are in different zones, and current voters stay if that is enough", () => {
  expect(steps({ members: "ABCD", voters: "ABC" }, { zones: "xxyz" })).toEqual(["ABCD", "ACD"]);
  expect(steps({ members: "ABCDEF", voters: "ABCDE" }, { zones: "xyzxyz" })).toEqual([]);
  expect(steps({ members: "ABCDEF", voters: "ABCDE" }, { zones: "xxxxyz" })).toEqual(["ABCDEF", "ABCEF"]);
  expect(steps({ members: "ABCD", voters: "ABC" }, { zones: "xxyz", silent: "D" })).toEqual([]);
});
