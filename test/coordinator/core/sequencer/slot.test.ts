// When operations on a slot run, wait, and run again.
import { expect, test } from "vitest";
import { Slot } from "../../../../coordinator/core/sequencer/slot.ts";
import { InDoubtTotals } from "../../../../coordinator/core/sequencer/in-doubt.ts";
import type { NodeId } from "../../../../shared/model/record.ts";

const [A, B, C] = ["A", "B", "C"] as NodeId[] as [NodeId, NodeId, NodeId];

/** Members A and B, committed by an earlier leader. */
function slotOf(): Slot {
  const options = { epoch: 3, changes: { latest: 1 }, hasJournal: false, doubts: new InDoubtTotals() };
  return new Slot(7, [A, B], [2, 5], options);
}

test("M2: operations wait from the hold until the slot is reopened after its commit", () => {
  const slot = slotOf();
  const ran: string[] = [];
  slot.whenOpen(() => ran.push("before"));
  slot.copyTo([C], [3, 1]);
  slot.hold();
  slot.whenOpen(() => ran.push("waited"));
  slot.seal([3, 1]);
  slot.commit([B, C], [3, 1]);
  expect([slot.held, ran]).toEqual([true, ["before"]]);
  slot.reopen();
  expect([slot.held, ran]).toEqual([false, ["before", "waited"]]);
  expect(slot).toMatchObject({ members: [B, C], stamp: [3, 1], committedStamp: [3, 1], forward: undefined });
});

test("M2: if there was no commit, the old members continue under a fresh stamp, and the new ones get no more copies", () => {
  const slot = slotOf();
  slot.copyTo([C], [3, 1]);
  slot.hold();
  slot.seal([3, 1]);
  expect(() => slot.reopen()).toThrow("fresh stamp");
  slot.reopen([3, 2]);
  expect(slot).toMatchObject({ members: [A, B], stamp: [3, 2], committedStamp: [2, 5], forward: undefined });
});

test("a slot that was held and never sealed reopens as it was", () => {
  const slot = slotOf();
  slot.hold();
  slot.reopen();
  expect(slot).toMatchObject({ state: "open", stamp: [3, 0] });
});

test.each<[string, (slot: Slot) => void]>([
  ["sealed while operations run", (slot) => slot.seal([3, 1])],
  ["committed before it is sealed", (slot) => (slot.hold(), slot.commit([C], [3, 1]))],
  ["held twice", (slot) => (slot.hold(), slot.hold())],
  [
    "given back to its old members after the commit",
    (slot) => (slot.hold(), slot.seal([3, 1]), slot.commit([C], [3, 1]), slot.reopen([3, 2])),
  ],
])("a slot is never %s", (_, mistake) => {
  expect(() => mistake(slotOf())).toThrow();
});
