// SyncPolicy decides whether the process blocks on writes of the log, which is fastest on a fast
// disk, or lets them run in the background.
import { expect, test } from "vitest";
import { SyncPolicy } from "../../../../storage-node/engine/wal/wal.ts";

/** Records slow writes until the policy does not block any more. @returns when that is */
function slowUntilBackground(policy: SyncPolicy, from: number, ms = 10): number {
  let now = from;
  for (; policy.mayBlock(now); now += ms) policy.record(ms, now);
  return now;
}

/** How long writes stay in the background. */
function backgroundMs(policy: SyncPolicy, from: number): number {
  let now = from;
  while (!policy.mayBlock(now)) now += 100;
  return now - from;
}

test("the process blocks on fast writes, even if one of a hundred is slow", () => {
  const policy = new SyncPolicy();
  for (let now = 0; now < 1_000; now++) {
    expect(policy.mayBlock(now)).toBe(true);
    policy.record(now % 100 === 50 ? 50 : 0.1, now);
  }
});

test("writes to a slow disk run in the background, each time for longer before blocking is tried again", () => {
  const policy = new SyncPolicy();
  const times: number[] = [];
  for (let now = 0; times.length < 9;) {
    now = slowUntilBackground(policy, now);
    const ms = backgroundMs(policy, now);
    times.push(Math.round(ms / 1_000));
    now += ms;
  }
  expect(times).toEqual([2, 4, 8, 16, 32, 60, 60, 60, 60]);
});

test("after a long time of fast writes, blocking is tried again soon", () => {
  const policy = new SyncPolicy();
  let now = slowUntilBackground(policy, 0);
  now += backgroundMs(policy, now);
  now = slowUntilBackground(policy, now);
  now += backgroundMs(policy, now);
  for (const until = now + 10_000; now < until; now++) policy.record(0.1, now);
  now = slowUntilBackground(policy, now);
  expect(backgroundMs(policy, now)).toBeLessThanOrEqual(1_100);
});
