// E2: what the cluster's time does when wall clocks are wrong, machines sleep, heartbeats are late
// and leaders change.
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { FollowedTime, LeaderTime, OwnTime, type HeartbeatTime } from "../../../shared/model/cluster-time.ts";
import type { Pair } from "../../../shared/model/record.ts";

const HOUR = 3_600_000;
const NODES = ["A", "B", "C"];
const CLOCKS = { asked: NODES, needed: 2, optional: false };
const EPOCH = 7;

type WallClocks = Readonly<Record<string, number>>;

/** What the leader's own wall clock shows. */
let wallTime = 0;

/** A new leader that has received these wall clocks at time 0. */
function leaderWith(clocks: WallClocks): LeaderTime {
  wallTime = 0;
  const leader = new LeaderTime(EPOCH, 0, () => wallTime);
  for (const [node, wallTime] of Object.entries(clocks)) leader.recordReport(node, { wallTime }, 0, CLOCKS);
  return leader;
}

/** Rounds of heartbeats. @param clocks What the clocks would have shown at time 0 */
function run(leader: LeaderTime, from: number, until: number, clocks: WallClocks): void {
  for (let now = from; now <= until; now += 200) {
    wallTime = now;
    leader.adjust(now, CLOCKS);
    for (const [node, wallTime] of Object.entries(clocks)) {
      leader.recordReport(node, { wallTime: wallTime + now }, now, CLOCKS);
    }
  }
}

/** How far the cluster's time has moved, apart from the time that has passed. */
const moved = (leader: LeaderTime, now: number): number => Math.round(leader.at(now) - now - 12 * HOUR);
const ALL = { A: 12 * HOUR, B: 12 * HOUR, C: 12 * HOUR };

describe("a leader's time", () => {
  test("comes from a node that followed the last leader, whatever the wall clocks show", () => {
    const leader = leaderWith({ A: 4 * HOUR });
    leader.recordReport("B", { time: 5 * HOUR, wallTime: 9 * HOUR }, 0, CLOCKS);
    expect(leader.at(0)).toBe(5 * HOUR);
  });

  test("calls no clock wrong before it has begun", () => {
    expect(leaderWith({ A: HOUR, B: HOUR }).wrongClocks(0)).toEqual([]);
  });

  test("is unknown until a majority has answered, and for a while longer if not all nodes have", () => {
    const one = leaderWith({ A: HOUR });
    const two = leaderWith({ A: HOUR, B: HOUR });
    for (const leader of [one, two]) leader.adjust(400, CLOCKS);
    expect([one.known, two.known]).toEqual([false, false]);
    for (const leader of [one, two]) leader.adjust(600, CLOCKS);
    expect([one.known, two.known]).toEqual([false, true]);
    // If the time is optional, the leader starts without a majority.
    one.adjust(600, { ...CLOCKS, optional: true });
    expect(one.at(600)).toBe(HOUR + 600);
  });

  test("does not follow one of three clocks, wherever it jumps", () => {
    const jumps = fc.array(fc.integer({ min: -99 * HOUR, max: 99 * HOUR }), { maxLength: 8 });
    fc.assert(
      fc.property(fc.constantFrom(...NODES), jumps, (wrong, jumped) => {
        const leader = leaderWith(ALL);
        jumped.forEach((jump, index) =>
          run(leader, index * 2_000, index * 2_000 + 1_800, { ...ALL, [wrong]: 12 * HOUR + jump }),
        );
        expect(moved(leader, 16_000)).toBe(0);
        expect(leader.known).toBe(true);
      }),
    );
  });

  test.each([
    ["8 hours ahead, after sleep", 8 * HOUR],
    ["a day behind, after a correction", -24 * HOUR],
  ])("follows most clocks within two seconds if they are %s", (_name, jump) => {
    const leader = leaderWith(ALL);
    run(leader, 200, 1_000, ALL);
    const before = leader.heartbeatTime(1_000).timeStep as Pair;
    const clocks = { A: 12 * HOUR + jump, B: 12 * HOUR + jump + 3_000, C: 12 * HOUR };
    run(leader, 1_200, 1_400, clocks);
    expect([leader.known, moved(leader, 1_400)]).toEqual([false, 0]);
    expect(leader.wrongClocks(1_400)).toEqual([
      { id: "A", aheadMs: jump },
      { id: "B", aheadMs: jump + 3_000 },
    ]);
    run(leader, 1_600, 3_000, clocks);
    expect(leader.known).toBe(true);
    expect(Math.abs(moved(leader, 3_000) - jump)).toBeLessThanOrEqual(3_000);
    expect(leader.heartbeatTime(3_000).timeStep).toEqual([EPOCH, before[1] + 1]);
    expect(leader.wrongClocks(3_000)).toEqual([{ id: "C", aheadMs: expect.closeTo(-jump, -4) as number }]);
  });

  test("moves by 1 % towards clocks that are less than five seconds away, without a step", () => {
    const leader = leaderWith(ALL);
    const before = leader.heartbeatTime(0).timeStep;
    run(leader, 200, 10_000, { A: 12 * HOUR + 4_000, B: 12 * HOUR + 4_000, C: 12 * HOUR + 4_000 });
    expect(moved(leader, 10_000)).toBeGreaterThan(90);
    expect(moved(leader, 10_000)).toBeLessThanOrEqual(100);
    expect(leader.heartbeatTime(10_000).timeStep).toEqual(before);
  });

  test("does not change while no majority agrees, or while too few clocks answer", () => {
    const leader = leaderWith(ALL);
    run(leader, 200, 5_000, { A: 13 * HOUR, B: 14 * HOUR, C: 12 * HOUR });
    expect(moved(leader, 5_000)).toBe(0);
    // What B showed last does not count any more.
    run(leader, 10_000, 15_000, { A: 14 * HOUR });
    expect(moved(leader, 15_000)).toBe(0);
  });

  test("is unknown after a sleep, until a majority has said how long it was", () => {
    const leader = leaderWith(ALL);
    run(leader, 200, 1_000, ALL);
    // The monotonic clock was paused.
    wallTime += HOUR;
    expect(leader.heartbeatTime(1_050)).toEqual({});
    leader.recordReport("A", { wallTime: 13 * HOUR + 1_050 }, 1_050, CLOCKS);
    leader.adjust(1_100, CLOCKS);
    expect([leader.known, leader.heartbeatTime(1_100)]).toEqual([false, {}]);
    const awake = { A: 13 * HOUR, B: 13 * HOUR, C: 13 * HOUR };
    for (let now = 1_200; now <= 2_200; now += 200) {
      wallTime = HOUR + now;
      for (const [node, clock] of Object.entries(awake))
        leader.recordReport(node, { wallTime: clock + now }, now, CLOCKS);
      leader.adjust(now, CLOCKS);
      if (leader.known) expect(moved(leader, now)).toBe(HOUR);
    }
    expect(leader.known).toBe(true);
  });

  test("stays unknown after a sleep if two rounds have the same time", () => {
    const leader = leaderWith(ALL);
    wallTime = HOUR;
    leader.adjust(0, CLOCKS);
    for (const node of NODES) leader.recordReport(node, { wallTime: 13 * HOUR }, 0, CLOCKS);
    leader.adjust(0, CLOCKS);
    expect(leader.known).toBe(false);
  });

  test("waits half a second for a dead node after its own clock was set", () => {
    const leader = leaderWith(ALL);
    const known = [0, 200, 400, 600].map((now) => {
      wallTime = HOUR + now;
      leader.adjust(now, CLOCKS);
      for (const node of ["A", "B"]) leader.recordReport(node, { wallTime: 12 * HOUR + now }, now, CLOCKS);
      return leader.known;
    });
    expect(known).toEqual([false, false, false, true]);
  });

  test("ignores nodes that have left the cluster", () => {
    const leader = leaderWith({ A: HOUR, B: HOUR, C: 9 * HOUR });
    leader.adjust(1_000, { ...CLOCKS, asked: ["A"], needed: 1 });
    expect(leader.at(1_000)).toBeCloseTo(HOUR + 1_000, 0);
  });
});

describe("a new leader", () => {
  test("takes over the time after the last step, with its number", () => {
    const leader = new LeaderTime(EPOCH, 0, () => wallTime);
    leader.recordReport("A", { time: 20 * HOUR, timeStep: [5, 2], wallTime: 0 }, 0, CLOCKS);
    leader.recordReport("B", { time: 12 * HOUR, timeStep: [5, 1], wallTime: 0 }, 0, CLOCKS);
    expect(leader.heartbeatTime(0)).toEqual({ time: 20 * HOUR, timeStep: [5, 2] });
  });

  test("raises its number if it learns of a step too late", () => {
    const leader = new LeaderTime(EPOCH, 0, () => wallTime);
    for (const node of ["A", "B"]) leader.recordReport(node, { time: 12 * HOUR, wallTime: 0 }, 0, CLOCKS);
    leader.recordReport("C", { time: 20 * HOUR, timeStep: [5, 1], wallTime: 0 }, 0, CLOCKS);
    expect(leader.heartbeatTime(0)).toEqual({ time: 12 * HOUR, timeStep: [EPOCH, 1] });
  });
});

describe("a follower's time", () => {
  const followedAt = (time: number, timeStep: Pair): FollowedTime => {
    const followed = new FollowedTime(() => 0);
    followed.recordHeartbeat({ time, timeStep }, 0);
    return followed;
  };

  test("is unknown until the first heartbeat, and until a jump of its wall clock is a while ago", () => {
    let wallTime = 7 * HOUR;
    const followed = new FollowedTime(() => wallTime);
    expect(followed.report(0)).toEqual({ wallTime });
    followed.recordHeartbeat({ time: 5 * HOUR, timeStep: [5, 1] }, 0);
    expect(followed.report(0)).toEqual({ time: 5 * HOUR, timeStep: [5, 1], wallTime });
    wallTime += 8 * HOUR;
    expect(followed.report(10)).toEqual({ wallTime });
    // This one may be from before the sleep.
    followed.recordHeartbeat({ time: 5 * HOUR + 200, timeStep: [5, 1] }, 20);
    expect([followed.at(20), followed.at(4_000)]).toEqual([undefined, undefined]); // its leader may be gone
    followed.recordHeartbeat({ time: 13 * HOUR, timeStep: [5, 2] }, 420);
    expect(followed.report(420)).toEqual({ time: 13 * HOUR, timeStep: [5, 2], wallTime });
  });

  test("goes back only with a higher number", () => {
    const followed = followedAt(20 * HOUR, [5, 2]);
    followed.recordHeartbeat({ time: 12 * HOUR, timeStep: [5, 2] }, 0);
    followed.recordHeartbeat({ time: 21 * HOUR, timeStep: [5, 1] }, 0);
    expect(followed.at(0)).toBe(20 * HOUR);
    followed.recordHeartbeat({ time: 12 * HOUR, timeStep: [6, 1] }, 0);
    expect(followed.at(0)).toBe(12 * HOUR);
  });

  test("never goes back when heartbeats of one leader are late and overtake each other", () => {
    const delays = fc.array(fc.integer({ min: 0, max: 3_000 }), { minLength: 2, maxLength: 40 });
    fc.assert(
      fc.property(delays, fc.integer({ min: -4_000, max: 4_000 }), (delaysMs, apart) => {
        const leader = leaderWith(ALL);
        const arriving: { readonly at: number; readonly sign: HeartbeatTime }[] = [];
        delaysMs.forEach((delayMs, index) => {
          const now = index * 200;
          run(leader, now, now, { A: 12 * HOUR + apart, B: 12 * HOUR + apart, C: 12 * HOUR + apart });
          arriving.push({ at: now + delayMs, sign: leader.heartbeatTime(now) });
        });
        let wallTime = 0;
        const followed = new FollowedTime(() => wallTime);
        let last = 0;
        for (const { at, sign } of arriving.toSorted((one, other) => one.at - other.at)) {
          wallTime = at;
          const before = followed.report(at).time ?? 0;
          followed.recordHeartbeat(sign, at);
          const after = followed.report(at).time ?? 0;
          expect(before).toBeGreaterThanOrEqual(last);
          expect(after).toBeGreaterThanOrEqual(before);
          expect(after).toBeLessThanOrEqual(leader.at(at) + 100);
          last = after;
        }
      }),
    );
  });
});

test("an embedded store's time slews towards a clock that is a little off, and steps to any other", () => {
  let wallTime = 12 * HOUR;
  const time = new OwnTime(0, () => wallTime);
  wallTime += 1_000 + 4_000;
  expect(time.at(1_000)).toBe(12 * HOUR + 1_010);
  wallTime += 1_000 - 8_000;
  expect(time.at(2_000)).toBe(12 * HOUR + 2_000);
  for (const jumpMs of [HOUR, -2 * HOUR]) {
    wallTime += jumpMs;
    expect(time.at(2_000)).toBe(wallTime);
  }
});
