// The program of leader.slow.test.ts. For several starts of a leader, it prints the CPU time of each
// iteration.
import assert from "node:assert/strict";
import type { Coordinator } from "../../../coordinator/core/coordinator.ts";
import { addMembers } from "../../simulation/world/members.ts";
import { World } from "../../simulation/world/world.ts";
import { threadCpuMs } from "../../support/cpu-time.ts";

const STANDBY = "127.0.0.1:7402";
/** The collector adds to some iterations, but not to the same ones in each run. */
const RUNS = 12;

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
  assert.equal(world.ask({ op: "atomic", changes })["status"], "ok");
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

console.log(JSON.stringify(Array.from({ length: RUNS }, iterationsOfSuccessor)));
