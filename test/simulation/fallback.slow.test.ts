// With two copies, calls outlast the loss of a node (M11). Whole clusters run on a virtual clock.
import { expect, test } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import { MOVE_BYTES_MAX, MOVE_KEYS_MAX } from "../../shared/limits.ts";
import { SEED } from "../support/seed.ts";
import { withClient } from "./scripts/client-library.ts";
import { withDefaults } from "./scripts/failovers.ts";
import { interruptDrop, ONE_SLOT_A_BATCH, stateOfA, writeOnlyToB } from "./scripts/fallback.ts";
import { A, B, C, KEY, runScript, ScriptedCluster, step } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import { Watchers } from "./workloads/watchers.ts";
import type { Message } from "./world/world.ts";

function pair(slots = 16): ScriptedCluster {
  return new ScriptedCluster(SEED, new Set(), { members: 2, copies: 2, slots, readCache: true });
}

function fill(cluster: ScriptedCluster, keys: number, value = "v"): void {
  for (let first = 0; first < keys; first += 500) {
    const put = (_: unknown, index: number) => cluster.send({ op: "put", key: `key ${first + index}`, value });
    for (const answer of Array.from({ length: Math.min(500, keys - first) }, put)) answer();
  }
}

const CALLS: Record<string, (kv: KvClient) => Promise<unknown>> = {
  get: (kv) => kv.get(KEY),
  put: (kv) => kv.put(KEY, "new"),
  increment: (kv) => kv.increment("counter"),
  atomic: (kv) => kv.atomic().put(KEY, "new").put("other", "new").commit(),
  transaction: (kv) => kv.transaction(async (tx) => tx.put("other", (await tx.get(KEY))?.text() ?? "")),
  scan: async (kv) => {
    for await (const key of kv.scan()) expect(key).toBeDefined();
  },
  count: (kv) => kv.count({ prefix: "orders~" }),
};

// With a negative time, the node ends while the call is in flight.
test.each(Object.keys(CALLS).flatMap((name) => [-3, -1, 0, 300, 1_500, 4_000].map((ms) => [name, ms] as const)))(
  "a default %s that begins %i ms after a node has ended takes less than a second",
  async (name, afterMs) => {
    const cluster = pair();
    const { world } = cluster;
    await withDefaults(cluster, async (kv) => {
      world.timers.after(Math.max(0, -afterMs), () => world.crashNode(A));
      if (afterMs >= 0) await sleep(afterMs);
      const startedAt = world.timers.now;
      await CALLS[name]!(kv);
      expect(world.timers.now - startedAt).toBeLessThan(1_000);
      if (name === "increment") expect((await kv.get("counter"))?.text()).toBe("1");
    });
  },
);

test("no call of a busy client fails, with as much data as an early drop allows", async () => {
  const cluster = pair(4_096);
  const { world } = cluster;
  fill(cluster, MOVE_KEYS_MAX - 100);
  await withDefaults(cluster, async (kv) => {
    world.timers.after(100, () => world.crashNode(A));
    const endsAt = world.timers.now + 2_000;
    let slowestMs = 0;
    const loop = async (_: unknown, caller: number): Promise<void> => {
      for (let index = caller; world.timers.now < endsAt; index += 16) {
        const startedAt = world.timers.now;
        await kv.put(`key ${index % 10_000}`, "new");
        slowestMs = Math.max(slowestMs, world.timers.now - startedAt);
        await sleep(20);
      }
    };
    await Promise.all(Array.from({ length: 16 }, loop));
    expect(slowestMs).toBeLessThan(600);
  });
});

test("expiry, repair, a watcher, status and level one drop no node, so an idle restart keeps both copies", () => {
  const cluster = pair();
  const { world } = cluster;
  cluster.must({ op: "put", key: "session", value: "1", ttlMs: 1_000 });
  writeOnlyToB(cluster);
  world.crashNode(A);
  let moves = 0;
  world.network.onSend = (passing) => void (moves += Number(step("seal")(passing)));
  new Watchers(world, [""]).start();
  for (const op of ["status", "nodes", "stats", "repair"]) cluster.ask({ op });
  cluster.must({ op: "put", key: "other", value: "1", consistency: "one" });
  cluster.must({ op: "get", key: "other", consistency: "one" });
  world.runFor(4_000);
  world.startNode(A);
  world.runFor(10_000);
  expect([moves, stateOfA(cluster)]).toEqual([0, "up"]);
});

test("a request for the slots of other nodes drops no node", () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { copies: 2 });
  const { world } = cluster;
  const elsewhere = world.leader!.core!.state!.slots.findIndex(({ members }) => members.every((id) => id !== "A"));
  world.crashNode(A);
  world.runFor(500);
  cluster.must({ op: "put", key: cluster.keyIn(elsewhere), value: "1" });
  world.runFor(3_000);
  expect(stateOfA(cluster)).toBe("up");
});

test("a node whose connections only break is not dropped", () => {
  const cluster = pair();
  const { world } = cluster;
  world.crashNode(A);
  const put = cluster.send({ op: "put", key: KEY, value: "new" });
  world.runFor(20);
  world.startNode(A);
  expect(put()).toMatchObject({ status: "ok" });
  world.runFor(500);
  expect(world.leader!.core!.state!.slots.every(({ members }) => members.length === 2)).toBe(true);
});

const SLOW_LOSSES: Record<string, (cluster: ScriptedCluster) => void> = {
  "has many keys": (cluster) => (fill(cluster, MOVE_KEYS_MAX + 1), cluster.world.crashNode(A)),
  "has large values": (cluster) => {
    for (let index = 0; index < 33; index++)
      cluster.must({ op: "put", key: `large ${index}`, value: "v".repeat(MOVE_BYTES_MAX / 32) });
    cluster.world.crashNode(A);
  },
  "is frozen": (cluster) => cluster.node(A).process.pause(),
  "is cut off": ({ world }) => {
    for (const name of [B, ...world.coordinators.keys()]) {
      world.network.block(A, name);
      world.network.block(name, A);
    }
  },
};

test.each(Object.keys(SLOW_LOSSES))(
  "a node that %s is awaited: errors name it, and a patient call ends",
  async (how) => {
    const cluster = pair();
    const { world } = cluster;
    cluster.put("old");
    SLOW_LOSSES[how]!(cluster);
    world.runFor(1_500);
    const requests = [{ op: "get", key: KEY }, { op: "scan" }, { op: "atomic", changes: [{ op: "delete", key: "b" }] }];
    for (const answer of requests.map((request) => cluster.send(request)))
      expect(answer()).toMatchObject({ status: "error", waitsFor: "A" });
    expect(stateOfA(cluster)).toBe("up");
    expect(await withClient(cluster, async (kv) => (await kv.get(KEY))?.text())).toBe("old");
  },
);

test("an error names no node if both copies are missing", () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { copies: 2 });
  const { world } = cluster;
  for (const address of [A, B, C]) world.crashNode(address);
  world.runFor(1_100);
  expect(cluster.ask({ op: "get", key: KEY })).not.toHaveProperty("waitsFor");
});

test.each([
  ["by a request", 0],
  ["after the usual time", 11_000],
])("a node that ends again while it is refilled is dropped %s", (_how, idleMs) => {
  const cluster = new ScriptedCluster(SEED, new Set(), { members: 2, copies: 2, slots: 1_024 });
  const { world } = cluster;
  fill(cluster, 3_000);
  world.crashNode(A);
  cluster.put("new");
  world.startNode(A);
  const refilled = (): number => world.leader!.core!.state!.slots.findIndex(({ members }) => members.length === 2);
  world.runUntil(() => refilled() >= 0);
  world.crashNode(A);
  const key = Array.from({ length: 3_000 }, (_, index) => `key ${index}`).find(
    (each) => world.leader!.core!.state!.slots[cluster.slotOf(each)]!.members.length === 2,
  );
  world.runFor(idleMs);
  if (idleMs > 0) expect(refilled()).toBe(-1);
  expect(cluster.get(key)).toBe("v");
  world.startNode(A);
  world.runUntil(() => world.leader!.core!.state!.slots.every(({ members }) => members.length === 2));
});

test("a node that ends again after its drop was cancelled is dropped without a request, too", async () => {
  const run = (cluster: ScriptedCluster): unknown => {
    interruptDrop(cluster);
    cluster.world.crashNode(A);
    cluster.world.runFor(11_000);
    const { slots, operations } = cluster.world.leader!.core!.state!;
    return [slots.some(({ members }) => members.length === 2), operations];
  };
  const script = { members: 2, thresholds: ONE_SLOT_A_BATCH, run, withRule: [false, []], withoutRule: [true, []] };
  expect(await runScript(script, SEED, [])).toEqual(script.withRule);
  expect(await runScript(script, SEED, ["M11-absent"])).toEqual(script.withoutRule);
});

test("nodes shows a dropped node as up only when it has all its slots again, as a rolling restart needs", () => {
  const cluster = pair(1_024);
  const { world } = cluster;
  fill(cluster, 3_000);
  world.crashNode(A);
  cluster.put("new");
  world.startNode(A);
  const rowOfA = (): Message => (cluster.must({ op: "nodes" })["nodes"] as Message[])[0]!;
  let row = rowOfA();
  while (row["state"] !== "up") row = rowOfA();
  expect(row["slots"]).toBe(1_024);
});
