// A first request to each port of a cluster of real processes. test/cluster/ has the details.
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { ask } from "../coordinator/redis/talk.ts";
import { PATIENT } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { ClusterProcess, closeClusters } from "../support/processes/cluster-process.ts";
import { killNodes, startNode, startProgram } from "../support/processes/node-process.ts";
import { closeShells, ShellProcess } from "../support/processes/shell-process.ts";

let cluster: ClusterProcess;
let kv: KvClient;
let http = 0;

beforeAll(async () => {
  http = await freePort();
  cluster = await ClusterProcess.start({ http });
  kv = await connect(cluster.address, PATIENT);
});
afterAll(async () => {
  closeShells();
  await killNodes();
  await closeClusters();
  await kv.close();
});

test("the client reads what it wrote", async () => {
  const { version } = await kv.put("client", "1");
  const entry = await kv.get("client");
  expect([entry?.text(), entry?.version]).toEqual(["1", version]);
});

test("the shell and the client see each other's writes", async () => {
  await kv.put("for-shell", "2");
  const shell = new ShellProcess(cluster, cluster.addresses);
  await shell.expectSaid("put from-shell 3\nget for-shell", "for-shell -> 2");
  expect((await kv.get("from-shell"))?.text()).toBe("3");
});

test("REST and the client see each other's writes", async () => {
  const url = (key: string): string => `http://127.0.0.1:${http}/keys/${key}?timeoutMs=60000`;
  await kv.put("for-rest", "4");
  expect(await (await fetch(url("for-rest"))).json()).toMatchObject({ key: "for-rest", value: "4" });
  expect((await fetch(url("from-rest"), { method: "PUT", body: "5" })).ok).toBe(true);
  expect((await kv.get("from-rest"))?.text()).toBe("5");
});

test("the Redis port and the client see each other's writes", async () => {
  const port = await freePort();
  await startProgram("runtime", ["redis", "--port", String(port), "--connect", cluster.address], cluster.folder).ready;
  await kv.put("for-redis", "6");
  expect(await ask(port, "GET for-redis", "SET from-redis 7")).toEqual(["6", "+OK"]);
  expect((await kv.get("from-redis"))?.text()).toBe("7");
});

test("a node outside any cluster says on its health port that it is alive, but not ready", async () => {
  const health = await freePort();
  const ports = [await freePort(), "--http", await freePort(), "--health", health].map(String);
  await startNode([...ports, "--data-dir", "alone"], cluster.folder).ready;
  const statusOf = async (target: string): Promise<number> =>
    (await fetch(`http://127.0.0.1:${health}${target}`)).status;
  expect([await statusOf("/livez"), await statusOf("/readyz")]).toEqual([200, 503]);
});
