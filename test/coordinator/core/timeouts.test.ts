// What a long election timeout delays, and what it does not. Runs on the simulated network.
import { expect, test } from "vitest";
import { simulateSlots } from "../../simulation/mutants/switches.ts";
import { addMembers } from "../../simulation/world/members.ts";
import type { Process } from "../../simulation/world/process.ts";
import { type Message, World, type WorldOptions } from "../../simulation/world/world.ts";

const TIMEOUT_MS = 10_000;
const [FIRST, SECOND] = ["127.0.0.1:7401", "127.0.0.1:7402"];
const [A, B, C] = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"];
const PUT = { op: "put", key: "k", value: "v", timeoutMs: 60_000 };

function cluster({ nodes = 3, ...options }: WorldOptions & { readonly nodes?: number } = {}): World {
  simulateSlots(16);
  const world = new World(1, { electionTimeoutMs: () => TIMEOUT_MS, ...options });
  for (const address of [A, B, C]) world.addNode(address);
  world.startCoordinator();
  addMembers(world, nodes);
  world.startCoordinator(SECOND);
  world.runFor(4_000);
  return world;
}

function processAt(world: World, address: string): Process {
  return (world.nodes.get(address) ?? world.coordinators.get(address))?.process as Process;
}

function msUntil(world: World, condition: () => boolean): number {
  const from = world.timers.now;
  world.runUntil(condition);
  return world.timers.now - from;
}

const secondLeads = (world: World) => () => world.coordinators.get(SECOND)?.core?.role === "leader";

function msUntilDown(world: World, id: string): number {
  const from = world.timers.now;
  const isDown = (node: Message): boolean => node["id"] === id && node["state"] === "down";
  while (!(world.ask({ op: "status" })["nodes"] as Message[]).some(isDown)) world.runFor(100);
  return world.timers.now - from;
}

test.for([{}, { etcd: true }, { nodes: 2 }])("V4: a leader that hangs is replaced after the timeout, %j", (options) => {
  const world = cluster(options);
  processAt(world, FIRST).pause();
  const tookMs = msUntil(world, secondLeads(world));
  expect(tookMs).toBeGreaterThan(TIMEOUT_MS - 200);
  // Two silent connections, the checks that notice them, and then the election itself.
  expect(tookMs).toBeLessThan(2 * TIMEOUT_MS + 1_000 + 50);
});

test.for([{}, { etcd: true }, { nodes: 2 }])("V4: a killed leader is replaced as with the default, %j", (options) => {
  const [patient = 0, usual = 0] = [TIMEOUT_MS, 1_000].map((timeoutMs) => {
    const world = cluster({ ...options, electionTimeoutMs: () => timeoutMs });
    world.crashCoordinator();
    return msUntil(world, secondLeads(world));
  });
  expect(patient).toBeLessThan(usual + 100);
});

test("V4: voters wait for as long as the leader says, also if its standby has the default", () => {
  const timeouts = [TIMEOUT_MS, 1_000];
  const world = cluster({ electionTimeoutMs: () => timeouts.shift() ?? 0 });
  processAt(world, FIRST).pause();
  expect(msUntil(world, secondLeads(world))).toBeGreaterThan(TIMEOUT_MS - 200);
});

test.for([[FIRST], [SECOND], [A], [A, B], [A, B, C], [FIRST, A, B]].map((stalled) => ({ stalled })))(
  "a stall of $stalled below the timeout fails no write, and changes nothing",
  ({ stalled }) => {
    const world = cluster();
    const before = world.coordinator?.state;
    const answers: unknown[] = [];
    for (const address of stalled) processAt(world, address).pause();
    for (let second = 0; second < 9; second++) {
      world.request({ ...PUT, key: `${second}`, consistency: "all" }, ({ status, code }) =>
        answers.push(code ?? status),
      );
      world.runFor(1_000);
    }
    for (const address of stalled) processAt(world, address).resume();
    world.runFor(1_000);
    expect(answers).toEqual(Array.from({ length: 9 }, () => "ok"));
    expect(world.ask({ op: "status" })).toMatchObject({ epoch: 1, standbys: [SECOND] });
    expect(world.coordinator?.state?.members).toEqual(before?.members);
  },
);

test("C10: a leader whose nodes hang refuses operations only after the timeout", () => {
  const world = cluster();
  for (const address of [A, B, C]) processAt(world, address).pause();
  world.runFor(TIMEOUT_MS + 1_100);
  const askedAt = world.timers.now;
  expect(world.ask(PUT)).toMatchObject({ outcome: "failed", retryable: true });
  expect(world.timers.now - askedAt).toBeLessThan(100);
});

test("a node that hangs is down after the timeout, and a killed one within three seconds", () => {
  const [hanging, killed] = [cluster(), cluster()];
  processAt(hanging, C).pause();
  const tookMs = msUntilDown(hanging, "C");
  expect(tookMs).toBeGreaterThan(TIMEOUT_MS);
  expect(tookMs).toBeLessThan(TIMEOUT_MS + 3_000);
  killed.crashNode(C);
  expect(msUntilDown(killed, "C")).toBeLessThan(3_000);
});

test("a new leader waits for nodes that are slow to answer its first hello", () => {
  const world = cluster();
  world.network.intercept = ({ from, message }) => (from === SECOND && message["op"] === "hello" ? 5_000 : undefined);
  world.crashCoordinator();
  world.runUntil(secondLeads(world));
  expect(world.ask(PUT, 60_000, SECOND)).toMatchObject({ status: "ok" });
});

test("V7: stepdown waits for a standby that stalls below the timeout", () => {
  const world = cluster();
  const standby = processAt(world, SECOND);
  standby.pause();
  world.runFor(3_000);
  world.timers.after(5_000, () => standby.resume());
  expect(world.ask({ op: "stepdown" })).toMatchObject({ status: "ok", leader: SECOND });
});

test("V7: stepdown waits for a write that takes less than the timeout", () => {
  const world = cluster();
  const isWrite = (message: Message): boolean => JSON.stringify(message).includes(`"${PUT.key}"`);
  world.network.intercept = ({ from, message }) => (from === FIRST && isWrite(message) ? 5_000 : undefined);
  const answers: unknown[] = [];
  world.request(PUT, ({ status, code }) => answers.push(code ?? status));
  world.runFor(100);
  expect(world.ask({ op: "stepdown" })).toMatchObject({ status: "ok", leader: SECOND });
  expect(answers).toEqual(["ok"]);
});
