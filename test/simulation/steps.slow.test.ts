// Injects a fault at each step of a slot migration (M1–M6).
//
// Each kind of message is disturbed once, in every way that matters: it is lost, it arrives very
// late, its receiver crashes before or after it, or the leader crashes with it. Meanwhile clients
// read and write, and one replica is behind. In the end the operation has finished, every key can
// be read, and the history is linearizable.
import { describe, expect, test } from "vitest";
import { variants } from "../support/long.ts";
import { Clients } from "./workloads/clients.ts";
import { checkHistory } from "./checkers/linearizability.ts";
import { addMembers } from "./world/members.ts";
import type { Message, Passing } from "./world/network.ts";
import { isEqual } from "./checkers/replicas.ts";
import { World } from "./world/world.ts";
import { simulateSlots } from "./mutants/switches.ts";

const LEADER = "127.0.0.1:7401";
const KEYS = ["apple", "pear", "plum", "fig"];
const STEPS = [
  "incoming",
  "pull",
  "seal",
  "digest",
  "list",
  "copy",
  "write",
  "copied",
  "accept",
  "install",
  "drop",
] as const;
type Step = (typeof STEPS)[number];

const NODE_CHANGES: readonly (readonly [name: string, change: Message])[] = [
  ["addnode", { op: "addnode", node: "D", address: "127.0.0.1:5004" }],
  ["removenode", { op: "removenode", node: "B" }],
];
const REPLICA_CHANGES: typeof NODE_CHANGES = [
  ["setreplica up", { op: "setreplica", rf: 3 }],
  ["setreplica down", { op: "setreplica", rf: 1 }],
];

const DISTURBANCES: readonly (readonly [
  name: string,
  disturb: (world: World, passing: Passing) => "lost" | number | undefined,
])[] = [
  ["is lost", (_world, { connection }) => (connection.break(), "lost")],
  ["arrives very late", (_world, { connection }) => (connection.break(), 3_000)],
  ["is lost without a trace", () => "lost"],
  ["reaches a node that dies before it", (world, { to }) => (dieAndReturn(world, to, 0), undefined)],
  ["reaches a node that dies after it", (world, { to }) => (dieAndReturn(world, to, 6), undefined)],
  ["is the leader's last, and arrives", (world) => (leaderDies(world), 0.2)],
  ["is the leader's last, and is lost", (world) => (leaderDies(world), "lost")],
  ["is the leader's last, and arrives under its successor", (world) => (leaderDies(world), 2_500)],
];

function dieAndReturn(world: World, address: string, afterMs: number): void {
  world.timers.after(afterMs, () => world.crashNode(address));
  world.timers.after(afterMs + 400, () => {
    if (world.nodes.get(address)?.process.up === false) world.startNode(address);
  });
}

function leaderDies(world: World): void {
  world.timers.after(0, () => world.crashCoordinator());
  world.timers.after(150, () => world.startCoordinator());
}

/** Whether the leader sends this step. */
function isStep(step: Step, { from, message }: Passing): boolean {
  if (from !== LEADER) return false;
  if (step === "accept") return message["op"] === "accept";
  const ops = message["op"] === "batch" ? ((message["ops"] ?? []) as readonly { readonly op: string }[]) : [];
  return ops.some(({ op }) => op === step);
}

function startCluster(world: World, copies: number): void {
  for (const port of [5001, 5002, 5003, 5004]) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator();
  addMembers(world, 3);
  expect(world.ask({ op: "setreplica", rf: copies })).toMatchObject({ phase: "done" });
}

/** @returns whether there was such a message */
function disturbOnce(seed: number, change: Message, step: Step, disturb: (typeof DISTURBANCES)[number][1]): boolean {
  simulateSlots(8);
  const world = new World(seed);
  startCluster(world, change["rf"] === 3 ? 2 : 3);
  const clients = new Clients(world, {
    clients: 3,
    operations: 25,
    keys: KEYS,
    pauseMsMax: 40,
    levelAll: 0.05,
  });
  world.network.block(LEADER, "127.0.0.1:5003");
  clients.start();
  world.runFor(300);
  for (const { process } of [world.nodes.get("127.0.0.1:5003")].filter((node) => node !== undefined))
    world.network.breakAll(process);
  world.network.heal();
  let isDone = false;
  world.network.intercept = (passing) => {
    if (isDone || !isStep(step, passing)) return undefined;
    isDone = true;
    return disturb(world, passing);
  };
  world.request(change, () => undefined);
  const ended = (): boolean => clients.done && world.coordinator?.state?.operations.length === 0;
  world.runUntil(ended, 120_000);
  for (const key of KEYS) readBack(world, clients, key);
  const verdict = checkHistory(clients.history.operations());
  expect(verdict).toMatchObject({ ok: true });
  // Soon every member serves its slots again, and gets new writes.
  for (const key of KEYS) expect(world.ask({ op: "put", key, value: "last" })).toMatchObject({ status: "ok" });
  world.runUntil(() => KEYS.every((key) => isEqual(world, key)), 60_000);
  return isDone;
}

function readBack(world: World, clients: Clients, key: string): void {
  const handle = clients.history.invoke({ client: 0, op: "get", key });
  for (let tries = 0; tries < 100; tries++) {
    const { status, code, value, version } = world.ask({ op: "get", key });
    if (status === "ok") return handle.ok({ result: { value: String(value), version: String(version) } });
    if (code === "NOT_FOUND") return handle.ok({ result: { value: null } });
    world.runFor(100);
  }
  expect.fail(`${key} cannot be read`);
}

describe.each(variants(NODE_CHANGES, [...NODE_CHANGES, ...REPLICA_CHANGES]))("M1–M6: %s", (_name, change) => {
  test.each(DISTURBANCES)("ends well if one message %s", (_name, disturb) => {
    const disturbed = STEPS.filter((step, index) => disturbOnce(index + 1, change, step, disturb));
    expect(disturbed).toEqual(expect.arrayContaining(["seal", "digest", "accept", "install"]));
  });
});
