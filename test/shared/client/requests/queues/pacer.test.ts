// The limit on the streams that one client works on at a time.
import { expect, test, vi } from "vitest";
import { Pacer } from "../../../../../shared/client/requests/queues/pacer.ts";
import { KvError } from "../../../../../shared/errors.ts";
import { sleep } from "../../../../../shared/process/timers.ts";
import { soon } from "../../../../support/polling.ts";

test("work waits for capacity, but no longer than its caller would", async () => {
  const pacer = new Pacer(256);
  const started: string[] = [];
  let release = (): void => {};
  const running = pacer.run(1_000, 60_000, () => new Promise<void>((resolve) => (release = resolve)));
  const patient = pacer.run(1, 600_000, async () => started.push("patient"));
  await pacer.run(1, 1, async () => started.push("hasty"));
  expect(started).toEqual(["hasty"]);
  release();
  await Promise.all([running, patient]);
  expect(started).toEqual(["hasty", "patient"]);
});

/** One piece of work ends with `outcome` and the next one hangs. @returns the work behind both */
function afterOneOutcome(outcome: () => Promise<unknown>, waitMsMax: number) {
  const pacer = new Pacer(256);
  let release = (): void => {};
  const released = new Promise<void>((resolve) => (release = resolve));
  const work = vi.fn<() => Promise<void>>(async () => {});
  const admitted = Promise.allSettled([
    pacer.run(1_000, 600_000, outcome),
    pacer.run(1_000, 600_000, () => released),
    pacer.run(1, waitMsMax, work),
  ]);
  const finish = async (): Promise<void> => {
    release();
    await admitted;
  };
  return { work, [Symbol.asyncDispose]: finish };
}

const unavailable = (): Promise<never> => Promise.reject(new KvError("NO_QUORUM", "one slot is down"));

test("one unavailable stream does not start all that wait", async () => {
  await using last = afterOneOutcome(unavailable, 600_000);
  await sleep(1);
  expect(last.work).not.toHaveBeenCalled();
});

// Timers of one duration fire in the order in which they were set.
test.each([
  ["a result", async () => "added", 0],
  ["a conflict", () => Promise.reject(new KvError("CONDITION_FAILED", "the head has changed")), 0],
  ["an outage", unavailable, 1],
  ["an interruption", async () => undefined, 1],
])("work only starts without capacity if no work is answered: %s", async (_name, outcome, starts) => {
  await using last = afterOneOutcome(outcome, 5);
  await sleep(5);
  expect(last.work).toHaveBeenCalledTimes(starts);
  await soon(() => expect(last.work).toHaveBeenCalledOnce());
});
