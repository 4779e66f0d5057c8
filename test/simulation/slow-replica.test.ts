// A list asks the fastest quorum. Whole clusters run on a virtual clock.
import { expect, test } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import { SEED } from "../support/seed.ts";
import { withClient } from "./scripts/client-library.ts";
import { A, B, C, ScriptedCluster } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";

const prefix = "orders~";

async function drain(keys: AsyncIterable<unknown>): Promise<void> {
  for await (const key of keys) expect(key).toBeDefined();
}

const CALLS: Record<string, (kv: KvClient) => Promise<unknown>> = {
  "sorted scan": (kv) => kv.scanPage({ prefix }),
  "unsorted scan": (kv) => drain(kv.scan()),
  count: (kv) => kv.count({ prefix }),
  transaction: (kv) =>
    kv.transaction(async (tx) => {
      await drain(tx.scan({ prefix }));
      tx.put("total", "1");
    }),
};

/** How long each call takes, some time after `slowDown`. */
async function durations(slowDown: (cluster: ScriptedCluster) => void, afterMs: number): Promise<[string, number][]> {
  const cluster = new ScriptedCluster(SEED, new Set(), {});
  const { timers } = cluster.world;
  const found: [string, number][] = [];
  await withClient(cluster, async (kv) => {
    await kv.put(`${prefix}1`, "v");
    await kv.transaction((tx) => tx.put("total", "0"));
    await sleep(2_000);
    slowDown(cluster);
    await sleep(afterMs);
    for (const [name, call] of Object.entries(CALLS)) {
      const startedAt = timers.now;
      await call(kv);
      found.push([name, timers.now - startedAt]);
    }
  });
  return found;
}

test.each([A, B, C])("no list waits for %s, which is 200 ms away", async (slow) => {
  const found = await durations((cluster) => cluster.delay(200, ({ from, to }) => from === slow || to === slow), 1_500);
  expect(found.filter(([, ms]) => ms > 100)).toEqual([]);
});

test.each([A, B, C])("no list waits for %s, which has just frozen", async (frozen) => {
  const found = await durations((cluster) => cluster.node(frozen).process.pause(), 500);
  expect(found.filter(([, ms]) => ms > 100)).toEqual([]);
});

test.each([A, B, C])("no scan waits for %s if all nodes are far away, and it is the farthest", async (slow) => {
  const found = await durations((cluster) => {
    cluster.delay(200, ({ from, to }) => from === slow || to === slow);
    cluster.delay(40, ({ from, to }) => [A, B, C].some((node) => from === node || to === node));
  }, 2_000);
  expect(new Map(found).get("sorted scan")).toBeLessThan(100);
});
