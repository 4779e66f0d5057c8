// GET /metrics of a coordinator: the numbers are right, and Prometheus can read them.
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { readExposition, type Exposition } from "../../support/exposition-check.ts";
import { until } from "../../support/polling.ts";
import { always, closeAll, RestCluster, serveFake, type Api } from "./rest.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { pauseTimeInStalls } from "../../support/fake-time.ts";

afterAll(closeAll);

async function scrape(api: Api): Promise<Exposition> {
  const { status, text, headers } = await api.get("/metrics");
  expect([status, headers.get("content-type")]).toEqual([200, "text/plain; version=0.0.4; charset=utf-8"]);
  const read = readExposition(text);
  expect(read.complaints).toEqual([]);
  return read;
}

test("the checker finds text that Prometheus would refuse", () => {
  const head = "# HELP a_total x\n# TYPE a_total counter\n";
  const complaints = (text: string): readonly string[] => readExposition(text).complaints;
  expect(complaints(`${head}a_total{b="c\\"}"} 1\n`)).toEqual([]);
  expect(complaints(`${head}a_total 1\na_total 2\n`)).toEqual(["duplicate: a_total 2"]);
  expect(complaints(`${head}a_total 1`)).toContain("the last line has no newline");
  expect(complaints(`${head}a_total{b=c} 1\n`)).toHaveLength(1);
  expect(complaints("a 1\n")).toEqual(["a does not follow its HELP and TYPE"]);
  expect(complaints("# TYPE a counter\na 1\n")).toEqual(["a has no HELP", "a is a counter without _total"]);
  const buckets = (first: number): string =>
    `# HELP h x\n# TYPE h histogram\nh_bucket{le="1"} ${first}\nh_bucket{le="+Inf"} 2\nh_sum 1\nh_count 2\n`;
  expect(complaints(buckets(1))).toEqual([]);
  expect(complaints(buckets(3))).toEqual(["h: buckets are not cumulative"]);
});

test("a coordinator that does not lead shows its own metrics and does not redirect", async () => {
  const refusal = { status: "error", code: "NOT_LEADER", message: "elsewhere", leaderHttp: "127.0.0.1:1" };
  const read = await scrape(await serveFake(always(refusal)));
  expect(read.value("kv_leader")).toBe(0);
  expect(read.value("kv_elections_total")).toBe(0);
  expect(read.value("process_cpu_seconds_total")).toBeGreaterThan(0);
  expect(read.value("nodejs_eventloop_lag_p99_seconds")).toBeGreaterThanOrEqual(0);
  expect(read.value("kv_nodes")).toBeUndefined();
});

test("counters exist from 0, so that Prometheus sees a first burst of errors", async () => {
  const read = await scrape(await serveFake(always({ status: "error", code: "NOT_LEADER", message: "elsewhere" })));
  for (const operation of ["get", "put", "increment"])
    for (const level of ["one", "quorum", "all"])
      expect(read.value("kv_operations_total", { operation, level, outcome: "unknown" })).toBe(0);
  expect(read.value("kv_operations_total", { operation: "scan", level: "-", outcome: "failed" })).toBe(0);
  expect(read.value("kv_operations_total", { operation: "atomic", level: "quorum", outcome: "unknown" })).toBe(0);
  expect(read.value("kv_operations_shed_total")).toBe(0);
});

let cluster: RestCluster;
beforeAll(async () => {
  cluster = await RestCluster.start(2);
});

test("operations and their durations are counted by type, level and outcome", async () => {
  const { api } = cluster;
  const before = await scrape(api);
  const put = { operation: "put", level: "all", outcome: "ok" };
  for (let count = 0; count < 3; count++) await api.put("/keys/a?consistency=all", { value: "1" });
  await api.get("/keys/nothing?consistency=one");
  const after = await scrape(api);
  const grown = (name: string, labels: Readonly<Record<string, string>>): number =>
    (after.value(name, labels) ?? 0) - (before.value(name, labels) ?? 0);
  expect(grown("kv_operations_total", put)).toBe(3);
  expect(grown("kv_operation_duration_seconds_count", put)).toBe(3);
  expect(grown("kv_operation_duration_seconds_bucket", { ...put, le: "+Inf" })).toBe(3);
  expect(grown("kv_operation_duration_seconds_sum", put)).toBeGreaterThan(0);
  expect(grown("kv_operations_total", { operation: "get", level: "one", outcome: "ok" })).toBe(1);
  expect(grown("kv_node_requests_total", { node: "A", kind: "write" })).toBeGreaterThanOrEqual(3);
});

test("the leader shows how many updates found the value in its cache, and the size of the cache", async () => {
  const { api } = cluster;
  await api.put("/keys/a", { value: "1" });
  const before = await scrape(api);
  for (let count = 0; count < 4; count++) await api.ask("POST", "/keys/a/increment", { body: {} });
  const after = await scrape(api);
  const hits = (after.value("kv_read_cache_hits_total") ?? 0) - (before.value("kv_read_cache_hits_total") ?? 0);
  expect(hits).toBe(3); // the first one has to ask the replicas
  expect(after.value("kv_read_cache_bytes")).toBeGreaterThan(0);
});

test("values that clients read from the nodes count, although they do not pass the leader", async () => {
  const kv = await connect(cluster.coordinator.address);
  await kv.put("direct", "1");
  const readAtNodes = async (): Promise<number> => {
    for (let count = 0; count < 20; count++) await kv.get("direct");
    const read = await scrape(cluster.api);
    const [a, b] = ["A", "B"].map((node) => read.value("kv_node_client_reads_total", { node }) ?? 0);
    return (a ?? 0) + (b ?? 0);
  };
  await expect.poll(readAtNodes).toBeGreaterThan(20);
  await kv.delete("direct");
  await kv.close();
});

test("the leader shows the epoch, elections, and the state, slots and keys of each node", async () => {
  const read = await scrape(cluster.api);
  expect(read.value("kv_leader")).toBe(1);
  expect(read.value("kv_epoch")).toBe(1);
  expect(read.value("kv_elections_total")).toBe(1);
  expect(read.value("kv_nodes")).toBe(2);
  for (const node of ["A", "B"]) {
    expect(read.value("kv_node_up", { node })).toBe(1);
    expect(read.value("kv_node_state", { node, state: "up" })).toBe(1);
    expect(read.value("kv_node_slots", { node })).toBe(SLOTS);
    expect(read.value("kv_node_keys", { node })).toBe(1);
    expect(read.value("kv_node_heartbeat_age_seconds", { node })).toBeLessThan(3);
  }
  expect(read.value("kv_rebalance_slots_remaining")).toBe(0);
  expect(read.value("kv_rebalance_ended", { phase: "done" })).toBe(1);
});

test("a stopped node is shown as down, with the number of slots whose writes it missed", async () => {
  pauseTimeInStalls(); // after each stall, the leader times the silence anew
  const [, b] = cluster.nodes;
  if (!b) throw new Error("no node");
  await b.stop();
  await until("B to be down", async () => (await scrape(cluster.api)).value("kv_node_up", { node: "B" }) === 0);
  await cluster.api.put("/keys/b?consistency=one", { value: "1" });
  const read = await until("B to miss a write", async () => {
    const scraped = await scrape(cluster.api);
    return (scraped.value("kv_node_slots_missed", { node: "B" }) ?? 0) > 0 && scraped;
  });
  expect(read.value("kv_node_lag_seconds", { node: "B" })).toBeGreaterThanOrEqual(0);
  expect(read.value("kv_node_state", { node: "B", state: "down" })).toBe(1);
});
