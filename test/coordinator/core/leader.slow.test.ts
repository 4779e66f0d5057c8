// A new leader must send heartbeats between the parts of its start, or a standby deposes it on a
// slow machine, and begins the same work again. cluster/failover/starved.test.ts shows the pauses.
import { expect, test } from "vitest";
import type { Coordinator } from "../../../coordinator/core/coordinator.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";
import { addMembers } from "../../simulation/world/members.ts";
import { World } from "../../simulation/world/world.ts";
import { threadCpuMs } from "../../support/cpu-time.ts";

simulateSlots(); // the long iterations are those that go through all slots

const STANDBY = "127.0.0.1:7402";
/** The collector adds to some iterations, but not to the same ones in each run. */
const RUNS = 12;
/** Of the CPU time of a whole start. A share depends less on the machine than a duration does. */
const SHARE_MAX = 0.08;

/** @returns the CPU time of each iteration from now on */
function timeIterations(core: Coordinator): number[] {
  const times: number[] = [];
  const handle = core.handle.bind(core);
  core.handle = (events, now) => {
    const before = threadCpuMs();
    const effects = handle(events, now);
    times.push(threadCpuMs() - before);
    return effects;
  };
  return times;
}

/** The successor has to recover journals, compare all slots, sweep them, and continue a rebalance. */
function iterationsOfSuccessor(): number[] {
  const world = new World(1);
  for (const port of [5001, 5002, 5003, 5004]) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator();
  addMembers(world, 3);
  const changes = [
    { op: "put", key: "a", value: "1" },
    { op: "put", key: "b", value: "1" },
  ];
  expect(world.ask({ op: "atomic", changes })).toMatchObject({ status: "ok" });
  world.startCoordinator(STANDBY);
  world.runFor(500);
  const successor = world.coordinators.get(STANDBY)?.core as Coordinator;
  world.request({ op: "addnode", node: "D", address: "127.0.0.1:5004" }, () => {});
  world.runUntil(() => world.coordinator?.state?.operations.length === 1);
  world.crashCoordinator();
  const times = timeIterations(successor);
  let isCopying = false;
  world.network.intercept = ({ from, message }) => {
    isCopying ||= from === STANDBY && JSON.stringify(message).includes('"op":"incoming"');
    return undefined;
  };
  world.runUntil(() => isCopying);
  return times;
}

test("no iteration of a new leader has much of its start", () => {
  const runs = Array.from({ length: RUNS }, iterationsOfSuccessor);
  expect(new Set(runs.map(({ length }) => length)).size, "the runs are alike").toBe(1);
  const times = (runs[0] ?? []).map((_, index) => Math.min(...runs.map((run) => run[index] ?? 0)));
  const totalMs = times.reduce((sum, each) => sum + each);
  console.log(`the longest iteration takes ${Math.max(...times).toFixed(1)} of ${totalMs.toFixed(0)} ms`);
  expect(Math.max(...times)).toBeLessThan(SHARE_MAX * totalMs);
});
