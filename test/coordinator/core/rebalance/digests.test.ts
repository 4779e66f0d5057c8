// Every slot is asked for once, in groups with about the same number of keys, however the keys are
// spread.
import { expect, test } from "vitest";
import { refreshDigests } from "../../../../coordinator/core/rebalance/digests.ts";
import { UNPACED } from "../../../../coordinator/core/rebalance/pace.ts";
import type { Holder } from "../../../../coordinator/core/replicas/range-digests.ts";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import type { DataOpOf, OpResult } from "../../../../shared/protocol/node-messages.ts";
import { Future, run } from "../../../../coordinator/core/coroutine.ts";

const SLOTS = 4_096;
const NODES = ["A", "B"] as NodeId[];

/** Asks two nodes for all slots. Returns the sizes of the groups, and the slots asked for. */
function refreshAll(keysOf: (slot: number) => number): { sizes: number[]; asked: number[]; inParts: number[] } {
  const sizes: number[] = [];
  const asked: number[] = [];
  const inParts: number[] = [];
  const ask = (_node: NodeId, op: DataOpOf<"digest">): Future<OpResult> => {
    if (op.parts === undefined) sizes.push(op.slots.length);
    (op.parts === undefined ? asked : inParts).push(...op.slots);
    const answer = new Future<OpResult>();
    answer.resolve({ status: "ok", slots: op.slots.map((slot) => [0, 0, keysOf(slot), 0, 0]) } as OpResult);
    return answer;
  };
  const epoch = { peers: { ask }, active: () => true } as unknown as Epoch;
  const holders = new Map<number, Holder[]>();
  for (let slot = 0; slot < SLOTS; slot++)
    holders.set(
      slot,
      NODES.map((node) => ({ node, stamp: [1, 1] })),
    );
  run(refreshDigests(epoch, { holders, pacer: UNPACED }));
  return { sizes: sizes.filter((_, index) => index % NODES.length === 0), asked, inParts };
}

const everySlot = Array.from({ length: SLOTS }, (_, slot) => slot);

test("slots with few keys are asked for in large groups, and full ones alone", () => {
  const empty = refreshAll(() => 0);
  expect(empty.sizes.slice(0, 4)).toEqual([32, 128, 512, 512]);
  expect(empty.sizes.length).toBeLessThan(12);
  const usual = refreshAll(() => 50);
  expect(usual.sizes.slice(0, 3)).toEqual([32, 64, 64]);
  const full = refreshAll(() => 10_000);
  expect(full.sizes.slice(0, 3)).toEqual([32, 1, 1]);
  for (const { asked } of [empty, usual, full])
    expect(asked.toSorted((a, b) => a - b)).toEqual(everySlot.flatMap((slot) => NODES.map(() => slot)));
  expect([usual.inParts, full.inParts]).toEqual([[], everySlot.flatMap((slot) => NODES.map(() => slot))]);
});

test("a group is at most four times larger than the last one, in case full slots follow empty ones", () => {
  const { sizes } = refreshAll((slot) => (slot < 2_048 ? 0 : 100));
  for (const [index, size] of sizes.entries()) if (index > 0) expect(size).toBeLessThanOrEqual(4 * sizes[index - 1]!);
  expect(sizes.at(-2)).toBe(32);
});
