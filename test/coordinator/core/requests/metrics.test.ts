import { expect, test } from "vitest";
import { Metrics } from "../../../../coordinator/core/requests/metrics.ts";
import type { OperationWindow } from "../../../../shared/protocol/client-messages.ts";
import { World, type Message } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const at = (startedAt: number, now: number): { startedAt: number; now: number } => ({ startedAt, now });

test("operations are counted by kind, level and outcome, in a fixed order", () => {
  const metrics = new Metrics();
  metrics.record("scan", "-", "ok", at(0, 5));
  metrics.record("put", "quorum", "unknown", at(0, 2_000));
  for (let count = 0; count < 98; count++) metrics.record("put", "quorum", "ok", at(10, 11));
  metrics.record("put", "quorum", "failed", at(10, 12));
  metrics.record("get", "one", "ok", at(10, 10.5));
  const rows = metrics.rows(2_000);
  expect(rows.map(({ operation, level }) => `${operation} ${level}`)).toEqual(["get one", "put quorum", "scan -"]);
  const puts = rows[1]?.lastMinute;
  expect(puts).toMatchObject({ ok: 98, failed: 1, unknown: 1, maxMs: 2_000 });
  expect(puts?.p50Ms).toBeCloseTo(1, 1);
  expect(puts?.p99Ms).toBeLessThan(2.2);
});

test("latencies are shown for the last minute and for the last 15 minutes", () => {
  const metrics = new Metrics();
  const now = 30 * 60_000;
  for (const [minutesAgo, ms] of [
    [20, 5_000],
    [10, 700],
    [0, 3],
  ] as const) {
    const answeredAt = now - minutesAgo * 60_000;
    metrics.record("get", "quorum", "ok", at(answeredAt - ms, answeredAt));
  }
  expect(metrics.rows(now)).toMatchObject([{ lastMinute: { ok: 1, maxMs: 3 }, last15Minutes: { ok: 2, maxMs: 700 } }]);
  expect(metrics.rows(now + 60_000)).toMatchObject([{ lastMinute: { ok: 0, maxMs: 0 }, last15Minutes: { ok: 2 } }]);
  expect(metrics.rows(now + 15 * 60_000)).toMatchObject([{ ok: 3, maxMs: 5_000, last15Minutes: { ok: 0 } }]);
  expect(metrics.series()).toMatchObject([{ count: 3, sumSeconds: 5.703 }]);
});

test("the rate is the average of the last minute, or since the first operation if that was later", () => {
  const metrics = new Metrics();
  for (let now = 5_000; now < 25_000; now += 10) metrics.record("get", "quorum", "ok", at(now, now));
  expect(metrics.rows(25_000)[0]?.lastMinute.perSecond).toBe(100);
  expect(metrics.rows(45_000)[0]?.lastMinute.perSecond).toBe(50);
  expect(metrics.rows(300_000)[0]?.lastMinute.perSecond).toBe(0);
});

test("series are cumulative histograms with fixed buckets, one for each outcome that occurred", () => {
  const metrics = new Metrics();
  metrics.record("put", "all", "ok", at(0, 3));
  metrics.record("put", "all", "ok", at(0, 300_000));
  metrics.record("put", "all", "failed", at(0, 1));
  const series = metrics.series();
  expect(series.map(({ outcome, count, sumSeconds }) => [outcome, count, sumSeconds])).toEqual([
    ["ok", 2, 300.003],
    ["failed", 1, 0.001],
  ]);
  const buckets = series[0]?.buckets ?? [];
  expect(buckets.filter(({ upToSeconds }) => upToSeconds < 0.003).every(({ count }) => count === 0)).toBe(true);
  expect(buckets.filter(({ upToSeconds }) => upToSeconds > 0.005).every(({ count }) => count === 1)).toBe(true);
});

test("the metrics command counts the answers that clients got", () => {
  const world = new World(41);
  world.addNode("127.0.0.1:5001");
  world.startCoordinator();
  expect(world.ask({ op: "metrics" })).toMatchObject({ code: "NO_CLUSTER" });
  world.ask({ op: "addnode", node: "A", address: "127.0.0.1:5001" });
  const empty = world.ask({ op: "metrics" });
  expect(empty).toMatchObject({
    status: "ok",
    operations: [],
    epoch: 1,
    inFlight: 0,
    queued: 0,
    shed: 0,
    readRepairs: 0,
  });
  world.ask({ op: "put", key: "k", value: "v" });
  world.ask({ op: "put", key: "k", value: "v", ifAbsent: true });
  world.ask({ op: "get", key: "k", consistency: "all" });
  world.ask({ op: "get", key: "nothing" });
  world.ask({ op: "delete", key: "nothing", found: true });
  world.ask({ op: "scan" });
  const shown = world.ask({ op: "metrics" })["operations"] as readonly Message[];
  const windows = shown.map(({ lastMinute }) => lastMinute as OperationWindow);
  expect(shown.map(({ operation, level }, row) => [operation, level, windows[row]?.ok, windows[row]?.failed])).toEqual([
    ["get", "quorum", 1, 0],
    ["get", "all", 1, 0],
    ["put", "quorum", 1, 1],
    ["delete", "quorum", 1, 0],
    ["scan", "-", 1, 0],
  ]);
  expect(windows.every(({ p50Ms, maxMs }) => p50Ms > 0 && p50Ms <= maxMs)).toBe(true);
});
