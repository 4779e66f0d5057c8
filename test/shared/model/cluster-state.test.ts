// The text form of the cluster state, which voters store.
import { expect, test } from "vitest";
import { decodeState, encodeState, type ClusterState, type Member } from "../../../shared/model/cluster-state.ts";
import { KvError } from "../../../shared/errors.ts";
import type { ClusterId, Incarnation, NodeId, OwnerId } from "../../../shared/model/record.ts";
import { SEQ_MAX } from "../../../shared/limits.ts";

const IDS = ["A", "B", "C", "D"] as NodeId[];
const members = IDS.map((id): Member => ({
  id,
  incarnation: "11111111-1111-4111-8111-111111111111" as Incarnation,
  address: `127.0.0.1:500${IDS.indexOf(id)}`,
  weight: 1,
  state: "up",
}));

/** A state with this many slots, each with one to four members. */
function stateOf(rows: number): ClusterState {
  return {
    cluster: "22222222-2222-4222-8222-222222222222" as ClusterId,
    seed: 7,
    rf: 3,
    leader: { owner: "33333333-3333-4333-8333-333333333333" as OwnerId, address: "127.0.0.1:4000" },
    members,
    voters: [],
    operations: [],
    nextOperation: 1,
    slots: Array.from({ length: rows }, (_, row) => ({
      members: IDS.slice(0, 1 + ((row * 7) % 4)),
      stamp: [row + 1, SEQ_MAX - row] as const,
    })),
  };
}

test("decoding gives back the encoded state, whatever the length of the slot table", () => {
  for (const rows of [0, 1, 2, 3, 4, 5, 6, 7, 4096])
    expect(decodeState(encodeState(stateOf(rows)))).toEqual(stateOf(rows));
});

test("the slot table is standard base64", () => {
  for (const rows of [1, 2, 3, 4, 4096]) {
    const { table } = JSON.parse(encodeState(stateOf(rows))) as { readonly table: string };
    expect(Buffer.from(table, "base64").toString("base64")).toBe(table);
  }
});

test("malformed text and states of newer programs are refused", () => {
  expect(() => decodeState("{")).toThrow(KvError);
  expect(() => decodeState('{"format":2}')).toThrow(/no slot table/);
  expect(() => decodeState(encodeState(stateOf(1)).replace('"format":6', '"format":7'))).toThrow(
    /upgrade this program/,
  );
});

test.each([2, 4, 5, 6])("a state of format %i without sorted keys is written as 6, and keeps its seed", (format) => {
  const text = encodeState({ ...stateOf(1), seed: 7 });
  const stored = decodeState(JSON.stringify({ ...JSON.parse(text), format }));
  expect(JSON.parse(encodeState(stored))).toEqual({ ...JSON.parse(text), format: 6, seed: 7 });
});

test("a placement that many slots share is stored once", () => {
  const placement = { members: IDS.slice(0, 3), stamp: [3, 7] as const };
  const state = { ...stateOf(1), slots: Array.from({ length: 4096 }, () => placement) };
  expect(encodeState(state).length).toBeLessThan(12_000);
  expect(decodeState(encodeState(state))).toEqual(state);
});

test("a table with an unknown placement or member is refused", () => {
  const text = encodeState(stateOf(3));
  expect(() => decodeState(text.replace(/"placements":\[.*?\]\]/, '"placements":[]'))).toThrow(/unknown placement/);
  expect(() => decodeState(text.replace(/"placements":\[\[1,[^\]]*\]/, '"placements":[[1,1,9]'))).toThrow(
    /unknown member/,
  );
});

test("a malformed slot table is refused", () => {
  const text = encodeState(stateOf(3));
  expect(() => decodeState(text.replace(/"table":"[^"]*"/, '"table":7'))).toThrow(/no slot table/);
  expect(() => decodeState(text.replace(/"table":"[^"]*"/, '"table":"%"'))).toThrow(/no Base64/);
});
