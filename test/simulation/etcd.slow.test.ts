// Clusters in which an etcd elects the leader. It is down for seconds at a time, and loses calls
// and answers, besides all other faults.
import { expect, test } from "vitest";
import { HELLO } from "../../shared/protocol/version.ts";
import { seedRanges } from "./clean-seeds.ts";
import { runSeed } from "./run.ts";
import { withClient } from "./scripts/client-library.ts";
import { addMembers } from "./world/members.ts";
import { World } from "./world/world.ts";
import { LONG } from "../support/long.ts";
import { simulateSlots } from "./mutants/switches.ts";

const SEEDS = LONG ? 20 : 10;
const SECOND = "127.0.0.1:7402";

test.each(seedRanges(SEEDS))("seeds %i–%i violate nothing with an etcd", async (from, to) => {
  for (let seed = from; seed <= to; seed++) {
    const { violation } = await runSeed(seed, { etcd: true });
    if (violation === undefined) continue;
    expect.fail(`${violation}\nreplay: npm run simulate -- --seed ${seed} --etcd --trace`);
  }
});

function threeNodes(seed: number): World {
  simulateSlots(64);
  const world = new World(seed, { etcd: true });
  for (const port of [5001, 5002, 5003]) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator();
  addMembers(world, 3);
  return world;
}

function etcdGone(world: World, gone: boolean): void {
  if (world.etcd) world.etcd.gone = gone;
}

test("C10: while etcd is down, reads and writes continue, and topology changes and elections wait", () => {
  const world = threeNodes(1);
  const { epoch } = world.ask({ op: "status" });
  world.startCoordinator(SECOND);
  world.runFor(3_000);
  etcdGone(world, true);
  let moved = false;
  world.request({ op: "setreplica", rf: 2 }, () => (moved = true));
  for (let index = 0; index < 40; index++) {
    world.runFor(250);
    expect(world.ask({ op: "put", key: `k${index}`, value: "v" }, 500)).toMatchObject({ status: "ok" });
  }
  expect(moved).toBe(false);
  expect(world.ask({ op: "status" })).toMatchObject({ epoch, rf: 3, voters: [], stateAt: { answers: false } });
  etcdGone(world, false);
  world.runUntil(() => moved);
  expect(world.ask({ op: "status" })).toMatchObject({ epoch, rf: 2, stateAt: { answers: true } });

  etcdGone(world, true);
  world.crashCoordinator();
  world.runFor(10_000);
  expect(world.leader).toBeUndefined();
  etcdGone(world, false);
  world.runUntil(() => world.leader !== undefined);
  expect(world.ask({ op: "get", key: "k0" }, 5_000, SECOND)).toMatchObject({ status: "ok", value: "v" });
});

test("C10: a leader pauses only when it has neither its lease nor a majority of the nodes", () => {
  const world = threeNodes(2);
  world.crashNode("127.0.0.1:5001");
  world.crashNode("127.0.0.1:5002");
  world.runFor(3_000);
  expect(world.ask({ op: "get", key: "k" })).toMatchObject({ code: "NO_QUORUM" });
  etcdGone(world, true);
  world.runFor(5_000);
  expect(world.ask({ op: "get", key: "k" })).toMatchObject({ code: "NO_LEADER" });
  etcdGone(world, false);
  world.runFor(3_000);
  expect(world.ask({ op: "get", key: "k" })).toMatchObject({ code: "NO_QUORUM" });
});

test("C1: an etcd that has lost its data gets the state back from the leader or from the nodes", () => {
  const world = threeNodes(3);
  world.etcd?.wipe();
  expect(world.ask({ op: "setreplica", rf: 2 })).toMatchObject({ phase: "done" });
  const before = world.ask({ op: "status" });
  world.crashCoordinator();
  world.startCoordinator();
  world.runUntil(() => world.coordinator?.role === "leader");
  expect(world.ask({ op: "status" })).toMatchObject({
    cluster: before["cluster"],
    rf: 2,
    epoch: Number(before["epoch"]) + 1,
  });
});

test("C1: a campaign that began before the cluster was created claims no epoch beside its leader", () => {
  simulateSlots(64);
  const world = new World(1, { etcd: true });
  const etcd = world.etcd as NonNullable<World["etcd"]>;
  const call = etcd.call.bind(etcd);
  // Only the first call is slow: the read with which the coordinator begins its campaign.
  etcd.call = (...args) => {
    etcd.call = call;
    world.timers.after(500, () => call(...args));
  };
  world.addNode("127.0.0.1:5001");
  world.startCoordinator();
  addMembers(world, 1);
  world.runFor(1_000);
  world.startCoordinator(SECOND);
  world.runFor(1_000);
  // Clients take a leader for deposed if its standby names a higher epoch.
  const hello = HELLO;
  expect(world.ask(hello)).toMatchObject({ role: "leader", epoch: 1 });
  expect(world.ask(hello, 1_000, SECOND)).toMatchObject({ role: "standby", epoch: 1 });
});

test("a client that knows one coordinator finds a successor that started after it connected", async () => {
  const world = threeNodes(4);
  const value = await withClient({ world }, async (kv) => {
    world.startCoordinator(SECOND);
    world.crashCoordinator();
    await kv.put("k", "v");
    return (await kv.get("k"))?.text();
  });
  expect(value).toBe("v");
});
