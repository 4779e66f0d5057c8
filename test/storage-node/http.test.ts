// The HTTP port of a storage node, which runs as a real process: probes, metrics, and redirects to
// the leader.
import { afterAll, beforeAll, expect, test } from "vitest";
import { closeAll, RestCluster } from "../coordinator/http/rest.ts";
import { readExposition } from "../support/exposition-check.ts";
import { until } from "../support/polling.ts";
import { killProcess, type NodeProcess, startNode } from "../support/processes/node-process.ts";

let cluster: RestCluster;
let node: NodeProcess;
let http = "";

beforeAll(async () => {
  cluster = await RestCluster.start(0);
  await start(0);
});
afterAll(async () => {
  await killProcess(node);
  await closeAll();
});

async function start(port: number): Promise<void> {
  node = startNode([String(port), "--data-dir", "with-http", "--http", "0"], cluster.folder);
  await node.ready;
  http = /"address":"([^"]+)","msg":"serving HTTP"/.exec(node.said())?.[1] ?? "";
  expect(http).toMatch(/^127\.0\.0\.1:\d+$/);
}

async function restart(port: number): Promise<void> {
  await killProcess(node);
  await start(port);
}

const ask = (target: string, init: RequestInit = {}): Promise<Response> =>
  fetch(`http://${http}${target}`, { redirect: "manual", ...init });

async function problem(answer: Response): Promise<Record<string, unknown>> {
  expect(answer.headers.get("content-type")).toBe("application/problem+json; charset=utf-8");
  return (await answer.json()) as Record<string, unknown>;
}

test("before a node is added, it is alive but not ready, and knows no leader", async () => {
  expect((await ask("/livez")).status).toBe(200);
  const ready = await ask("/readyz");
  expect(ready.status).toBe(503);
  expect(await problem(ready)).toMatchObject({ code: "NO_CLUSTER", detail: expect.stringContaining("member") });
  const keys = await ask("/keys/a");
  expect([keys.status, keys.headers.get("retry-after")]).toEqual([503, "1"]);
  expect((await problem(keys))["code"]).toBe("NO_LEADER");
});

test("an unknown path gets 404, and a wrong method 405", async () => {
  const nowhere = await ask("/admin/nodes");
  expect([nowhere.status, (await problem(nowhere))["code"]]).toEqual([404, "NO_SUCH_PATH"]);
  const wrong = await ask("/metrics", { method: "POST", body: "x" });
  expect([wrong.status, wrong.headers.get("allow")]).toEqual([405, "GET, HEAD"]);
  const head = await ask("/admin/status", { method: "HEAD" });
  expect([head.status, await head.text()]).toEqual([200, ""]);
});

test("a member is ready, shows its status and metrics, and redirects clients to the leader with 307", async () => {
  const { port } = await node.ready;
  await cluster.add("A", `127.0.0.1:${port}`);
  cluster.coordinator.httpAddress = cluster.api.server.address;
  await cluster.api.put("/keys/a", { value: "1" });
  await until("readiness", async () => (await ask("/readyz")).status === 200);
  const ready = await ask("/readyz?verbose");
  expect(ready.status).toBe(200);
  const { checks } = (await ready.json()) as { readonly checks: readonly { readonly ok: boolean }[] };
  expect(checks.map(({ ok }) => ok)).toEqual([true, true, true, true, true]);
  expect(await (await ask("/admin/status")).json()).toMatchObject({ node: "A", keys: 1, slots: 4096 });
  const scraped = await ask("/metrics");
  expect(scraped.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
  const read = readExposition(await scraped.text());
  expect(read.complaints).toEqual([]);
  expect(read.value("kv_storage_keys")).toBe(1);
  expect(read.value("kv_storage_member")).toBe(1);
  expect(read.value("kv_wal_sync_duration_seconds_count")).toBeGreaterThan(0);
  expect(read.value("kv_wal_records_total")).toBeGreaterThan(0);
  for (const name of ["kv_disk_free_bytes", "kv_table_used_bytes", "process_resident_memory_bytes"])
    expect(read.value(name), name).toBeGreaterThan(0);
  expect(read.value("kv_table_used_bytes")).toBeLessThanOrEqual(read.value("kv_table_bytes") ?? 0);
  const location = await until("a redirect", async () => {
    const sent = await ask("/keys/a%2Fb?consistency=all", { method: "PUT", body: "x" });
    return sent.status === 307 && sent.headers.get("location");
  });
  expect(location).toBe(`http://${cluster.api.server.address}/keys/a%2Fb?consistency=all`);
  const followed = await ask("/keys/a", { redirect: "follow" });
  expect(await followed.json()).toMatchObject({ key: "a", value: "1" });
});

test("a member that has restarted is ready once the leader reaches it", async () => {
  const { port } = await node.ready;
  await restart(0); // the leader still dials it at the old port
  const unreached = await ask("/readyz");
  expect([unreached.status, await problem(unreached)]).toMatchObject([503, { code: "NO_LEADER" }]);
  await restart(port);
  await until("readiness", async () => (await ask("/readyz")).status === 200);
});
