// What tracing tools see of the operations, with a real cluster in this process.
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { inspect } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import type { KvClient, TracedOperation } from "../../../../shared/client/client.ts";
import { opened, useDataDirectories } from "../../../coordinator/embedded/folders.ts";
import { PATIENT } from "../../../support/patient.ts";

useDataDirectories();

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

/**
 * Returns what is published while the function runs.
 * @param isOwn Clients of earlier test files may still be at work in this process.
 */
async function follow(
  isOwn: (operation: TracedOperation) => boolean,
  work: () => Promise<unknown>,
): Promise<{ started: TracedOperation[]; ended: TracedOperation[] }> {
  const [started, ended]: [TracedOperation[], TracedOperation[]] = [[], []];
  const keepIn = (list: TracedOperation[]) => (message: unknown) =>
    void (isOwn(message as TracedOperation) && list.push(message as TracedOperation));
  const [onStart, onEnd] = [keepIn(started), keepIn(ended)];
  subscribe("tracing:holdfast:operation:start", onStart);
  subscribe("tracing:holdfast:operation:asyncEnd", onEnd);
  await work().finally(() => {
    unsubscribe("tracing:holdfast:operation:start", onStart);
    unsubscribe("tracing:holdfast:operation:asyncEnd", onEnd);
  });
  return { started, ended };
}

test("every operation has a start and an end, with attributes for a span and without the value", async () => {
  const [host, port] = (cluster.addresses[0] ?? "").split(":");
  const isOwn = ({ attributes }: TracedOperation): boolean => attributes["server.port"] === Number(port);
  const { started, ended } = await follow(isOwn, async () => {
    await kv.prefix("user:").put("1", "hunter2");
    await kv.get("user:1");
    await kv.get("user:1", { consistency: "one" });
    await kv.atomic().check("new", null).put("user:1", "hunter2").commit();
    await kv.scanPage({ values: true });
    await kv.count();
  });
  const server = { "db.system.name": "holdfast", "server.address": host, "server.port": Number(port) };
  const one = (name: string, key?: string): object => ({
    attributes: { ...server, "db.operation.name": name },
    ...(key !== undefined && { key }),
  });
  const atomic = { attributes: { ...server, "db.operation.name": "atomic", "db.operation.batch.size": 2 } };
  expect(started.map(({ attributes, key }) => ({ attributes, ...(key !== undefined && { key }) }))).toEqual([
    one("put", "user:1"),
    one("get", "user:1"),
    one("get", "user:1"),
    atomic,
    one("scan"),
    one("count"),
  ]);
  expect(ended).toEqual(started);
  expect(inspect(ended, { depth: null, getters: true, showHidden: true })).not.toContain("hunter2");
});

test("a failed operation has its error, also if it was refused at once", async () => {
  const closed = await cluster.connect();
  await closed.close();
  const isOwn = ({ key = "" }: TracedOperation): boolean => ["absent", "a"].includes(key);
  const { ended } = await follow(isOwn, async () => {
    await expect(kv.put("absent", "1", { ifPresent: true })).rejects.toThrow("to have a value");
    await expect(closed.get("a")).rejects.toThrow("the client is closed");
  });
  expect(ended.map(({ error }) => error?.code)).toEqual(["CONDITION_FAILED", "SHUTTING_DOWN"]);
});

test("the operations of an embedded store have no server", async () => {
  const store = await opened();
  const { ended } = await follow(
    ({ key }) => key === "embedded",
    async () => {
      await store.put("embedded", "1");
      expect((await store.get("embedded"))?.text()).toBe("1");
    },
  );
  expect(ended.map(({ attributes }) => attributes)).toEqual(
    ["put", "get"].map((name) => ({ "db.system.name": "holdfast", "db.operation.name": name })),
  );
});
