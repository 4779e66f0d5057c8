// The pages that `kv.scan` asks for. Whole clusters run on a virtual clock.
import { expect, test } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import type { ScanPageOptions } from "../../shared/client/values/options.ts";
import { PAGE_BYTES } from "../../shared/limits.ts";
import { toArray } from "../support/to-array.ts";
import { CLIENT, withClient } from "./scripts/client-library.ts";
import { ScriptedCluster } from "./scripts/script.ts";

const PREFIX = "row:";

function filled(count: number, { keyBytes = 10, value = "v", bytesPerMs = Infinity } = {}): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 16, bytesPerMs });
  for (let index = 0; index < count; index++)
    cluster.must({ op: "put", key: `${PREFIX}${index}`.padEnd(keyBytes, "x"), value });
  return cluster;
}

/** The `limit` of each request for a page. */
async function pagesAsked(cluster: ScriptedCluster, use: (kv: KvClient) => Promise<unknown>): Promise<number[]> {
  const limits: number[] = [];
  cluster.world.network.onSend = ({ from, message }) => {
    if (from === CLIENT && message["op"] === "scan") limits.push(message["limit"] as number);
  };
  await withClient(cluster, use, 120_000);
  return limits;
}

function finding(count: number, options: ScanPageOptions & { limit?: number } = {}): (kv: KvClient) => Promise<void> {
  return async (kv) => {
    const found = await toArray(kv.scan({ prefix: PREFIX, ...options, values: options.values as false }));
    expect([found.length, new Set(found).size]).toEqual([count, count]);
  };
}

test("pages double up to 1,000 keys, within `limit`, unless `pageKeys` sets their size", async () => {
  const cluster = filled(2_600);
  expect(await pagesAsked(cluster, finding(2_600))).toEqual([100, 200, 400, 800, 1_000, 1_000]);
  expect(await pagesAsked(cluster, finding(350, { limit: 350 }))).toEqual([100, 200, 50]);
  expect(await pagesAsked(cluster, finding(300, { limit: 300, pageKeys: 100 }))).toEqual([100, 100, 100]);
});

test("a loop that ends early asks for no page that it does not reach", async () => {
  const takeFirst = async (kv: KvClient): Promise<void> => {
    let left = 101;
    for await (const _key of kv.scan({ prefix: PREFIX })) if (--left === 0) break;
  };
  expect(await pagesAsked(filled(400), takeFirst)).toEqual([100, 200]);
});

test("pages of large values do not grow", async () => {
  const limits = await pagesAsked(filled(150, { value: "v".repeat(10_000) }), finding(150, { values: true }));
  expect(new Set(limits)).toEqual(new Set([100]));
});

test("pages of long keys grow only to the bytes of a node's list", async () => {
  const limits = await pagesAsked(filled(800, { keyBytes: 1_000 }), finding(800));
  expect(Math.max(...limits)).toBe(Math.floor(PAGE_BYTES / 1_000));
});

test.each([
  { limit: "the time that a node has for its list", bytesPerMs: 50, timeoutMs: undefined },
  { limit: "a short timeout", bytesPerMs: 200, timeoutMs: 400 },
])("on slow links, pages do not outgrow $limit", async ({ bytesPerMs, timeoutMs }) => {
  const cluster = filled(1_000, { keyBytes: 100, bytesPerMs });
  expect(Math.max(...(await pagesAsked(cluster, finding(1_000, { timeoutMs }))))).toBeLessThan(200);
});
