// How fast slots are copied beside clients. Whole clusters run on a virtual clock, with small pages
// and batches, so that a slot of 200 keys moves like one of 20,000.
import { afterEach, expect, test } from "vitest";
import { slotOf } from "../../shared/model/hash.ts";
import type { NodeStatus } from "../../shared/protocol/answers/status.ts";
import { SEED } from "../support/seed.ts";
import { simulateSlots, simulateThresholds } from "./mutants/switches.ts";
import { constantId } from "./mutants/thresholds.ts";
import { withClient } from "./scripts/client-library.ts";
import { step } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import type { Passing } from "./world/network.ts";
import { type Message, World } from "./world/world.ts";

const SLOT_KEYS = 200;
const RECORD = { version: [1, 1], origin: [1, 1], value: "v", operation: "", expiresAt: 0 } as const;
const at = (id: string): string => `10.0.0.${id.slice(1)}:5001`;

afterEach(() => simulateThresholds());

class Cluster {
  readonly world: World;
  /** Of the puts of `write`. */
  readonly errors: unknown[] = [];

  constructor(nodes: number, { slots = 24, copies = 3, awayAfterMs = 6_000 } = {}) {
    simulateSlots(slots);
    simulateThresholds({
      [constantId("shared/limits.ts", "PAGE_BYTES")]: 1_000,
      [constantId("shared/limits.ts", "MOVE_KEYS_MAX")]: SLOT_KEYS,
      [constantId("shared/limits.ts", "FIRST_MOVE_KEYS_MAX")]: 10,
      [constantId("coordinator/core/rebalance/batches.ts", "SHARED_KEYS_MAX")]: 10,
    });
    const world = (this.world = new World(SEED, { maintenance: { awayAfterMs } }));
    world.startCoordinator();
    for (let n = 1; n <= nodes; n++) this.run(this.adding(`n${n}`));
    if (copies !== 3) this.run({ op: "setreplica", rf: copies });
    world.runFor(1_000);
    // The keys go straight onto the disks.
    const { seed, slots: placements } = this.state;
    const counts = placements.map(() => 0);
    for (let n = 0, left = slots * SLOT_KEYS; left > 0; n++) {
      const slot = slotOf(`k${n}`, seed);
      if (counts[slot] === SLOT_KEYS) continue;
      counts[slot]!++;
      left--;
      for (const id of placements[slot]!.members)
        world.nodes.get(at(id))!.disk.slot(slot).write(`k${n}`, RECORD, [0, 0]);
    }
  }

  get state() {
    return this.world.leader!.core!.state!;
  }

  adding(node: string): Message {
    this.world.addNode(at(node));
    return { op: "addnode", node, address: at(node) };
  }

  /** Begins 125 puts a second. */
  write(n = 0): this {
    const put = { op: "put", key: `busy ${n % 20}`, value: "w" };
    this.world.request(put, ({ code }) => void (code && this.errors.push(code)));
    this.world.timers.after(8, () => this.write(n + 1));
    return this;
  }

  /** @returns the keys that the operation has moved in a second */
  run(change: Message): number {
    const { phase, keysMoved, elapsedMs } = this.world.ask(change, 300_000);
    expect(phase).toBe("done");
    expect(this.errors).toEqual([]);
    return (1_000 * Number(keysMoved)) / Number(elapsedMs);
  }

  /** @returns the rate at which the others restore its copies */
  lose(node: string): number {
    this.world.crashNode(at(node));
    this.world.runFor(4_000);
    return this.run({ op: "removenode", node });
  }

  /** How long each node sends, and receives, from now on. */
  timePages(): Map<string, number> {
    const { network, timers } = this.world;
    const times = new Map<string, number>();
    const pulls = new Map<string, { at: number; ends: string[] }>();
    network.onSend = (passing) => {
      const name = `${passing.connection.id} ${String(passing.message["id"])}`;
      const source = sourceOf(passing);
      const pull = pulls.get(name);
      if (source) pulls.set(name, { at: timers.now, ends: [`from ${source}`, `to ${passing.to}`] });
      for (const end of pull?.ends ?? []) times.set(end, (times.get(end) ?? 0) + timers.now - pull!.at);
      if (pull) pulls.delete(name);
    };
    return times;
  }
}

function sourceOf({ message }: Passing): string | undefined {
  const [op] = (message["ops"] ?? []) as { source?: { address: string } }[];
  return op?.source?.address;
}

test("more nodes restore a lost node's copies faster, and each one still pages for a fifth of its time", () => {
  const single = new Cluster(3).write();
  const oneReceiver = single.run(single.adding("n9"));
  expect(new Cluster(7, { slots: 48 }).write().lose("n2")).toBeGreaterThan(2 * oneReceiver);
  const cluster = new Cluster(16, { slots: 192 }).write();
  cluster.world.crashNode(at("n2"));
  cluster.world.runFor(4_000);
  const [times, startedAt] = [cluster.timePages(), cluster.world.timers.now];
  expect(cluster.run({ op: "removenode", node: "n2" })).toBeGreaterThan(4 * oneReceiver);
  expect(Math.max(...times.values()) / (cluster.world.timers.now - startedAt)).toBeLessThan(0.23);
});

// The leader lists keys and rewrites values only in sealed slots, so this bounds its memory.
test.each([4, 16])("the leader of %i nodes receives no copied value, and seals one batch at a time", (nodes) => {
  const cluster = new Cluster(nodes, { slots: 48 }).write();
  const { world } = cluster;
  const pages = { toNodes: 0, toLeader: 0 };
  const sealed = new Set<number>();
  let sealedMax = 0;
  world.network.onSend = ({ to, message }) => {
    if (JSON.stringify(message).includes(`"${RECORD.value}"`)) pages[world.nodes.has(to) ? "toNodes" : "toLeader"]++;
    for (const { op, slots = [] } of (message["ops"] ?? []) as { op: string; slots?: number[] }[]) {
      if (op === "seal") for (const slot of slots) sealed.add(slot);
      if (op === "install") for (const slot of slots) sealed.delete(slot);
    }
    sealedMax = Math.max(sealedMax, sealed.size);
  };
  cluster.lose("n2");
  cluster.run(cluster.adding("n99"));
  cluster.run({ op: "setreplica", rf: 4 });
  expect(pages.toNodes).toBeGreaterThan(100);
  expect(pages.toLeader).toBe(0);
  expect(sealedMax).toBe(1); // one slot fills a batch
});

/** Adds a fourth node, whose link to n1 has this fate. */
function addBeside(fate: "lost" | number): { slotsAfter: (ms: number) => number; cluster: Cluster } {
  const cluster = new Cluster(3).write();
  const { world } = cluster;
  world.network.intercept = ({ from, to }) => (from === at("n1") && to === at("n9") ? fate : undefined);
  world.request(cluster.adding("n9"), () => undefined);
  const slotsAfter = (ms: number): number => {
    world.runFor(ms);
    return cluster.state.slots.filter(({ members }) => members.some((id) => id === "n9")).length;
  };
  return { slotsAfter, cluster };
}

test.each([
  ["slow", 500],
  ["failing", "lost"],
] as const)("a %s pair delays and discards no other slots", (_how, fate) => {
  const healthy = new Cluster(3).write();
  const whole = healthy.world.ask(healthy.adding("n9"), 300_000);
  const [elapsedMs, slotsMoved] = [Number(whole["elapsedMs"]), Number(whole["slotsMoved"])];
  const { slotsAfter, cluster } = addBeside(fate);
  const ofPair = new Set<number>();
  const discarded: number[] = [];
  cluster.world.network.onSend = (passing) => {
    const [{ slots = [] } = {}] = (passing.message["ops"] ?? []) as { slots?: number[] }[];
    if (sourceOf(passing) === at("n1")) for (const slot of slots) ofPair.add(slot);
    if (step("drop")(passing) && passing.to === at("n9")) discarded.push(...slots);
  };
  expect(slotsAfter(1.2 * elapsedMs)).toBeGreaterThanOrEqual(Math.floor((slotsMoved * 2) / 3) - 1);
  expect(discarded.filter((slot) => !ofPair.has(slot))).toEqual([]);
  // The slots of the pair that fails come from other nodes in the end.
  if (fate === "lost") cluster.world.runUntil(() => slotsAfter(100) === slotsMoved, 120_000);
  expect(cluster.errors).toEqual([]);
});

// Other batches and pulls succeed before and after the one that fails.
test.each(["incoming", "pull", "seal"])("whichever %s is lost, addnode ends only with all slots moved", (name) => {
  const add = (lost: number) => {
    const cluster = new Cluster(3, { slots: 8 });
    const { world } = cluster;
    let sent = 0;
    world.network.intercept = (passing) => (step(name)(passing) && ++sent === lost ? "lost" : undefined);
    const { phase, keysMoved } = world.ask(cluster.adding("n9"), 300_000);
    const slots = cluster.state.slots.filter(({ members }) => members.some((id) => id === "n9")).length;
    return { sent, result: { phase, slots, keysMoved } };
  };
  const healthy = add(0);
  expect(healthy.result).toEqual({ phase: "done", slots: 6, keysMoved: 6 * SLOT_KEYS });
  expect(healthy.sent).toBeGreaterThan(1);
  const stride = Math.ceil(healthy.sent / 6);
  for (let lost = 1 + (SEED % stride); lost <= healthy.sent; lost += stride)
    expect(add(lost).result, `number ${lost} of ${healthy.sent}`).toEqual(healthy.result);
});

test("a slow node delays only the slots that it holds or receives", () => {
  const othersMovedAfterMs = (delayMs: number | undefined): number => {
    const cluster = new Cluster(6, { slots: 96 }).write();
    const { world } = cluster;
    world.network.intercept = ({ from, to }) => (from === at("n1") || to === at("n1") ? delayMs : undefined);
    world.crashNode(at("n2"));
    world.runFor(4_000);
    const startedAt = world.timers.now;
    const has = (slot: number, node: string): boolean => cluster.state.slots[slot]!.members.some((id) => id === node);
    let left = [...cluster.state.slots.keys()].filter((slot) => has(slot, "n2"));
    let lastMs = 0;
    world.request({ op: "removenode", node: "n2" }, () => undefined);
    while (left.length > 0 && world.timers.now < startedAt + 300_000) {
      world.runFor(100);
      if (left.some((slot) => !has(slot, "n2") && !has(slot, "n1"))) lastMs = world.timers.now - startedAt;
      left = left.filter((slot) => has(slot, "n2"));
    }
    expect(left).toEqual([]);
    return lastMs;
  };
  expect(othersMovedAfterMs(200)).toBeLessThan(1.5 * othersMovedAfterMs(undefined));
});

test("the pace scales the rate, and 100 is as fast as an idle cluster", () => {
  const rateAt = (percent: number | "idle"): number => {
    const cluster = new Cluster(3);
    if (percent !== "idle") cluster.write().world.ask({ op: "pace", percent });
    return cluster.run(cluster.adding("n9"));
  };
  const usual = rateAt(20);
  expect(rateAt(10) / usual).toBeCloseTo(0.5, 0.7);
  expect(rateAt(50) / usual).toBeGreaterThan(2);
  expect(rateAt(100) / rateAt("idle")).toBeGreaterThan(0.9);
});

test("a new pace takes effect during a move, and ends with its leader", () => {
  const cluster = new Cluster(3).write();
  const { world } = cluster;
  world.ask({ op: "pace", percent: 1 });
  world.request(cluster.adding("n9"), () => undefined);
  world.runFor(3_000);
  expect(world.ask({ op: "ops" })).toMatchObject({ pace: 1, operations: [{ slotsMoved: 0 }, {}, {}] });
  world.ask({ op: "pace", percent: 100 });
  world.runUntil(() => cluster.state.operations.length === 0, 3_000);
  world.crashCoordinator();
  world.startCoordinator();
  world.runUntil(() => world.leader !== undefined);
  expect(world.ask({ op: "ops" })["pace"]).toBe(20);
});

test.each([0, 101, 1.5, "20", null])("a pace of %j is refused", (percent) => {
  expect(new Cluster(1, { slots: 1 }).world.ask({ op: "pace", percent })).toMatchObject({ code: "BAD_REQUEST" });
});

test("the pace also limits a node that catches up, and a move beside it gets no share of its own", () => {
  const catchUpMs = (percent: number, isMoving = false): number => {
    const cluster = new Cluster(3).write();
    const { world } = cluster;
    world.crashNode(at("n3"));
    for (let n = 0; n < 2_000; n++) world.request({ op: "put", key: `k${n}`, value: "new" }, () => undefined);
    world.runFor(2_000);
    world.ask({ op: "pace", percent });
    world.startNode(at("n3"));
    const startedAt = world.timers.now;
    if (isMoving) world.request(cluster.adding("n9"), () => undefined);
    const { disk } = world.nodes.get(at("n3"))!;
    const has = (key: string): boolean => disk.register(slotOf(key, cluster.state.seed), key)?.value !== "v";
    const keys = Array.from({ length: 2_000 }, (_, n) => `k${n}`);
    while (!keys.every(has)) world.runFor(50);
    return world.timers.now - startedAt;
  };
  const usualMs = catchUpMs(20);
  expect(catchUpMs(100)).toBeLessThan(usualMs / 2);
  expect(catchUpMs(20, true)).toBeGreaterThan(1.3 * usualMs);
});

test("a node that restarts under a new leader is in sync long before a move ends", () => {
  const cluster = new Cluster(3, { slots: 96 }).write();
  const { world } = cluster;
  world.request(cluster.adding("n9"), () => undefined);
  world.runFor(1_000);
  world.crashCoordinator();
  world.startCoordinator();
  world.runUntil(() => world.leader !== undefined);
  world.crashNode(at("n2"));
  world.runFor(500);
  const restarted = (): NodeStatus => (world.ask({ op: "status" })["nodes"] as NodeStatus[])[1]!;
  expect(restarted().missed).toBeGreaterThan(0);
  world.startNode(at("n2"));
  const startedAt = world.timers.now;
  while (restarted().behindMs !== null && cluster.state.operations.length > 0) world.runFor(100);
  const inSyncMs = world.timers.now - startedAt;
  world.runUntil(() => cluster.state.operations.length === 0, 300_000);
  expect(inSyncMs).toBeLessThan((world.timers.now - startedAt) / 2);
});

test("direct reads slow a move down only above 100 a second", async () => {
  const idle = new Cluster(3);
  const idleRate = idle.run(idle.adding("n9"));
  // A read of a slot that moves falls back to the leader, where every request counts.
  const { slots, seed } = idle.state;
  const stays = (key: string): boolean => slots[slotOf(key, seed)]!.members.every((id) => id !== "n9");
  const keys = Array.from({ length: 400 }, (_, n) => `k${n}`).filter(stays);
  const rateBeside = async (pauseMs: number): Promise<number> => {
    const cluster = new Cluster(3);
    const { world } = cluster;
    let answer: Message | undefined;
    await withClient(cluster, async (kv) => {
      world.timers.after(2_500, () => world.request(cluster.adding("n9"), (last) => (answer = last)));
      const read = async (): Promise<void> => {
        for (let n = 0; answer === undefined; n++) {
          await kv.get(keys[n % keys.length]!);
          await sleep(pauseMs);
        }
      };
      await Promise.all(Array.from({ length: 5 }, read));
    });
    return (1_000 * Number(answer!["keysMoved"])) / Number(answer!["elapsedMs"]);
  };
  expect(await rateBeside(250)).toBeGreaterThan(0.9 * idleRate);
  expect(await rateBeside(2)).toBeLessThan(0.3 * idleRate);
});

test.each([0, 1_000])("M11: a long move lets the leader drop a node first that dies after %i ms", (diesAfterMs) => {
  const cluster = new Cluster(4, { slots: 96, copies: 2, awayAfterMs: 500 }).write();
  const { world } = cluster;
  world.ask({ op: "pace", percent: 5 });
  world.request(cluster.adding("n9"), () => undefined);
  world.runFor(diesAfterMs);
  world.crashNode(at("n1"));
  world.runUntil(() => cluster.state.slots.every(({ members }) => members.every((id) => id !== "n1")), 12_000);
  expect(cluster.state.operations[0]?.change).toMatchObject({ op: "addnode" });
});
