// A join that waits for another, on a fake clock. join.test.ts has joins on a real store.
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { JoinOrder } from "../../../../shared/client/transactions/join-order.ts";
import { Sequence } from "../../../../shared/client/waits/sequence.ts";
import { JOIN_WAIT_MS } from "../../../../shared/limits.ts";
import { followFakeTime } from "../../../support/fake-time.ts";

beforeEach(() => {
  followFakeTime();
  vi.useFakeTimers();
});
afterEach(() => void vi.useRealTimers());

/** Resolves with how the joins have ended, after that time. */
async function after(elapsedMs: number, joins: Promise<unknown>[]): Promise<unknown> {
  const ended = Promise.all(joins).catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(elapsedMs);
  return await ended;
}

test("it fails if the other one waits for it, through a limiter", async () => {
  const [order, limiter] = [new JoinOrder(), new Sequence()];
  const charge = async (): Promise<void> => {
    await Promise.resolve();
    await limiter.run(async () => {});
  };
  const joins = [order.run(charge), limiter.run(() => order.run(async () => {}))];
  expect(await after(JOIN_WAIT_MS, joins)).toMatchObject({
    code: "BAD_REQUEST",
    message: expect.stringContaining("await each before you start the next"),
  });
});

test("it keeps waiting while the ones before it finish", async () => {
  const order = new JoinOrder();
  const slow = (): Promise<string> => new Promise((resolve) => setTimeout(resolve, JOIN_WAIT_MS - 1, "done"));
  const joins = [1, 2, 3].map(() => order.run(slow));
  expect(await after(3 * JOIN_WAIT_MS, joins)).toEqual(["done", "done", "done"]);
});
