// Reservations: who waits for whom, and for how long.
import { beforeEach, expect, test, vi } from "vitest";
import { Priority } from "../../../shared/adapters/better-auth/priority.ts";
import { KvError } from "../../../shared/errors.ts";
import { AUTH_RESERVATION_MS, AUTH_WAIT_MS_MAX } from "../../../shared/limits.ts";
import { timeSource } from "../../../shared/process/time-source.ts";
import { afterGets, kv, otherClient, useStore } from "../../shared/client/collections/users.ts";
import { pauseTimeInStalls } from "../../support/fake-time.ts";

/** Reads of a reservation that show a wait. */
const POLLS = 3;
let skippedMs = 0;

useStore();
beforeEach(() => {
  pauseTimeInStalls(); // it also restores the clocks
  const { monotonicMs, wallClockMs } = timeSource;
  Object.assign(timeSource, {
    monotonicMs: () => monotonicMs() + skippedMs,
    wallClockMs: () => wallClockMs() + skippedMs,
  });
});

async function reserve(key: string, priority = new Priority(kv)): Promise<Priority> {
  priority.want(key);
  await priority.reserve();
  return priority;
}

/** How often a writer reads the reservation before it continues. */
async function pollsFor(key: string, afterPoll: (polls: number) => unknown): Promise<number> {
  let polls = 0;
  await new Priority(afterGets(async () => await afterPoll(++polls))).giveWay(key);
  return polls;
}

test("a writer waits for a reservation, but not for one that follows it", async () => {
  const first = await reserve("a");
  const handOver = (): Promise<unknown> => first.release().then(() => reserve("a"));
  expect(await pollsFor("a", (polls) => polls === POLLS && handOver())).toBe(POLLS + 1);
});

test("the older of two transactions takes a reservation over, and the younger cannot release it", async () => {
  const [older, younger] = [await reserve("a"), await reserve("b")];
  await reserve("b", older);
  await younger.release();
  expect((await kv.get("b"))!.text()).toBe((await kv.get("a"))!.text());
  await older.release();
  expect([await kv.get("a"), await kv.get("b")]).toEqual([null, null]);
});

test("the younger of two transactions waits for the older", async () => {
  const older = await reserve("a");
  let polls = 0;
  await reserve("a", new Priority(afterGets(async () => ++polls === POLLS && (await older.release()))));
  expect(polls).toBe(POLLS + 1);
});

test("a batch keeps the reservations of its large delete", async () => {
  const batch = await reserve("a", new Priority(kv, await reserve("a")));
  await batch.release();
  expect(await kv.get("a")).not.toBeNull();
});

test("a reservation expires without progress", async () => {
  await reserve("a");
  expect(await pollsFor("a", () => (skippedMs += AUTH_RESERVATION_MS))).toBe(2);
});

test("the progress of a batch renews a reservation, until the writer's limit", async () => {
  const batch = new Priority(kv, await reserve("a"));
  const beganAtMs = timeSource.monotonicMs();
  await pollsFor("a", () => {
    skippedMs += AUTH_RESERVATION_MS / 2;
    return batch.renew();
  });
  expect(timeSource.monotonicMs() - beganAtMs).toBeGreaterThanOrEqual(AUTH_WAIT_MS_MAX);
  expect(await kv.get("a")).not.toBeNull();
});

test("a transaction continues without a reservation on a full disk, where deletes must work", async () => {
  const client = otherClient();
  vi.spyOn(client, "put").mockRejectedValue(new KvError("DISK_FULL", "the disk is full"));
  await reserve("a", new Priority(client));
  expect(await kv.get("a")).toBeNull();
});
