// What many live lists of one client cost, on real processes.
import { afterAll, expect, test } from "vitest";
import { connect } from "../../shared/client/client.ts";
import { LIVE_LIST_READS_MAX } from "../../shared/limits.ts";
import { idsOf, OLD, prepared } from "../shared/client/collections/users.ts";
import { collectGarbage } from "../support/collect-garbage.ts";
import { LONG } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import { closeClusters, ClusterProcess } from "../support/processes/cluster-process.ts";

const LISTS = LONG ? 10_000 : 2_000;
const LIST_BYTES_MAX = 10 * 1024;

afterAll(() => closeClusters());

async function heapBytes(): Promise<number> {
  await collectGarbage();
  return process.memoryUsage().heapUsed;
}

test(`of ${LISTS} lists, a write reads those of its groups, and a failover ends none`, async () => {
  const cluster = await ClusterProcess.start({ nodes: 1, coordinators: 2 });
  await using kv = await connect(cluster.addresses, PATIENT);
  const users = await prepared({ indexes: OLD.indexes }, kv);
  await users.insertMany(Array.from({ length: LISTS }, (_, city) => ({ id: `u${city}`, city })));
  await users.insert({ id: "mover", city: 0 });
  const scans = { count: 0, running: 0, runningMax: 0 };
  const scanPage = kv.scanPage.bind(kv);
  kv.scanPage = (options) => {
    scans.count++;
    scans.runningMax = Math.max(scans.runningMax, ++scans.running);
    return scanPage(options).finally(() => scans.running--);
  };

  const before = await heapBytes();
  const shown = new Map<number, unknown[]>();
  const loops = Array.from({ length: LISTS }, async (_, city) => {
    for await (const page of users.watch("city", { city })) shown.set(city, idsOf(page));
  });
  await expect.poll(() => shown.size).toBe(LISTS);
  const bytes = Math.round(((await heapBytes()) - before) / LISTS);
  console.log(`a live list takes ${bytes} bytes, with its page of one record`);
  expect(bytes).toBeLessThan(LIST_BYTES_MAX);

  scans.count = 0;
  await users.update("mover", { city: 1 });
  await expect.poll(() => [shown.get(0), shown.get(1)]).toEqual([["u0"], ["mover", "u1"]]);
  expect(scans.count).toBeLessThanOrEqual(3);

  // Until the sweep comes, all other lists are idle.
  await users.update("mover", {}, { ttlMs: 1_000 });
  await expect.poll(() => shown.get(1)).toEqual(["u1"]);
  expect(scans.count).toBeLessThanOrEqual(6);

  await cluster.killCoordinator(await cluster.leader(), "SIGKILL");
  await users.insert({ id: "late", city: LISTS - 1 });
  await expect.poll(() => shown.get(LISTS - 1)).toContain("late");
  expect(scans.runningMax).toBeLessThanOrEqual(LIVE_LIST_READS_MAX);
  await Promise.all([kv.close(), ...loops]);
});
