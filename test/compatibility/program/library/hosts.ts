// The entries that run servers in the application's process: `holdfast/embedded` and
// `holdfast/testing`.
import { writeFileSync } from "node:fs";
import { ask, askOdd, outcomeOf, PATIENCE_MS, TTL_MS } from "../answers.ts";
import { freePort } from "../servers/processes.ts";
import { stored } from "./client.ts";
import type { Library } from "./tracking.ts";

const timeoutMs = PATIENCE_MS;

/** runtime.ts has the options for tokens and TLS, because its second cluster is such a store. */
export async function useEmbedded(library: Library): Promise<void> {
  const { open } = library["./embedded"];
  await ask("open, twice, and again after close", async () => {
    const [first, second] = [await open("store", { timeoutMs }), await open("store", { timeoutMs })];
    await first.put("apple", "1", { ttlMs: TTL_MS });
    await first.close();
    const shared = await stored(second, "apple");
    await second.close();
    const [port, http] = [freePort(), freePort()];
    const again = await open("store", { timeoutMs, port, http, host: "127.0.0.1" });
    const response = await fetch(`http://127.0.0.1:${http}/keys/apple`);
    const remote = await library["."].connect(`127.0.0.1:${port}`, { timeoutMs });
    const seen = [shared, await response.json(), await stored(remote, "apple")];
    await remote.close();
    await again.close();
    return seen;
  });
  await ask("open with shared", async () => {
    const shared = await open("shared-store", { timeoutMs, shared: true });
    return [await shared.put("apple", "1"), await shared.close()];
  });
  for (const length of [1, 200])
    await ask(`close during the stream.delete of ${length} chunks`, async () => {
      const own = await open("store", { timeoutMs });
      await Promise.all(Array.from({ length }, () => own.stream("chat").add("x".repeat(9_000))));
      return await Promise.all([outcomeOf(() => own.stream("chat").delete()), own.close()]);
    });
  writeFileSync("file", "");
  await ask("open of a file", () => open("file"));
  for (const directory of [undefined, null, 7, ""])
    await ask(`open of ${JSON.stringify(directory)}`, async () => (await open(directory as never)).close());
  // While the store is open, a further `open` is quick.
  const kv = await open("store", { timeoutMs });
  await askOdd("open with options", async (odd) => (await open("store", odd)).close());
  for (const option of ["timeoutMs", "port", "http", "token", "tls"])
    await askOdd(`open with ${option}`, async (odd) => (await open("store", { [option]: odd })).close());
  await kv.close();
}

export async function useTesting(library: Library): Promise<void> {
  const { startCluster, TestCluster } = library["./testing"];
  const cluster = await startCluster({
    nodes: 1,
    coordinators: 1,
    replicas: 1,
    valueBytesMax: 2_048,
    electionTimeoutMs: timeoutMs,
  });
  // An answer of its own, because one that uses something new is not compared.
  await ask("startCluster with electionTimeoutMs", () => cluster instanceof TestCluster);
  const kv = await cluster.connect({ timeoutMs });
  await ask("startCluster", () => [cluster instanceof TestCluster, cluster.addresses, cluster.nodeIds]);
  await ask("startCluster with valueBytesMax", () => kv.put("large", "x".repeat(2_049)));
  await ask("advanceClock", async (key) => {
    await kv.put(key, "1", { ttlMs: TTL_MS });
    return [await cluster.advanceClock(TTL_MS), await kv.get(key)];
  });
  await ask("advanceClock of a client", async (key) => {
    const { advanceClock } = library["./testing"];
    await kv.put(key, "1", { ttlMs: TTL_MS });
    return [await advanceClock(kv, TTL_MS), await kv.get(key)];
  });
  for (const ms of [-1, NaN, "1", null]) await ask(`advanceClock by ${ms}`, () => cluster.advanceClock(ms as never));
  await ask("stopNode and startNode", async () => [await cluster.stopNode("A"), await cluster.startNode("A")]);
  await ask("stopNode of an unknown node", () => cluster.stopNode("Z"));
  await ask("addNode", async () => [await cluster.addNode("B"), cluster.nodeIds]);
  await ask("setReplicas", () => cluster.setReplicas(1));
  await ask("setReplicas to none", () => cluster.setReplicas(0));
  await ask("startCoordinator and stopLeader", async (key) => [
    await cluster.startCoordinator(),
    await cluster.stopLeader(),
    await kv.put(key, "1"),
  ]);
  await ask("close of a test cluster", async () => [
    await cluster.close(),
    await cluster[Symbol.asyncDispose](),
    await outcomeOf(() => kv.get("apple")),
  ]);
  for (const options of [{ nodes: 0 }, { nodes: NaN }, { coordinators: -1 }])
    await ask(`startCluster with ${Object.entries(options).join()}`, async () => (await startCluster(options)).close());
}
