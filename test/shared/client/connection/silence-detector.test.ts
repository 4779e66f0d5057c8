// What a client concludes from the gaps between its own polls.
import { expect, onTestFinished, test, vi } from "vitest";
import { SilenceDetector } from "../../../../shared/client/connection/silence-detector.ts";
import { timeSource } from "../../../../shared/process/time-source.ts";
import { Timers } from "../../../../shared/timers.ts";
import { installVirtualTime } from "../../../simulation/world/virtual-time.ts";

test("a stall of the client counts as an answer, so that it does not end default deadlines", () => {
  const timers = new Timers(0);
  onTestFinished(installVirtualTime(timers, Math.random));
  let stalledMs = 0;
  Object.assign(timeSource, { monotonicMs: () => timers.now + stalledMs });
  const onProgress = vi.fn<() => void>();
  const detector = new SilenceDetector(() => null, vi.fn(), onProgress);
  const pass = (ms: number): void => {
    for (const end = timers.now + ms; timers.now < end;) timers.advance(timers.now + 10);
  };
  pass(3_000);
  expect(onProgress).not.toHaveBeenCalled();
  stalledMs = 1_500;
  pass(3_000);
  expect(onProgress).toHaveBeenCalledOnce();
  detector.stop();
});
