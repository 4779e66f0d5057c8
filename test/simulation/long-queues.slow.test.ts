// A leader that refuses a queued request starts the next one. If it did that in the stack frame of
// the refusal, a long queue would end its process.
import { expect, test } from "vitest";
import { SEED } from "../support/seed.ts";
import { secludeLeader } from "./scripts/failovers.ts";
import { A, KEY, ScriptedCluster, writes } from "./scripts/script.ts";
import type { Message } from "./world/network.ts";

const REQUESTS: Record<string, (index: number) => Message> = {
  gets: (index) => ({ op: "get", key: `key ${index}` }),
  "gets of one key at level all": () => ({ op: "get", key: KEY, consistency: "all" }),
  "commits of one key": () => ({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] }),
  "commits of two keys each": (index) => ({
    op: "atomic",
    changes: [index, index + 1].map((at) => ({ op: "put", key: `${KEY}${at === 0 ? "" : at}`, value: "new" })),
  }),
};

function statusesOf(cluster: ScriptedCluster, name: string, meanwhile: () => void): Set<unknown> {
  const answers = Array.from({ length: 8_000 }, (_, at) => cluster.send({ ...REQUESTS[name]!(at), timeoutMs: 20_000 }));
  meanwhile();
  return new Set(answers.map((answer) => answer()["status"]));
}

test.each(Object.keys(REQUESTS))("a leader refuses thousands of %s that have waited for its majority", (name) => {
  const cluster = new ScriptedCluster(SEED, new Set(), { members: 2, copies: 2 });
  const { world } = cluster;
  cluster.node(A).process.pause();
  world.runFor(3_500);
  secludeLeader(world);
  world.runFor(800);
  const statuses = statusesOf(cluster, name, () => world.timers.after(100, () => world.network.heal()));
  expect(statuses).toEqual(new Set(["error"]));
});

test.each(Object.keys(REQUESTS).slice(1))("a leader refuses thousands of %s that have waited for a lock", (name) => {
  const cluster = new ScriptedCluster(SEED, new Set(), { members: 2, copies: 2 });
  const { world } = cluster;
  cluster.drop(writes({ value: "slow" }));
  cluster.send({ op: "put", key: KEY, value: "slow", timeoutMs: 5_000 });
  const statuses = statusesOf(cluster, name, () => world.timers.after(100, () => cluster.node(A).process.pause()));
  expect(statuses).toEqual(new Set(["error"]));
});

test("thousands of commits are the first of a cluster, and wait for one change of its state", () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { slots: 1_024 });
  cluster.world.disks.syncMsMax = 100;
  const commit = (_: unknown, at: number) => cluster.send({ op: "atomic", changes: [{ op: "delete", key: `${at}` }] });
  expect(new Set(Array.from({ length: 4_000 }, commit).map((answer) => answer()["status"]))).toEqual(new Set(["ok"]));
});
