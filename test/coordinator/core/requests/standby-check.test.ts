// What `status` says about another coordinator, and what it costs.
import { expect, test } from "vitest";
import { run } from "../../../../coordinator/core/coroutine.ts";
import { ReachCheck } from "../../../../coordinator/core/requests/reach.ts";
import { StandbyCheck } from "../../../../coordinator/core/requests/standby-check.ts";
import type { ClusterId } from "../../../../shared/model/record.ts";
import type { Unreachable } from "../../../../shared/model/unreachable.ts";
import { Timers } from "../../../../shared/timers.ts";
import { A, FIRST, ScriptedCluster, SECOND } from "../../../simulation/scripts/script.ts";

const HOUR_MS = 3_600_000;

function withStandby(): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.startStandby();
  cluster.world.runFor(2_000);
  return cluster;
}

/** Without the advice. */
function problemIn(cluster: ScriptedCluster): string | undefined {
  return (cluster.must({ op: "status" })["standbyProblem"] as string | undefined)?.replace(/\): .*/, ")");
}

/** @returns a function that counts the connections of the leader to `SECOND` since now */
function countProbes({ world: { network } }: ScriptedCluster): () => number {
  let count = 0;
  const connect = network.connect.bind(network);
  network.connect = (from, address, side) => {
    if (from.name === FIRST && address === SECOND) count++;
    connect(from, address, side);
  };
  return () => count;
}

test("the first status warns about a standby that only its open connection keeps, until the cause ends", () => {
  const cluster = withStandby();
  const correct = cluster.world.network.misroute(SECOND, A);
  expect(problemIn(cluster)).toBe(`cannot reach the standby at ${SECOND} (another node)`);
  expect(cluster.must({ op: "status" })["standbys"]).toEqual([SECOND]);
  correct();
  cluster.world.runFor(2_000);
  expect(problemIn(cluster)).toBeUndefined();
});

test("status passes on why a standby does not reach the leader", () => {
  const cluster = withStandby();
  const { world } = cluster;
  problemIn(cluster); // opens the test's own connection
  world.crashCoordinator(SECOND);
  const correct = world.network.misroute(FIRST, A);
  world.startCoordinator(SECOND);
  world.runFor(5_000);
  expect(problemIn(cluster)).toBe(`the coordinator at ${SECOND} cannot reach the leader at ${FIRST} (another node)`);
  correct();
  world.runFor(5_000);
  expect(problemIn(cluster)).toBeUndefined();
});

test("a new leader checks its predecessor, too", () => {
  const cluster = withStandby();
  const { world } = cluster;
  world.crashCoordinator(FIRST);
  world.runUntil(() => world.leader !== undefined);
  problemIn(cluster); // opens the test's own connection
  world.network.misroute(SECOND, A);
  world.startCoordinator(FIRST);
  world.runFor(5_000);
  expect(problemIn(cluster)).toBe(`the coordinator at ${FIRST} cannot reach the leader at ${SECOND} (another node)`);
});

test.each<[string, (cluster: ScriptedCluster) => unknown]>([
  ["its port is closed", () => {}],
  ["its machine is off", ({ world }) => world.network.block(FIRST, SECOND)],
  ["a node has got its address", ({ world }) => world.network.misroute(SECOND, A)],
])("a stopped standby is not accused if %s", (_how, change) => {
  const cluster = withStandby();
  cluster.world.crashCoordinator(SECOND);
  cluster.world.runFor(100);
  change(cluster);
  for (let look = 0; look < 20; look++) {
    expect(problemIn(cluster)).toBeUndefined();
    cluster.world.runFor(700);
  }
});

test("a warning about a standby ends when it stops", () => {
  const cluster = withStandby();
  cluster.world.network.misroute(SECOND, A);
  expect(problemIn(cluster)).toBeDefined();
  cluster.world.crashCoordinator(SECOND);
  cluster.world.runFor(100);
  expect(problemIn(cluster)).toBeUndefined();
});

test("a silent coordinator delays the first status by half a second, and later ones not at all", () => {
  const cluster = withStandby();
  const { world } = cluster;
  world.crashCoordinator(SECOND);
  world.network.block(FIRST, SECOND);
  const delays = Array.from({ length: 4 }, () => {
    world.runFor(5_000);
    const askedAt = world.timers.now;
    problemIn(cluster);
    return Math.floor((world.timers.now - askedAt) / 100) * 100;
  });
  expect(delays).toEqual([500, 0, 0, 0]);
});

test("the leader probes only for status, and at most every two seconds", () => {
  const cluster = withStandby();
  const probes = countProbes(cluster);
  cluster.world.runFor(60_000);
  expect(probes()).toBe(0);
  const until = cluster.world.timers.now + 9_000;
  while (cluster.world.timers.now < until) {
    problemIn(cluster);
    cluster.world.runFor(100);
  }
  expect(probes()).toBe(5);
});

const ABSENT = { addresses: [], isUnverified: () => false };

/** The simulator has neither tokens nor TLS, and an hour is expensive there. */
function absentWith(why: Unreachable) {
  const timers = new Timers(0);
  const probedAt: number[] = [];
  const reach: ReachCheck = new ReachCheck({
    address: FIRST,
    emit: ({ address }) => {
      probedAt.push(timers.now);
      reach.probed(address, { why });
    },
    state: () => undefined,
    standbys: () => [],
    readEtcd: undefined,
  });
  const check = new StandbyCheck(timers, reach);
  check.met(SECOND);
  const problemsAt = (now: number): string[] => {
    timers.advance(now);
    run(check.probe(ABSENT, "a cluster" as ClusterId));
    return check.problems(ABSENT);
  };
  return { problemsAt, probedAt };
}

test.each(["token", "certificate"] as const)("%s: an absent coordinator is reported while that lasts", (reason) => {
  const { problemsAt } = absentWith({ reason });
  const sentence = expect.stringContaining(`cannot reach the coordinator at ${SECOND} (${reason})`);
  for (const hours of [0, 2, 4]) expect(problemsAt(hours * HOUR_MS)).toEqual([sentence]);
});

test("a coordinator whose name is gone is not reported, and after an hour not probed", () => {
  const { problemsAt, probedAt } = absentWith({ reason: "no such name" });
  for (const hours of [0, 1, 2, 3]) expect(problemsAt(hours * HOUR_MS)).toEqual([]);
  expect(probedAt).toEqual([0, HOUR_MS, 2 * HOUR_MS]);
});
