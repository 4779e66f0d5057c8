import { expect, test } from "vitest";
import { run } from "../../../coordinator/core/coroutine.ts";
import { place } from "../../../coordinator/core/ring/placement.ts";
import { atOnce, inSlices } from "../../../coordinator/core/work.ts";
import { Timers } from "../../../shared/timers.ts";

test("a placement in slices takes many iterations, and has the same result", () => {
  const members = ["A", "B", "C", "D"].map((id) => ({ id, weight: 1 }));
  const old = atOnce(place({ old: [], members: members.slice(1), copies: 3, seed: 1 }));
  const input = { old, members, copies: 3, seed: 1 };
  const timers = new Timers(0);
  let placed: unknown;
  run(inSlices(timers, place(input))).whenDone((table) => (placed = table));
  let iterations = 0;
  for (; timers.nextAt !== undefined; iterations++) timers.advance(timers.nextAt);
  expect(iterations).toBeGreaterThan(15);
  expect(placed).toEqual(atOnce(place(input)));
});
