// How long `close` waits for calls that hang, on a fake clock.
import { expect, onTestFinished, test, vi } from "vitest";
import { TakeoverSigns } from "../../../../shared/client/connection/takeover-signs.ts";
import { CloseGate } from "../../../../shared/client/requests/close-gate.ts";
import { DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX } from "../../../../shared/limits.ts";
import { timeSource } from "../../../../shared/process/time-source.ts";
import { followFakeTime } from "../../../support/fake-time.ts";

const TIMEOUTS = [50, undefined, 5_000];
const PAIRS = TIMEOUTS.flatMap((first) => TIMEOUTS.map((second) => [first, second]));

test.each(PAIRS)("with timeouts of %s and %s, it waits for the longer one", async (...timeouts) => {
  followFakeTime();
  vi.useFakeTimers();
  Object.assign(timeSource, { monotonicMs: () => Date.now() });
  onTestFinished(() => void vi.useRealTimers());
  const takeover = new TakeoverSigns();
  const gate = new CloseGate(takeover);
  // Calls that have ended do not count.
  for (const timeoutMs of [DEADLINE_MS_MAX, undefined]) await gate.hold(timeoutMs, async () => {});
  for (const timeoutMs of timeouts) void gate.hold(timeoutMs, () => new Promise(() => {}));
  const longestMs = Math.max(...timeouts.map((timeoutMs) => timeoutMs ?? DEADLINE_MS_DEFAULT));
  const startMs = Date.now();
  const drained = gate.drain().then(() => Date.now() - startMs);
  await vi.advanceTimersByTimeAsync(longestMs - 1);
  takeover.memberAnswered(); // renews a default timeout once
  await vi.runAllTimersAsync();
  expect(await drained).toBe(longestMs + (timeouts.includes(undefined) ? DEADLINE_MS_DEFAULT : 0));
});
