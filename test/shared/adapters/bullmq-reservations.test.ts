// Several processes claim the jobs of one queue, with the leader's own table of reservations and
// a fake clock. Each learns of the others' claims late, as it does through a watch.
import fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Reservations as LeaderReservations } from "../../../coordinator/core/transactions/reservations.ts";
import { HeadCache } from "../../../shared/adapters/bullmq/store/head-cache.ts";
import { JobReservations } from "../../../shared/adapters/bullmq/store/reservations.ts";
import { RESERVATION_MS } from "../../../shared/limits.ts";
import { followFakeTime } from "../../support/fake-time.ts";

let nowMs = 0;
beforeEach(followFakeTime);
beforeEach(() => void vi.spyOn(performance, "now").mockImplementation(() => nowMs));
afterEach(() => vi.restoreAllMocks());

const placeOf = (number: number): string => `wait/1/${String(number).padStart(5, "0")}`;

/** Processes that have just seen each other claim. */
async function busyProcesses(count: number, jobs: number, isLeaderUp = true) {
  const leader = new LeaderReservations();
  const start = async (client: number) => {
    const waiting = new HeadCache(async () => Array.from({ length: jobs }, (_, number) => placeOf(number)));
    await waiting.load();
    const reservations = new JobReservations(waiting, {
      reserve: async (names, wanted) => {
        const request = { id: 1, op: "reserve", prefix: "q~", names, count: wanted } as const;
        return isLeaderUp ? leader.reserve(client, request, nowMs).granted : undefined;
      },
      prefetch: async () => {},
    });
    const next = (batch: number) => reservations.next(batch, () => false);
    await next(1);
    reservations.rivalClaimed(100);
    return { waiting, reservations, next };
  };
  return await Promise.all(Array.from({ length: count }, (_, client) => start(client)));
}

test("no two processes pick the same job, and each picks in order, however late the events are", async () => {
  const step = fc.record({ index: fc.nat(3), batch: fc.integer({ min: 1, max: 12 }), learns: fc.boolean() });
  const property = fc.asyncProperty(fc.array(step, { minLength: 10, maxLength: 40 }), async (steps) => {
    const processes = await busyProcesses(4, 900);
    const claims: [index: number, place: string][] = [];
    for (const { index, batch, learns } of steps) {
      nowMs += 5;
      const { waiting, next } = processes[index] as (typeof processes)[number];
      if (learns) for (const [, place] of claims) waiting.remove(place);
      const places = await next(batch);
      expect(places.length).toBeGreaterThan(0);
      for (const place of places) {
        waiting.remove(place);
        claims.push([index, place]);
      }
    }
    expect(new Set(claims.map(([, place]) => place)).size).toBe(claims.length);
    const own = claims.flatMap(([index, place]) => (index === 0 ? [place] : []));
    expect(own).toEqual(own.toSorted());
  });
  await fc.assert(property, { numRuns: 50 });
});

test("the jobs of a process that has stopped go to another one", async () => {
  const [stopped, other] = await busyProcesses(2, 900);
  expect(await stopped?.next(1)).toEqual([placeOf(0)]);
  const stoppedAtMs = nowMs;
  while ((await other?.next(1))?.[0] !== placeOf(0) && nowMs - stoppedAtMs < 10 * RESERVATION_MS) {
    nowMs += 50;
    other?.reservations.rivalClaimed(100);
  }
  expect(nowMs - stoppedAtMs).toBeGreaterThanOrEqual(RESERVATION_MS);
  expect(nowMs - stoppedAtMs).toBeLessThanOrEqual(4 * RESERVATION_MS);
});

test("after a lost claim, a slow process reserves too, and skips ahead of one that does not ask", async () => {
  const [process] = await busyProcesses(1, 900);
  nowMs += 1_000;
  process?.reservations.lost(placeOf(0));
  expect(await process?.next(1)).toEqual([placeOf(0)]);
  process?.reservations.lost(placeOf(0));
  expect(await process?.next(1)).toEqual([placeOf(4)]);
});

test("a new job with a higher priority goes ahead of the reserved ones", async () => {
  const [process] = await busyProcesses(1, 900);
  await process?.next(5);
  process?.waiting.add("wait/0/urgent");
  expect(await process?.next(2)).toEqual(["wait/0/urgent", placeOf(0)]);
});

test("nothing is reserved in a short queue, after a pause, without rivals, or without a leader", async () => {
  const [inShortQueue] = await busyProcesses(1, 100);
  expect(await inShortQueue?.next(1)).toEqual([]);
  const [withoutLeader] = await busyProcesses(1, 900, false);
  expect(await withoutLeader?.next(1)).toEqual([]);
  const [process] = await busyProcesses(1, 900);
  nowMs += 300;
  expect(await process?.next(1)).toEqual([]);
  expect(await process?.next(1)).toEqual([placeOf(0)]);
  nowMs += 220;
  expect(await process?.next(1)).toEqual([]);
});
