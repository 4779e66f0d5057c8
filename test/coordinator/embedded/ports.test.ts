// The ports of an embedded store. test/cluster/embedded/tools.test.ts runs the real tools on them.
import path from "node:path";
import { expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { EMBEDDED_NODE } from "../../../shared/net/inside.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { Authority } from "../../support/certificates.ts";
import { readExposition } from "../../support/exposition-check.ts";
import { PATIENT } from "../../support/patient.ts";
import { freePort } from "../../support/ports.ts";
import { data, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

const token = "the-admin-token-of-this-test";
const published = (): unknown => readClusterFile(path.join(data, "up", "cluster.json"))?.addresses;

test("a later open adds the ports, which require the token and close with the store", async () => {
  const [port, http] = [await freePort(), await freePort()];
  const address = `127.0.0.1:${port}`;
  const first = await opened();
  const large = "x".repeat(100_000);
  await first.put("large", large);
  const clients = [first, await opened(data, { port, http, token }), await opened(data, { token, http, port })];
  await expect(opened(data, { port })).rejects.toThrow(/with other options for its ports/);
  expect(published()).toEqual([address, EMBEDDED_NODE]);

  await expect(openSession(address, PATIENT)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await using remote = await connect(address, { ...PATIENT, token });
  for (const consistency of ["quorum", "one", "all"] as const)
    expect((await remote.get("large", { consistency }))?.text()).toBe(large);

  const url = `http://127.0.0.1:${http}`;
  const headers = { authorization: `Bearer ${token}` };
  expect((await fetch(`${url}/keys/large`)).status).toBe(401);
  expect(await (await fetch(`${url}/keys/large`, { headers })).text().then((text) => text.includes(large))).toBe(true);
  expect(await (await fetch(url, { headers: { ...headers, accept: "text/html" } })).text()).toContain("<html");

  await using admin = await openSession(address, { ...PATIENT, credentials: { token } });
  await expect(admin.call({ op: "setreplica", rf: 1 })).rejects.toThrow(/an embedded store has one node/);
  expect(await admin.call({ op: "nodes" })).toMatchObject({ nodes: [{ id: "A", state: "up" }] });
  const app = await admin.call({ op: "addapp", app: "shop" });
  await using shop = await connect(address, { ...PATIENT, token: app.token });
  await shop.put("a", "1");
  expect([await textOf(shop, "large"), await textOf(first, "shop/a")]).toEqual([undefined, "1"]);
  await expect(opened(data, { token: app.token })).rejects.toThrow(/not that of an application/);

  await Promise.all(clients.map((kv) => kv.close()));
  expect(published()).toEqual([EMBEDDED_NODE]);
  await expect(openSession(address, PATIENT)).rejects.toThrow(/ECONNREFUSED/);
  await expect(fetch(url)).rejects.toThrow(/fetch failed/);
});

test("with its one copy, it is healthy in the status, the readiness and the metrics", async () => {
  const http = await freePort();
  await opened(data, { http });
  const get = (route: string): Promise<Response> => fetch(`http://127.0.0.1:${http}/${route}`);
  expect(await (await get("admin/status")).json()).toMatchObject({ rf: 1, copies: 1, underReplicatedSlots: 0 });
  expect(await (await get("admin/ring")).json()).toMatchObject({ rf: 1 });
  const checks = [{}, { detail: "in-process, epoch 1" }, {}, {}];
  expect(await (await get("readyz?verbose")).json()).toMatchObject({ status: "ok", checks });
  const healthy = ["kv_nodes 1", "kv_copies_wanted 1", "kv_copies 1", "kv_slots_under_replicated 0"];
  expect((await (await get("metrics")).text()).split("\n")).toEqual(expect.arrayContaining(healthy));
});

test("the status and the metrics have its table and its tombstones", async () => {
  const http = await freePort();
  const kv = await opened(data, { http });
  await kv.put("a", "1");
  await kv.delete("a");
  const get = (route: string): Promise<Response> => fetch(`http://127.0.0.1:${http}/${route}`);
  const { nodes, purgeOverdueMs } = (await (await get("admin/status")).json()) as StatusAnswer;
  const { id = "", tombstones, tableBytes = 0, tableUsedBytes = 0 } = nodes[0] ?? {};
  expect([tombstones, purgeOverdueMs]).toEqual([1, 0]);
  expect(tableUsedBytes).toBeGreaterThan(0);
  expect(tableBytes).toBeGreaterThan(tableUsedBytes);
  const read = readExposition(await (await get("metrics")).text());
  const names = ["kv_node_tombstones", "kv_node_table_bytes", "kv_node_table_used_bytes"];
  expect(names.map((name) => read.value(name, { node: id }))).toEqual([1, tableBytes, tableUsedBytes]);
  expect([read.value("kv_purge_overdue_seconds"), read.complaints]).toEqual([0, []]);
});

test("a port speaks TLS, and one that is taken is refused", async () => {
  using authority = new Authority();
  const [port, tls] = [await freePort(), authority.material()];
  await (await opened(data, { port, tls, token })).put("a", "1");
  await using remote = await connect(`127.0.0.1:${port}`, { ...PATIENT, tls, token });
  expect(await textOf(remote, "a")).toBe("1");
  const taken = { code: "BAD_REQUEST", message: expect.stringContaining("is already in use") };
  await expect(opened(`${data}-2`, { port })).rejects.toMatchObject(taken);
});
