// Stops the clock by which the keys of a test cluster expire, and `Date.now`. Other projects' test
// suites expect that a key with a short TTL is still there, which then holds on any machine.
// Timeouts and heartbeats keep the real time.
import { vi } from "vitest";
import { AdvancingClock } from "../../coordinator/server/advancing-clock.ts";
import { LeaderTime } from "../../shared/model/cluster-time.ts";

export interface StoppedClock extends Disposable {
  /** @returns the new time, in ms since 1970 */
  advance(ms: number): number;
}

export function stopClock(): StoppedClock {
  let nowMs = Date.now();
  let leaderMs = nowMs;
  const { at } = Object.getOwnPropertyDescriptors(LeaderTime.prototype);
  const spies = [
    vi.spyOn(Date, "now").mockImplementation(() => nowMs),
    // The leader adds the advance to the time that it has just read.
    vi.spyOn(LeaderTime.prototype, "at").mockImplementation(function (this: LeaderTime, ...given) {
      return (leaderMs = at.value?.apply(this, given) as number);
    }),
    vi.spyOn(AdvancingClock.prototype, "advancedMs", "get").mockImplementation(() => nowMs - leaderMs),
  ];
  return {
    advance: (ms) => (nowMs += ms),
    [Symbol.dispose]: () => spies.forEach((spy) => spy.mockRestore()),
  };
}
