// The watches of the real client library, on the virtual clock: its connections and failovers.
import { expect, test } from "vitest";
import type { KvClient, LiveMap } from "../../shared/client/client.ts";
import { withClient } from "./scripts/client-library.ts";
import { FIRST, KEY, ScriptedCluster, SECOND } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";

function start(): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.startStandby();
  return cluster;
}

function connections({ world }: ScriptedCluster, address: string): number {
  return world.network.connectionsOf("client").filter(({ server }) => server.process.name === address).length;
}

function rooms(kv: KvClient, count: number): Promise<LiveMap[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => kv.prefix(`room ${index}~`).live()));
}

async function expectCurrent(kv: KvClient, copies: readonly LiveMap[], value: string): Promise<void> {
  const check = async (copy: LiveMap, index: number): Promise<void> => {
    await copy.waitFor(await kv.put(`room ${index}~topic`, value));
    expect(copy.get("topic")?.text()).toBe(value);
  };
  await Promise.all(copies.map(check));
}

test("all watches share one connection, which outlives the last one for a while, but not the client", async () => {
  const cluster = start();
  await withClient(cluster, async (kv) => {
    const copies = await rooms(kv, 20);
    await expectCurrent(kv, copies, "first");
    expect(connections(cluster, FIRST)).toBe(2);
    for (let count = 0; count < 12; count++) {
      await sleep(250);
      expect(copies[0]?.ageMs).toBeLessThan(1_200);
    }
    for (const copy of copies) copy.close();
    await sleep(1_000);
    expect(connections(cluster, FIRST)).toBe(2);
    await sleep(10_000);
    expect(connections(cluster, FIRST)).toBe(1);
    await expectCurrent(kv, await rooms(kv, 1), "second");
  });
  expect(connections(cluster, FIRST)).toBe(0);
});

test.each<[string, (cluster: ScriptedCluster) => void]>([
  ["nothing", () => {}],
  ["a reconnect", ({ world }) => world.network.connectionsOf("client").forEach((connection) => connection.break())],
  ["a failover", ({ world }) => world.crashCoordinator(FIRST)],
])("a loop that does not read is sent about 16 MiB, delays no other, and gets all after %s", async (_, disturb) => {
  const cluster = start();
  let sent = 0;
  cluster.drop(({ to, message }) => {
    if (to === "client" && "watches" in message) sent += (message["changes"] as unknown[] | undefined)?.length ?? 0;
    return false;
  });
  await withClient(cluster, async (kv) => {
    const slow = kv.watch({ prefix: "slow:" });
    const other = await kv.live({ prefix: "slow:last" });
    const missing = new Set(Array.from({ length: 45 }, (_, index) => `slow:${index}`));
    for (const key of missing) await kv.put(key, "x".repeat(512 * 1024));
    await other.waitFor(await kv.put("slow:last", "1"), { timeoutMs: 50 });
    expect(sent).toBeLessThan(40);
    await sleep(2_500); // the connection's cursors pass the changes that it lacks (W9)
    disturb(cluster);
    for await (const { key } of slow) if (missing.delete(key) && missing.size === 0) break;
    expect([missing.size, other.size]).toEqual([0, 1]);
  });
});

test("waitFor does not wait for the next beat, also for a commit of other keys", async () => {
  const cluster = start();
  await withClient(cluster, async (kv) => {
    const copy = await kv.live({ prefix: "flag:" });
    for (let count = 0; count < 5; count++) {
      await copy.waitFor(await kv.put(KEY, "1"), { timeoutMs: 50 });
      await copy.waitFor(await kv.atomic().put(KEY, "2").commit(), { timeoutMs: 50 });
    }
    expect(copy.size).toBe(0);
  });
});

test("waitFor holds across a failover, for a write whose change the old leader never delivered", async () => {
  const cluster = start();
  await withClient(cluster, async (kv) => {
    const copy = await kv.live({ prefix: KEY });
    const end = cluster.drop(({ from, message }) => from === FIRST && message["done"] === false);
    const waiting = copy.waitFor(await kv.put(KEY, "new"));
    cluster.world.crashCoordinator(FIRST);
    end();
    await waiting;
    expect(copy.get(KEY)?.text()).toBe("new");
  });
});

test("a client that only watches finds the next leader if the first one is cut off in silence", async () => {
  const cluster = start();
  const { world } = cluster;
  await withClient(cluster, async (kv) => {
    const copy = await kv.live({ prefix: KEY });
    cluster.drop(({ from, to }) => from === FIRST || to === FIRST);
    await sleep(8_000);
    world.request({ op: "put", key: KEY, value: "new" }, () => undefined, SECOND);
    await sleep(100);
    expect(copy.get(KEY)?.text()).toBe("new");
  });
});

test("watches survive a failover, and share one connection again", async () => {
  const cluster = start();
  await withClient(cluster, async (kv) => {
    const copies = await rooms(kv, 5);
    await expectCurrent(kv, copies, "before");
    const before = connections(cluster, FIRST);
    cluster.world.crashCoordinator(FIRST);
    await expectCurrent(kv, copies, "after");
    expect([before, connections(cluster, SECOND)]).toEqual([2, 2]);
  });
});
