// Writes that wait in a limiter through a stall or an outage, on virtual time.
import { performance } from "node:perf_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { Limiter } from "../../../../../shared/client/requests/queues/limiter.ts";
import { type ErrorCode, KvError } from "../../../../../shared/errors.ts";
import { sleep } from "../../../../../shared/process/timers.ts";
import { followFakeTime } from "../../../../support/fake-time.ts";

type Write = readonly [takesMs: number, failsWith?: ErrorCode];

const PATIENCE = { deadlineAtMs: Infinity, outageMs: 20 };

test.each<[string, Write[], string]>([
  ["a stall starts none early", [[90], [1], [1]], "ok 90, ok 91, ok 92"],
  ["a timeout after a stall fails no other", [[90, "TIMEOUT"], [1]], "TIMEOUT 90, ok 91"],
  ["an outage fails all", [[1, "MOVING"], [21, "MOVING"], [1], [1]], "MOVING 1, MOVING 22, MOVING 22, MOVING 22"],
  ["an unsent write has a known outcome", [[1, "LOST"], [21, "LOST"], [1]], "LOST 1, LOST 22, OVERLOADED 22"],
  ["a short outage fails no other", [[1, "LOST"], [19, "LOST"], [9], [1]], "LOST 1, LOST 20, ok 29, ok 30"],
  ["a refusal ends an outage", [[1, "LOST"], [90, "TOO_LARGE"], [1]], "LOST 1, TOO_LARGE 91, ok 92"],
])("%s", async (_, writes, expected) => {
  followFakeTime();
  vi.useFakeTimers({ now: 0 });
  vi.spyOn(performance, "now").mockImplementation(() => Date.now());
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks());
  const limiter = new Limiter(1);
  const run = async (all: readonly Write[]): Promise<string> => {
    const ends = all.map(async ([takesMs, code]) => {
      const write = (): Promise<string> =>
        sleep(takesMs).then(() => (code ? Promise.reject(new KvError(code, "")) : "ok"));
      return `${await limiter.run(PATIENCE, write).catch((error: unknown) => (error as KvError).code)} ${Date.now()}`;
    });
    await vi.runAllTimersAsync();
    return (await Promise.all(ends)).join(", ");
  };
  expect([await run(writes), limiter.isIdle]).toEqual([expected, true]);
  expect(await run([[1, "LOST"], [1]])).toContain("ok");
});

test("a write of an unprepared declaration is no outage for the writes behind it", async () => {
  const limiter = new Limiter(1);
  const patience = { deadlineAtMs: Infinity, signal: undefined, outageMs: 0 };
  const refused = limiter.run(patience, () => Promise.reject(new KvError("NOT_READY", "call prepare")));
  const results = await Promise.allSettled([refused, limiter.run(patience, () => Promise.resolve())]);
  expect(results.map(({ status }) => status)).toEqual(["rejected", "fulfilled"]);
});

test("a write that is not sent has failed, also behind one whose read has timed out", async () => {
  const limiter = new Limiter(1);
  const patience = { deadlineAtMs: Infinity, outageMs: 0 };
  const timeOut = (): Promise<void> => Promise.reject(new KvError("TIMEOUT", "no answer", { outcome: "failed" }));
  const [, unsent] = await Promise.allSettled([limiter.run(patience, timeOut), limiter.run(patience, timeOut)]);
  expect(unsent).toMatchObject({ reason: { code: "OVERLOADED", outcome: "failed" } });
});
