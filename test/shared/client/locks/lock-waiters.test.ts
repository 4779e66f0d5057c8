// Waiters for a lock get their turn, in a real cluster in this process.
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { PATIENT } from "../../../support/patient.ts";

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await startCluster();
});
afterAll(() => cluster.close());

const WAIT = { waitMs: 60_000, ttlMs: 60_000 };

test("100 callers that come back at once each get the lock before any gets it a third time", async () => {
  const clients = await Promise.all([1, 2, 3, 4].map(() => cluster.connect(PATIENT)));
  const holders: number[] = [];
  let holding = 0;
  const work = async (caller: number): Promise<void> => {
    for (let round = 0; round < 3 && new Set(holders).size < 100; round++) {
      const lock = await clients[caller % clients.length]?.prefix("jobs:").lock("report", WAIT);
      expect(++holding).toBe(1);
      holders.push(caller);
      await Promise.resolve();
      holding--;
      await lock?.release();
    }
  };
  await Promise.all(Array.from({ length: 100 }, (_, caller) => work(caller)));
  const lastFirst = Math.max(...holders.map((caller) => holders.indexOf(caller)));
  expect(lastFirst).toBeLessThan(200);
});

test("a waiter that gives up or is aborted leaves the queue", async () => {
  const kv = await cluster.connect(PATIENT);
  const lock = await kv.lock("job", WAIT);
  const stop = new AbortController();
  const aborted = expect(kv.lock("job", { ...WAIT, signal: stop.signal })).rejects.toMatchObject({
    details: { aborted: true },
  });
  await expect(kv.lock("job", { waitMs: 20 })).rejects.toMatchObject({ code: "LOCKED" });
  stop.abort();
  await aborted;
  await lock.release();
  await (await kv.lock("job")).release();
});

test("waiters that give up behind the first few take no place with them", async () => {
  const kv = await cluster.connect(PATIENT);
  const lock = await kv.lock("job", WAIT);
  const stop = new AbortController();
  const pass = async (options: object): Promise<void> => await (await kv.lock("job", options)).release();
  const crowd = (options: object) => Array.from({ length: 6 }, () => pass(options));
  const early = crowd(WAIT);
  const leaving = Promise.allSettled([...crowd({ ...WAIT, signal: stop.signal }), ...crowd({ waitMs: 1 })]);
  const late = crowd(WAIT);
  stop.abort();
  expect(new Set((await leaving).map(({ status }) => status))).toEqual(new Set(["rejected"]));
  await lock.release();
  await Promise.all([...early, ...late]);
});
