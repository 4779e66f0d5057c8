// `kv.count({ prefix })`, with a real cluster in this process.
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import type { CountOptions, KvClient } from "../../../../shared/client/client.ts";
import { PATIENT } from "../../../support/patient.ts";

let cluster: TestCluster;
let kv: KvClient;
const prefix = "orders:ann~";

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
  const sortKeys = ["", ...Array.from({ length: 3_000 }, (_, n) => String(n).padStart(4, "0"))];
  const keys = [...sortKeys.map((key) => prefix + key), "orders:ann", "orders:anna~1", "orders:bob~1"];
  await kv.putMany(keys.map((key) => [key, "v"] as const));
});
afterAll(() => cluster.close());

test("counts a partition, a longer prefix and a range", async () => {
  expect(await kv.count({ prefix })).toEqual({ count: 3_001 });
  expect(await kv.count({ prefix: `${prefix}1` })).toEqual({ count: 1_000 });
  expect(await kv.count({ prefix, from: "0010", to: "2500" })).toEqual({ count: 2_490 });
  expect(await kv.count({ prefix, from: "1", to: "1" })).toEqual({ count: 0 });
  expect(await kv.count({ prefix: "orders:eve~" })).toEqual({ count: 0 });
});

test("sees every write and transaction that was confirmed before it", async () => {
  const count = async (): Promise<number> => (await kv.count({ prefix: "cart~" })).count;
  for (let round = 0; round < 10; round++) {
    await kv.put(`cart~${round}`, "v");
    expect(await count()).toBe(round + 1);
    await kv.atomic().put("cart~a", "v").put("cart~b", "v").commit();
    expect(await count()).toBe(round + 3);
    await kv.atomic().delete("cart~a").delete("cart~b").commit();
    expect(await count()).toBe(round + 1);
  }
});

test("a client with a prefix counts what it scans, also if its prefix has the partition key", async () => {
  expect(await kv.prefix("orders:").count({ prefix: "ann~" })).toEqual({ count: 3_001 });
  expect(await kv.prefix(prefix).count({ prefix: "" })).toEqual({ count: 3_000 });
  expect(await kv.prefix(prefix).count({ prefix: "", from: "2990" })).toEqual({ count: 10 });
  expect(await kv.prefix(prefix).count({ prefix: "", to: "" })).toEqual({ count: 0 });
});

test("counts keys of the greatest length", async () => {
  const long = "long~".padEnd(1_024, "x");
  await kv.put(long, "v");
  expect(await kv.count({ prefix: long })).toEqual({ count: 1 });
});

test.each([
  [{ prefix: "orders:" }, "count needs a prefix with a partition key and its ~, such as orders:ann~. For other keys"],
  [{ prefix: "" }, "count needs a prefix with a partition key"],
  [{ prefix: undefined }, "prefix must be text, not undefined"],
  [{ from: "a" }, "prefix must be text, not undefined"],
  [{ prefix: null }, "must be a string"],
  [{ prefix, from: 1 }, "from must be text, not number"],
  [{ prefix, from: "b", to: "a" }, "from: must not come after to"],
  [{ prefix, limit: 5 }, "count with a prefix has no option limit, only prefix, from, to, timeoutMs, signal"],
  [null, "the options of count must be an object"],
])("refuses %j", async (options, text) => {
  const refusal = { code: "BAD_REQUEST", message: expect.stringContaining(text) as string };
  await expect(kv.count(options as CountOptions)).rejects.toMatchObject(refusal);
});

test("an aborted count rejects", async () => {
  await expect(kv.count({ prefix, signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "CANCELLED" });
});
