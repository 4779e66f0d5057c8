// What the leader remembers about a node that missed writes.
import { expect, test } from "vitest";
import { Hints } from "../../../../coordinator/core/repair/hints.ts";
import type { NodeId } from "../../../../shared/model/record.ts";

const C = "C" as NodeId;

test("repair begins at the lowest missed version, in whatever order the writes were missed", () => {
  const behind = new Hints(() => 0);
  behind.recordMissed(C, 7, [3, 20]);
  behind.recordMissed(C, 9, [3, 12]);
  behind.recordMissed(C, 7, [3, 31]);
  expect(behind.take(C, 7)).toEqual([3, 12]);
  expect(behind.take(C, 8)).toBeUndefined();
});

test("a slot that was repaired from a version on is compared once more before it counts as equal", () => {
  const behind = new Hints(() => 5);
  behind.recordMissed(C, 7, [3, 20]);
  behind.take(C, 7);
  behind.recheck(C, 7);
  expect(behind.lag(C)).toMatchObject({ missed: 0, unchecked: 1, since: 5 });
  expect(behind.take(C, 7)).toBeUndefined();
  behind.clear(C, 7);
  expect(behind.lag(C)).toEqual({ missed: 0, unchecked: 0, since: undefined });
});

test("a node that has everything again starts without a first missed version", () => {
  const behind = new Hints(() => 0);
  behind.recordMissed(C, 7, [3, 20]);
  behind.take(C, 7);
  behind.clear(C, 7);
  behind.recordMissed(C, 7, [3, 90]);
  expect(behind.take(C, 7)).toEqual([3, 90]);
});

test("a write that is missed while its slot is compared counts afterwards", () => {
  const behind = new Hints(() => 5);
  behind.recordMissed(C, 7, [3, 20]);
  behind.take(C, 7);
  behind.recordMissed(C, 7, [3, 21]);
  behind.clear(C, 7);
  expect(behind.lag(C)).toMatchObject({ missed: 1 });
});

test("slots whose repair fails each time do not block the others", () => {
  const behind = new Hints(() => 0);
  for (let slot = 0; slot < 5; slot++) behind.recordMissed(C, slot, [3, slot]);
  const next = (): number[] => behind.hintedSlots(C, 2, () => true);
  expect([next(), next(), next()]).toEqual([
    [0, 1],
    [2, 3],
    [4, 0],
  ]);
});

test("a node lags since its first missed write, and anew after it had everything", () => {
  let now = 1;
  const behind = new Hints(() => now);
  for (const start of [1, 11]) {
    for (now = start; now < start + 3; now++) behind.recordMissed(C, now, [3, now]);
    for (let slot = start; slot < start + 3; slot++) {
      expect(behind.lag(C)).toMatchObject({ since: start });
      behind.take(C, slot);
      behind.clear(C, slot);
    }
  }
});
