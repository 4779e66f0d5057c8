import { beforeAll, expect, test } from "vitest";
import type { SlowOperation } from "../../../../shared/protocol/answers/slowlog.ts";
import { SCANS_MAX, SLOW_LOG_MAX } from "../../../../shared/limits.ts";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const SLOW_NODE = "127.0.0.1:5002";
let world: World;
const slowest = (): SlowOperation[] => world.ask({ op: "slowlog" })["operations"] as SlowOperation[];

beforeAll(() => {
  world = new World(42);
  world.startCoordinator();
  for (const [node, address] of Object.entries({ A: "127.0.0.1:5001", B: SLOW_NODE, C: "127.0.0.1:5003" })) {
    world.addNode(address);
    world.ask({ op: "addnode", node, address });
  }
  world.runFor(1_000);
});

test("a slow write at level all names the replica that answered late", () => {
  world.ask({ op: "put", key: "quick", value: "v", consistency: "all" });
  expect(slowest()).toEqual([]);
  world.network.intercept = ({ from }) => (from === SLOW_NODE ? 150 : undefined);
  world.ask({ op: "put", key: "k", value: "v", consistency: "all" });
  const [first, ...none] = slowest();
  expect(none).toEqual([]);
  expect(first).toMatchObject({ op: "put", key: "k", level: "all", result: "ok", slowest: ["B"] });
  expect(first?.replicasMs).toBeGreaterThanOrEqual(149);
  expect((first?.queuedMs ?? 0) + (first?.replicasMs ?? 0)).toBe(first?.totalMs);
});

test("a write that waited for an earlier one on its key shows how long", () => {
  world.network.intercept = ({ from }) => (from === "127.0.0.1:5001" ? undefined : 150);
  let left = 2;
  for (const value of ["1", "2"]) world.request({ op: "put", key: "busy", value }, () => left--);
  world.runUntil(() => left === 0);
  const [second, first] = slowest().filter(({ key }) => key === "busy");
  expect(first?.queuedMs).toBeLessThan(10);
  expect(second?.queuedMs).toBeGreaterThan(140);
  expect(second?.slowest).toEqual(["B", "C"]);
});

test("a slow read names the replica that answered late", () => {
  world.network.intercept = ({ from }) => (from === SLOW_NODE ? 150 : undefined);
  world.ask({ op: "get", key: "k", consistency: "all" });
  expect(slowest()[0]).toMatchObject({ op: "get", key: "k", result: "ok", slowest: ["B"] });
});

test("a slow scan is in the log, and a request of the console is not", () => {
  world.network.intercept = () => 150;
  world.ask({ op: "scan", prefix: "us" });
  expect(slowest()[0]).toMatchObject({ op: "scan", key: "us", level: "quorum", result: "ok" });
  const before = slowest().length;
  world.ask({ op: "scan", uncounted: true });
  world.ask({ op: "get", key: "k", uncounted: true });
  expect(slowest()).toHaveLength(before);
});

/** Sends the requests together. Returns their entries in the log, newest first. */
function loggedFor(...requests: Record<string, unknown>[]): SlowOperation[] {
  let left = requests.length;
  for (const request of requests) world.request(request, () => left--);
  world.runUntil(() => left === 0);
  return slowest().slice(0, requests.length);
}

function delayAllButA(): void {
  world.network.intercept = undefined;
  world.runFor(3_000);
  world.network.intercept = ({ from }) => (from === SLOW_NODE || from === "127.0.0.1:5003" ? 150 : undefined);
}

const putOf = (key: string): Record<string, unknown> => ({ op: "atomic", changes: [{ op: "put", key, value: "v" }] });

test("a transaction shows how long it waited for a lock, and which replicas held up its commit", () => {
  world.ask(putOf("first"));
  delayAllButA();
  const [second, first] = loggedFor(putOf("locked"), putOf("locked"));
  expect(first).toMatchObject({ op: "atomic", key: "locked", result: "ok", slowest: ["B", "C"] });
  expect(first?.queuedMs).toBeLessThan(10);
  expect(second?.queuedMs).toBeGreaterThan(140);
  expect(second?.replicasMs).toBeGreaterThan(140);
});

test("a transaction that fails names the replicas that it waited for", () => {
  delayAllButA();
  const [conflict] = loggedFor({ ...putOf("checked"), checks: [{ key: "checked", version: "1.1" }] });
  expect(conflict).toMatchObject({ key: "checked", result: "CONDITION_FAILED", slowest: ["B", "C"] });
  const [late] = loggedFor({ ...putOf("late"), timeoutMs: 120 });
  expect(late).toMatchObject({ key: "late", result: "TIMEOUT" });
  expect(late?.slowest?.toSorted()).toEqual(["B", "C"]);
  expect(late?.queuedMs).toBeLessThan(10);
});

test.each([{ prefix: "us" }, { prefix: "us~" }, { prefix: "us~", count: true }])(
  "a scan of %j names the node that it waited for, and shows its time behind other scans",
  (scan) => {
    delayAllButA();
    const scans = loggedFor(...Array.from({ length: SCANS_MAX + 1 }, () => ({ op: "scan", ...scan })));
    expect(scans[0]?.queuedMs).toBeGreaterThan(140);
    expect(scans.at(-1)?.queuedMs).toBeLessThan(10);
    for (const { slowest: nodes } of scans) expect(nodes?.join()).toMatch(/^[BC]$/);
  },
);

test("a write names a replica that never answered", () => {
  world.network.intercept = undefined;
  const { process } = world.nodes.get(SLOW_NODE) ?? {};
  process?.pause();
  world.ask({ op: "put", key: "stopped", value: "v", consistency: "all" });
  expect(slowest()[0]).toMatchObject({ key: "stopped", result: "PARTIAL", slowest: ["B"] });
  process?.resume();
  world.runFor(3_000);
});

test("the log keeps the latest operations, newest first", () => {
  world.network.intercept = ({ from }) => (from === SLOW_NODE ? 150 : undefined);
  for (let count = 0; count <= SLOW_LOG_MAX; count++)
    world.ask({ op: "put", key: `k${count}`, value: "v", consistency: "all" });
  const keys = slowest().map(({ key }) => key);
  expect(keys).toHaveLength(SLOW_LOG_MAX);
  expect([keys[0], keys.at(-1)]).toEqual([`k${SLOW_LOG_MAX}`, "k1"]);
});
