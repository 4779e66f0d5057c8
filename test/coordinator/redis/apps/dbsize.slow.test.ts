// DBSIZE above 10,000 keys, where an operator gets the totals of the storage nodes.
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { addApp, ADMIN, operatorOf, servePort } from "./shared-port.ts";

/** All in one partition, so that no sample of the slots gives their number. */
const KEYS = 12_000;

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
  await kv.putMany(Array.from({ length: KEYS }, (_, index) => [`feed~${index}`, "v"] as const));
});
afterAll(() => cluster.close());

test("an operator's takes one page of a scan, and leaves out other databases and scripts", async () => {
  await using port = await servePort(cluster, { kv });
  const peer = await port.logIn(ADMIN);
  await peer.ask("SET ~own v", "SCRIPT LOAD return(1)", "SELECT 1", "SET other v");
  expect(await peer.ask("DBSIZE", "SELECT 0")).toEqual([1, "+OK"]);
  using scanPage = vi.spyOn(kv, "scanPage");
  await soon(async () => {
    scanPage.mockClear();
    expect([await peer.ask("DBSIZE"), scanPage.mock.calls.length]).toEqual([[KEYS + 1], 1]);
  });
});

test("an application, and a port whose client has a prefix, count only their own keys", async () => {
  await using port = await servePort(cluster);
  const operator = await operatorOf(cluster);
  const tokens = [await addApp(operator, "blog"), await addApp(operator, "shop", "shop:")];
  await operator.close();
  await using prefixed = await servePort(cluster, { kv: kv.prefix("mine:") });
  for (const peer of await Promise.all([...tokens.map((token) => port.logIn(token)), prefixed.logIn(ADMIN)]))
    expect(await peer.ask("SET shop:a v", "DBSIZE")).toEqual(["+OK", 1]);
});
