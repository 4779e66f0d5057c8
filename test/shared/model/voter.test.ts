// V1–V3, V5: how voters decide. The first tests call the decisions themselves. The others run them
// on a storage node, where an answer waits for the disk.
import { describe, expect, test } from "vitest";
import { KvError } from "../../../shared/errors.ts";
import type { Ballot, OwnerId } from "../../../shared/model/record.ts";
import {
  accept,
  applyVoterChange,
  prepare,
  type VoterDecision,
  type VoterRecord,
} from "../../../shared/model/voter.ts";
import { CLUSTER, NodeBench, read, type Message } from "../../support/node-bench.ts";
import { stateWith } from "../../support/states.ts";

const ANN = "00000001-0000-4000-8000-000000000001" as OwnerId;
const BOB = "00000002-0000-4000-8000-000000000002" as OwnerId;
const RECORD: VoterRecord = { promised: 3, owner: ANN, ballot: [3, 2], state: "three" };

function codeOf(decide: () => VoterDecision): string {
  try {
    decide();
  } catch (error) {
    if (error instanceof KvError) return error.code;
    throw error;
  }
  return "yes";
}

function after(decision: VoterDecision): VoterRecord | undefined {
  return decision.changes.reduce<VoterRecord | undefined>(applyVoterChange, RECORD);
}

describe("decisions", () => {
  test("V1: without a record a voter never says yes", () => {
    expect(codeOf(() => prepare(undefined, 9, ANN))).toBe("NO_VOTER");
    expect(codeOf(() => accept(undefined, { ballot: [9, 1], owner: ANN, state: "" }))).toBe("NO_VOTER");
  });

  test("V5: an accept that makes a node a voter creates its record", () => {
    const { changes } = accept(undefined, { ballot: [4, 1], owner: ANN, state: "four", initialize: true });
    const record = changes.reduce<VoterRecord | undefined>(applyVoterChange, undefined);
    expect(record).toEqual({ promised: 4, owner: ANN, ballot: [4, 1], state: "four" });
  });

  test("V5: `initialize` does not bypass an existing record", () => {
    expect(codeOf(() => accept(RECORD, { ballot: [2, 9], owner: BOB, state: "", initialize: true }))).toBe(
      "OUT_PROMISED",
    );
  });

  test("V2: a voter promises a higher epoch, and answers with the state that it has accepted", () => {
    const decision = prepare(RECORD, 4, BOB);
    expect(decision.answer).toEqual({ promised: 4, ballot: [3, 2], state: "three" });
    expect(after(decision)).toEqual({ ...RECORD, promised: 4, owner: BOB });
  });

  test.each([
    ["a lower epoch", 2, ANN, "OUT_PROMISED"],
    ["the same epoch of another owner", 3, BOB, "OUT_PROMISED"],
    ["the same epoch and owner", 3, ANN, "yes"],
  ])("V2: the answer to prepare with %s follows from the promise", (_what, epoch, owner, code) => {
    expect(codeOf(() => prepare(RECORD, epoch, owner))).toBe(code);
  });

  test("V2: a refusal has the promised epoch and the accepted ballot", () => {
    expect(() => prepare(RECORD, 2, BOB)).toThrow(
      expect.objectContaining({ details: { promised: 3, ballot: [3, 2] } }),
    );
  });

  test.each<[string, Ballot, OwnerId, string]>([
    ["a higher ballot of the promised owner", [3, 3], ANN, "yes"],
    ["the accepted ballot again", [3, 2], ANN, "yes"],
    ["a lower ballot", [3, 1], ANN, "OUT_PROMISED"],
    ["the promised epoch by another owner", [3, 3], BOB, "OUT_PROMISED"],
    ["a lower epoch", [2, 9], ANN, "OUT_PROMISED"],
    ["a higher epoch that was never prepared here", [4, 1], BOB, "yes"],
  ])("V3: accept with %s", (_what, ballot, owner, code) => {
    expect(codeOf(() => accept(RECORD, { ballot, owner, state: "new" }))).toBe(code);
  });

  test("V3: an accept with a higher epoch raises the promise, too", () => {
    const decision = accept(RECORD, { ballot: [5, 1], owner: BOB, state: "five" });
    expect(after(decision)).toEqual({ promised: 5, owner: BOB, ballot: [5, 1], state: "five" });
  });

  test("V3: accepting the same ballot again changes nothing", () => {
    expect(accept(RECORD, { ballot: [3, 2], owner: ANN, state: "three" }).changes).toEqual([]);
  });

  test("V3: an accept above the accepted ballot but below the promise is refused", () => {
    const promised = { ...RECORD, promised: 7, owner: BOB };
    expect(codeOf(() => accept(promised, { ballot: [6, 1], owner: ANN, state: "" }))).toBe("OUT_PROMISED");
  });
});

describe("on a storage node", () => {
  const asked = { cluster: CLUSTER, voter: "A" };
  const preparing = (epoch: number, owner: OwnerId): Message => ({ op: "prepare", ...asked, epoch, owner });
  const accepting = (ballot: Ballot, owner: OwnerId): Message => ({
    op: "accept",
    ...asked,
    ballot,
    owner,
    state: stateWith(1),
  });

  /** Node A as voter, with ballot 1.1 accepted. */
  function voter(): NodeBench {
    const node = NodeBench.member();
    node.settle({ ...accepting([1, 1], ANN), initialize: true });
    return node;
  }

  test("V1: a member without a voter record is not a voter", () => {
    expect(NodeBench.adopted().settle(preparing(5, ANN))).toMatchObject({ code: "NO_VOTER" });
  });

  test("V1: a voter refuses requests of another cluster and requests for another voter", () => {
    const cluster = "0000000f-0000-4000-8000-00000000000f";
    expect(voter().settle({ ...preparing(5, ANN), cluster })).toMatchObject({ code: "WRONG_NODE" });
    expect(voter().settle({ ...preparing(5, ANN), voter: "B" })).toMatchObject({ code: "WRONG_NODE" });
  });

  test("V2: a promise is durable before it is answered, and before a refusal because of it", () => {
    const node = voter();
    expect(node.send(preparing(5, ANN))).toEqual([]);
    expect(node.send(preparing(5, ANN))).toEqual([]);
    expect(node.send(preparing(5, BOB))).toEqual([]);
    expect(node.send({ op: "inspect" })).toEqual([]);
    expect(node.sync()).toMatchObject([{ promised: 5 }, { promised: 5 }, { code: "OUT_PROMISED" }, { promised: 5 }]);
  });

  test("V2: a promise does not raise the data fence", () => {
    const node = voter();
    expect(node.settle(preparing(5, BOB))).toMatchObject({ status: "ok", fence: 1 });
    expect(node.ask([read()])).toMatchObject([{ status: "ok" }]);
  });

  test("V3: an accepted state is durable before it is answered", () => {
    const node = voter();
    expect(node.send(accepting([6, 1], BOB))).toEqual([]);
    expect(node.disk.control.voter?.ballot).toEqual([1, 1]);
    expect(node.sync()).toMatchObject([{ status: "ok", ballot: [6, 1] }]);
    expect(node.disk.control.voter?.ballot).toEqual([6, 1]);
  });

  test("V2, V3: votes survive a crash", () => {
    const node = voter();
    node.settle(accepting([6, 1], BOB));
    node.settle(preparing(7, ANN));
    node.crash();
    expect(node.settle(preparing(7, BOB))).toMatchObject({ code: "OUT_PROMISED", promised: 7, ballot: [6, 1] });
    expect(node.settle(preparing(7, ANN))).toMatchObject({ status: "ok", ballot: [6, 1], state: stateWith(1) });
    expect(node.settle(accepting([6, 2], BOB))).toMatchObject({ code: "OUT_PROMISED" });
  });
});
