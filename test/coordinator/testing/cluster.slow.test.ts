// `holdfast/testing`, which starts a cluster inside the tests of an application.
import { expect, test } from "vitest";
import { startCluster } from "../../../coordinator/testing/cluster.ts";
import { ELECTION_TIMEOUT_MS, PATIENT } from "../../support/patient.ts";

test("one node is enough to write, read, scan and delete, and closing stops everything", async () => {
  const cluster = await startCluster();
  const kv = await cluster.connect(PATIENT);
  const { version } = await kv.put("user:1", "Alice");
  expect((await kv.get("user:1"))?.version).toBe(version);
  const keys: string[] = [];
  for await (const key of kv.scan({ prefix: "user:" })) keys.push(key);
  expect(keys).toEqual(["user:1"]);
  await kv.delete("user:1");
  expect(await kv.get("user:1")).toBeNull();
  const { addresses } = cluster;
  await cluster.close();
  await cluster.close();
  await expect(kv.get("user:1")).rejects.toThrow();
  expect(addresses).toHaveLength(1);
});

test("acknowledged writes survive while nodes restart and the leader stops", async () => {
  await using cluster = await startCluster({ nodes: 3, coordinators: 2, electionTimeoutMs: ELECTION_TIMEOUT_MS });
  expect(cluster.nodeIds).toEqual(["A", "B", "C"]);
  const kv = await cluster.connect(PATIENT);
  await kv.put("a", "1");
  await cluster.stopNode("B");
  await kv.put("a", "2");
  await cluster.startNode("B");
  await cluster.stopLeader();
  expect((await kv.get("a"))?.text()).toBe("2");
  await kv.put("a", "3", { consistency: "all" });
  await cluster.addNode("D");
  expect((await kv.get("a"))?.text()).toBe("3");
});

test("two clusters can run side by side, and wrong arguments are errors", async () => {
  await using one = await startCluster();
  await using other = await startCluster({ valueBytesMax: 10 });
  const [first, second] = [await one.connect(PATIENT), await other.connect(PATIENT)];
  await first.put("who", "one");
  expect(await second.get("who")).toBeNull();
  await expect(second.put("long", "12345678901")).rejects.toMatchObject({ code: "TOO_LARGE" });
  await expect(one.stopNode("Z")).rejects.toMatchObject({ code: "NO_SUCH_NODE" });
  for (const id of [undefined, "", "../A"])
    await expect(one.addNode(id as string)).rejects.toMatchObject({ code: "BAD_REQUEST" });
  expect(one.nodeIds).toEqual(["A"]);
  await expect(startCluster({ nodes: 0 })).rejects.toMatchObject({ code: "BAD_REQUEST" });
  for (const electionTimeoutMs of [999, 60_001, 1_500.5, "5000", null] as number[])
    await expect(startCluster({ electionTimeoutMs })).rejects.toThrow("a whole number from 1000 to 60000");
});

test.for([
  [{ node: 3 }, "startCluster has no option node, only nodes,"],
  [3, "must be an object, such as { nodes: 3 }"],
] as const)("the options %j are refused", async ([options, message]) => {
  await expect(startCluster(options as never)).rejects.toThrow(message);
});
