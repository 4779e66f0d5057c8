// Scans of keys with the same partition key, with a real cluster in this process.
import { afterAll, beforeAll, expect, test } from "vitest";
import { toArray } from "../../../support/to-array.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import type { ScanOptions } from "../../../../shared/client/values/options.ts";
import { PATIENT } from "../../../support/patient.ts";

let cluster: TestCluster;
let kv: KvClient;
const days = Array.from({ length: 31 }, (_, index) => `2026-12-${String(index + 1).padStart(2, "0")}`);

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
  await kv.putMany(days.toReversed().map((day) => [`orders:ann~${day}`, `order of ${day}`] as const));
  await kv.putMany(days.map((day) => [`orders:bob~${day}`, "other"] as const));
});
afterAll(() => cluster.close());

async function found(client: KvClient, options: ScanOptions): Promise<string[]> {
  return await toArray(client.scan(options));
}

test("a scan of a partition is sorted, and takes reverse, limit, from and to", async () => {
  const prefix = "orders:ann~";
  const keys = days.map((day) => prefix + day);
  expect(await found(kv, { prefix })).toEqual(keys);
  expect(await found(kv, { prefix, reverse: true, limit: 20, pageKeys: 7 })).toEqual(keys.toReversed().slice(0, 20));
  expect(await found(kv, { prefix, from: "2026-12-10", to: "2026-12-13" })).toEqual(keys.slice(9, 12));
  expect(await found(kv, { prefix: `${prefix}2026-12-3` })).toEqual(keys.slice(29));
  expect(await found(kv, { prefix: "orders:", limit: 5 })).toHaveLength(5);
  const latest: string[] = [];
  for await (const entry of kv.scan({ prefix, reverse: true, limit: 2, values: true })) latest.push(entry.text());
  expect(latest).toEqual(["order of 2026-12-31", "order of 2026-12-30"]);
});

test("a client with a prefix scans in the same way, also if its prefix has the partition key", async () => {
  const range = { reverse: true, from: "2026-12-10", to: "2026-12-12" };
  expect(await found(kv.prefix("orders:"), { prefix: "ann~", ...range })).toEqual(["ann~2026-12-11", "ann~2026-12-10"]);
  expect(await found(kv.prefix("orders:ann~"), range)).toEqual(["2026-12-11", "2026-12-10"]);
});

test("pages resume from a cursor", async () => {
  const options = { prefix: "orders:ann~", reverse: true, pageKeys: 30 };
  const first = await kv.scanPage(options);
  const second = await kv.scanPage({ ...options, cursor: first.cursor });
  expect([first.keys.length, second.keys, second.cursor]).toEqual([30, ["orders:ann~2026-12-01"], undefined]);
  await expect(kv.scanPage({ prefix: "orders:ann~", cursor: first.cursor })).rejects.toThrow("in another direction");
});

test.each([
  [{ prefix: "orders:", reverse: true }, "need a prefix with a partition key and its ~, such as orders:ann~"],
  [{ prefix: "~ann", to: "b" }, "need a prefix with a partition key"],
  [{ prefix: "a~", from: "c", to: "b" }, "from: must not come after to"],
  [{ prefix: "a~", from: 7 as unknown as string }, "from must be text, not number"],
  [{ limit: 0 }, "limit must be a whole number from 1 on, not 0"],
  [{ prefix: `${"x".repeat(1_024)}~` }, "the key has 1025 bytes of UTF-8, the limit is 1024"],
])("%j is refused before anything is sent", async (options, expected) => {
  await expect(found(kv, options)).rejects.toThrow(expected);
});

test("the partition key counts for the size of a key", async () => {
  await expect(kv.put(`${"x".repeat(1_024)}~1`, "v")).rejects.toMatchObject({ code: "TOO_LARGE" });
});

test("a page with values has entries in its type, and a loop over pages needs no annotation", async () => {
  const texts: string[] = [];
  // With overloads, TypeScript would find the type of `page` circular.
  let cursor: string | undefined = undefined;
  do {
    const page = await kv.scanPage({ prefix: "orders:ann~", values: true, pageKeys: 20, cursor });
    texts.push(...page.entries.map((entry) => entry.text()));
    cursor = page.cursor;
  } while (cursor !== undefined);
  expect(texts).toEqual(days.map((day) => `order of ${day}`));
  expect(await kv.scanPage({ prefix: "nothing~", values: true })).toEqual({ keys: [], entries: [] });
});
