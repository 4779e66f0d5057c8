// Reads at level `quorum` from the storage nodes, with a real cluster in this process.
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../../support/test-cluster.ts";
import type { KvClient } from "../../../../../shared/client/client.ts";
import { openSession } from "../../../../../shared/client/connection/session.ts";
import { PATIENT } from "../../../../support/patient.ts";

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster({ nodes: 3, coordinators: 2 });
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

/** How many gets the leader has answered. */
async function answeredByLeader(): Promise<number> {
  const session = await openSession(cluster.addresses[0] ?? "");
  const { operations } = await session.call({ op: "metrics" });
  await session.close();
  const gets = operations.filter(({ operation }) => operation === "get");
  return gets.reduce((sum, { ok }) => sum + ok, 0);
}

test("the nodes answer, without the leader", async () => {
  const keys = Array.from({ length: 200 }, (_, index) => `key ${index}`);
  await kv.putMany(keys.map((key) => [key, `value of ${key}`] as const));
  await kv.put("brief", "1", { ttlMs: 60_000 });
  await kv.put("bytes", new Uint8Array([0, 255]));
  const readAll = async (): Promise<number> => {
    const before = await answeredByLeader();
    const found = await kv.getMany(keys);
    expect(found.map((one) => one.status === "fulfilled" && one.value?.text())).toEqual(
      keys.map((key) => `value of ${key}`),
    );
    return (await answeredByLeader()) - before;
  };
  await expect.poll(readAll).toBe(0);
  expect((await kv.get("brief"))?.ttlMs).toBeGreaterThan(0);
  expect((await kv.get("bytes"))?.bytes).toEqual(new Uint8Array([0, 255]));
  expect(await kv.get("nothing")).toBeNull();
});

test("a client reads its own writes, also if it does not wait for them", async () => {
  for (let round = 0; round < 50; round++) {
    const written = kv.put("own", String(round));
    expect((await kv.get("own"))?.text()).toBe(String(round));
    await written;
  }
});

test("reads continue with one node down, and under the next leader", async () => {
  await cluster.stopNode("B");
  expect((await kv.get("key 1"))?.text()).toBe("value of key 1");
  await cluster.stopLeader();
  expect((await kv.get("key 2"))?.text()).toBe("value of key 2");
  await kv.put("key 2", "new");
  expect((await kv.get("key 2"))?.text()).toBe("new");
});
