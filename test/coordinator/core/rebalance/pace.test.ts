import { expect, test } from "vitest";
import { run, sleep, wait } from "../../../../coordinator/core/coroutine.ts";
import { Pace } from "../../../../coordinator/core/rebalance/pace.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { Timers } from "../../../../shared/timers.ts";

function busyCluster() {
  const timers = new Timers(0);
  const pace = new Pace(timers, { get: () => undefined, all: () => [] }, { clientsActive: true });
  const page = (source: string, target: string) =>
    run(pace.between(source as NodeId, target as NodeId).run(() => wait(sleep(timers, 10))));
  const runUntil = (ms: number): void => {
    while (timers.now < ms) timers.advance(timers.now + 1);
  };
  return { pace, page, runUntil };
}

test("pages to one node share its fifth of the time, and those between other nodes do not", () => {
  const { page, runUntil } = busyCluster();
  const pages = [page("A", "C"), page("B", "C"), page("C", "D")];
  runUntil(50);
  expect(pages.map(({ done }) => done)).toEqual([false, false, true]);
  runUntil(100);
  expect(pages.every(({ done }) => done)).toBe(true);
});

test("a new pace ends the long pause of a low one", () => {
  const { pace, page, runUntil } = busyCluster();
  pace.percent = 1;
  const sent = page("A", "B");
  runUntil(500);
  expect(sent.done).toBe(false);
  pace.percent = 50;
  expect(sent.done).toBe(true);
});
