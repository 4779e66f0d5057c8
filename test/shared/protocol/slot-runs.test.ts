import fc from "fast-check";
import { expect, test } from "vitest";
import { SLOTS } from "../../../shared/limits.ts";
import type { Stamp } from "../../../shared/model/record.ts";
import type { DataOpOf } from "../../../shared/protocol/node-messages.ts";
import { parseRuns, withRuns } from "../../../shared/protocol/slot-runs.ts";

function listOf(slots: readonly number[], stamps = slots.map((): Stamp => [1, 2])): DataOpOf<"list"> {
  return { op: "list", slots, stamps, limit: 1, prefix: "user:" };
}

function from(first: number, length: number): number[] {
  return Array.from({ length }, (_, index) => first + index);
}

test("runs keep every slot, and its stamp", () => {
  const stamp = fc.constantFrom<Stamp[]>([1, 1], [1, 2], [2, 1]);
  const stamps = fc.array(stamp, { minLength: SLOTS, maxLength: SLOTS });
  const keepsAll = fc.property(fc.subarray(from(0, SLOTS), { minLength: 16 }), stamps, (slots, all) => {
    const op = listOf(slots, all.slice(0, slots.length));
    const { runs, ...others } = withRuns(op) as object as { readonly runs: unknown };
    expect({ ...others, ...parseRuns(runs) }).toEqual(op);
  });
  fc.assert(keepsAll, { numRuns: 30 });
});

test("consecutive slots with one stamp take four numbers", () => {
  const runs = [0, 10, 1, 2, SLOTS - 16, 6, 1, 2];
  const slots = [...from(0, 10), ...from(SLOTS - 6, 6)];
  expect(withRuns(listOf(slots))).toEqual({ op: "list", limit: 1, prefix: "user:", runs });
  expect(parseRuns(runs).slots).toEqual(slots);
});

test("few slots, and slots in another order, are sent one by one", () => {
  for (const op of [listOf(from(0, 15)), listOf([...from(1, 16), 0])]) expect(withRuns(op)).toBe(op);
});

test.each([
  ["text", "a list"],
  [[-1, 1, 1, 1], "runs of slots below"],
  [[0, 0, 1, 1], "runs of slots below"],
  [[0, 1.5, 1, 1], "runs of slots below"],
  [[0, 1, 1, 1, 1, SLOTS - 1, 1, 1], "runs of slots below"],
  [[0, 1, 1], "a pair"],
])("the runs %j are refused", (runs, expected) => {
  expect(() => parseRuns(runs)).toThrow(new RegExp(`^runs: .*${expected}`));
});
