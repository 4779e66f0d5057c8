// Sizes and hot keys from end to end: real nodes, clients with tokens, REST, metrics and the shell.
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import { readExposition } from "../../support/exposition-check.ts";
import { runWords } from "../shell/run-shell.ts";
import { until } from "../../support/polling.ts";
import { closeAll, RestCluster } from "./rest.ts";

const ESCAPE_KEY = `\u001b[2J${"long".repeat(40)}`;

let cluster: RestCluster;
let shop: KvClient;
let credentials: { readonly token: string };
let blog: Session;

async function shell(...words: readonly string[]): Promise<string[]> {
  const { status, output, errors } = await runWords(words, { connect: () => openSession(cluster.coordinator.address) });
  expect([status, errors]).toEqual([0, ""]);
  return output.trimEnd().split("\n");
}

beforeAll(async () => {
  cluster = await RestCluster.start(2);
  const { address } = cluster.coordinator;
  await using admin = await openSession(address);
  shop = await connect(address, { token: (await admin.call({ op: "addapp", app: "shop" })).token });
  credentials = { token: (await admin.call({ op: "addapp", app: "blog" })).token };
  blog = await openSession(address, { credentials });
  await Promise.all([1, 2, 3].map((n) => shop.put(`cart:${n}`, "v".repeat(1_013))));
  await blog.call({ op: "put", key: "blog/post:1", value: "hello" });
  await blog.call({ op: "get", key: "blog/post:1" });
  await admin.call({ op: "put", key: ESCAPE_KEY, value: "v" });
});

afterAll(async () => {
  await Promise.all([shop.close(), blog.close()]);
  await closeAll();
});

test("usage has folders, keys and applications, as text within 80 columns", async () => {
  expect(await shell("usage")).toEqual([
    "keys     size   share  name",
    "   3  3.0 KiB   94.4%  shop/",
    `   1    165 B    5.1%  "\\u001b[2J${"long".repeat(11)}lo…`,
    "   1     16 B    0.5%  blog/",
    "   5  3.2 KiB  100.0%  (total)",
    "",
    "keys     size  share  app",
    "   3  3.0 KiB  94.4%  shop",
    "   1     16 B   0.5%  blog",
  ]);
  expect(await shell("usage", ESCAPE_KEY.slice(0, -4))).toContain("   1  165 B  100.0%  …long");
  expect(await shell("usage", "none")).toEqual(["No key begins with none"]);
  expect((await cluster.api.get("/usage?prefix=shop/cart:&limit=1")).json).toEqual({
    prefix: "shop/cart:",
    keys: 3,
    bytes: 3_072,
    exact: true,
    entries: [{ name: "shop/cart:1", folder: false, keys: 1, bytes: 1_024 }],
    other: { keys: 2, bytes: 2_048 },
    apps: [],
  });
  expect((await cluster.api.get("/usage?limit=0")).status).toBe(400);
});

test("hot keys and metrics count each read once, also those that go straight to the nodes", async () => {
  const counted = async (kind: string): Promise<number> =>
    readExposition((await cluster.api.get("/metrics")).text).value("kv_app_operations_total", { app: "shop", kind }) ??
    NaN;
  const viaLeader = (): number =>
    cluster.coordinator.series().reduce((sum, { operation, count }) => sum + (operation === "get" ? count : 0), 0);
  // A read goes through the leader while the client connects to the nodes, or if they are slow.
  await until("reads that skip the leader", async () => {
    const [before, leaderBefore] = [await counted("read"), viaLeader()];
    await Promise.all(Array.from({ length: 30 }, () => shop.get("cart:2")));
    if (viaLeader() > leaderBefore) return false;
    expect((await counted("read")) - before).toBe(30);
    return true;
  });
  await shop.transaction(async (tx) => ["cart:1", "cart:3"].forEach((key) => tx.put(key, "v".repeat(1_013))));
  expect(await counted("write")).toBe(5);
  const { reads } = (await cluster.api.get("/hotkeys?limit=1")).json;
  expect(reads).toEqual([{ key: "shop/cart:2", app: "shop", perSecond: expect.any(Number) }]);
  const lines = await shell("hotkeys");
  expect(lines.slice(0, 2)).toEqual([
    expect.stringMatching(/^reads\/s +share {2}key$/),
    expect.stringMatching(/% {2}shop\/cart:2$/),
  ]);
  expect(lines.filter((line) => line.length > 80 || line.includes("\u001b"))).toEqual([]);
});

test("metrics have the size of each application, and status has the free disk space", async () => {
  const read = await until("the keys to be counted", async () => {
    const found = readExposition((await cluster.api.get("/metrics")).text);
    return found.value("kv_app_keys", { app: "shop" }) === 3 && found;
  });
  expect([read.complaints, read.value("kv_app_bytes", { app: "shop" })]).toEqual([[], 3_072]);
  expect(read.value("kv_node_disk_free_bytes", { node: "A" })).toBeGreaterThan(0);
  expect(await shell("status")).toContainEqual(
    expect.stringMatching(/^Disk {6}[\d.]+ .iB free on [AB], which has the least$/),
  );
  expect(await shell("status", "A")).toContainEqual(expect.stringMatching(/^Disk free {3}[\d.]+ .iB$/));
});

test("an application learns nothing about the keys of another", async () => {
  await blog.call({ op: "put", key: "blog/post:1", value: "hello" });
  const usage = await blog.call({ op: "usage", prefix: "blog/" });
  const [stats, hot] = [await blog.call({ op: "appstats" }), await blog.call({ op: "hotkeys" })];
  expect(usage).toMatchObject({ keys: 1, bytes: 16, apps: [{ app: "blog" }] });
  expect(stats.apps).toMatchObject([{ app: "blog", reads: 1, writes: 2 }]);
  expect(hot.writes).toEqual([{ key: "blog/post:1", app: "blog", perSecond: hot.writesPerSecond }]);
  expect(hot.readsPerSecond).toBe(hot.reads[0]?.perSecond ?? 0);
  expect(JSON.stringify([usage, stats, hot])).not.toMatch(/shop|cart|long/);
  for (const fields of [{}, { prefix: "shop/" }, { prefix: "blog" }])
    await expect(blog.call({ op: "usage", ...fields })).rejects.toMatchObject({ code: "FORBIDDEN" });
  const asBlog = {
    connect: () => openSession(cluster.coordinator.address, { credentials }),
    tokenKind: "app",
  } as const;
  expect((await runWords(["usage"], asBlog)).output).toMatch(/^keys .*\n +1 +16 B +100\.0% {2}post:\n/);
  expect((await runWords(["hotkeys"], asBlog)).output).toMatch(/\nwrites\/s .*\n.* 100\.0% {2}post:1\n$/);
});
