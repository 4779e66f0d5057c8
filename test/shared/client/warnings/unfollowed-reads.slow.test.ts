// The warnings of a live query whose function reads what the query does not follow.
import { AsyncLocalStorage } from "node:async_hooks";
import { Queue } from "bullmq";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { bullmqBackend } from "../../../../shared/client/adapters/bullmq.ts";
import type { Transaction } from "../../../../shared/client/client.ts";
import { ReadCopy } from "../../../../shared/client/live-query/read-copy.ts";
import { warned } from "../../../../shared/client/warnings/warnings.ts";
import { until } from "../../../support/polling.ts";
import { kv, root, useStore } from "../collections/users.ts";
import {
  FOLLOWED_READS,
  LOCAL_METHODS,
  OTHER_CALLS,
  OTHER_READS,
  type Site,
  siteOf,
} from "../live-query/public-reads.ts";

const READS = { ...FOLLOWED_READS, ...OTHER_READS };
const PREFIX = "HOLDFAST_READ_WITHOUT_TX holdfast: the function of watchQuery ";
let warnings: string[];
let site: Site;

useStore();
beforeEach(async () => {
  site = await siteOf(kv);
  warnings = [];
  warned.clear();
  vi.spyOn(process, "emitWarning").mockImplementation((text, options) => {
    warnings.push(`${options?.code} ${String(text)}`.replace(PREFIX, ""));
  });
});
afterEach(() => {
  site.map.close();
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

async function firstResult<Result>(query: (tx: Transaction) => Result, options = {}): Promise<unknown> {
  for await (const result of kv.watchQuery(query, options)) return result;
  throw new Error("the loop has ended");
}

function pretend(node: string, env: string): void {
  const versions = { ...process.versions, node };
  vi.spyOn(process, "versions", "get").mockReturnValue(versions);
  vi.stubEnv("NODE_ENV", env);
}

test("the tables have every public method", () => {
  const methods = Object.entries(site).flatMap(([name, object]: [string, object]) =>
    [object, Object.getPrototypeOf(object) as object]
      .flatMap((holder) => Object.getOwnPropertyNames(holder))
      .flatMap((method) => (method === "constructor" ? [] : `${name}.${method}`)),
  );
  const listed = [...Object.keys({ ...READS, ...OTHER_CALLS }), ...LOCAL_METHODS].map((row) => row.split(" ")[0]);
  expect(new Set(listed)).toEqual(new Set(methods));
});

test.for(Object.keys(READS))("%s warns once, with its name and a remedy", async (name) => {
  for (let left = 2; left > 0; left--) await firstResult((tx) => tx.get("title").then(() => READS[name]!(site)));
  const method = name.startsWith("map.") ? "kv.live" : name.split(" ")[0]!.replace("users.", "collection.*");
  expect(warnings).toEqual([expect.stringMatching(`^reads without its tx, in .*${method}.*: \\w`)]);
});

test.for(Object.keys(FOLLOWED_READS))("%s with tx does not warn, nor does the loop's own", async (name) => {
  for await (const _ of kv.watchQuery((tx) => READS[name]!(site, tx))) {
    await READS[name]!(site);
    break;
  }
  expect(warnings).toEqual([]);
});

test.for(Object.keys(OTHER_CALLS))("the library's own reads for %s do not warn", async (name) => {
  await firstResult((tx) => tx.get("title").then(() => OTHER_CALLS[name]!(site)));
  expect(warnings).toEqual([]);
});

test("a getter of BullMQ warns, and an add does not", async () => {
  const queue = new Queue("mail", { connection: {} }, bullmqBackend(root) as never);
  onTestFinished(() => queue.close());
  await firstResult((tx) => tx.get("title").then(() => queue.add("welcome", {})));
  expect(warnings).toEqual([]);
  await firstResult((tx) => tx.get("title").then(() => queue.getJobCounts()));
  expect(warnings).toEqual([expect.stringContaining("BullMQ")]);
});

test("one kind of read does not hide another, and a concurrent read does not warn", async () => {
  let resume: (() => void) | undefined;
  const running = firstResult((tx) => tx.get("title").then(() => new Promise<void>((resolve) => (resume = resolve))));
  await until("the function waits", () => resume !== undefined);
  await kv.scanPage();
  await firstResult(() => kv.get("key"));
  await firstResult(() => kv.getMany(["key"]));
  resume!();
  await running;
  expect(warnings).toEqual([expect.stringContaining("kv.get,"), expect.stringContaining("kv.getMany,")]);
});

test.for([
  { node: "20.19.0", env: "development", run: 10, warns: true },
  { node: "22.12.0", env: "development", run: 11, warns: false },
  { node: "20.19.0", env: "production", run: 1, warns: false },
  { node: "24.0.0", env: "production", run: 11, warns: true },
])("Node.js $node in $env, after 101 transactions, in run $run, warns: $warns", async ({ node, env, run, warns }) => {
  pretend(node, env);
  for (let left = 101; left > 0; left--) await kv.transaction(() => {});
  const [enable, disable] = (["run", "disable"] as const).map((name) => vi.spyOn(AsyncLocalStorage.prototype, name));
  let runs = 0;
  const query = async (tx: Transaction): Promise<number> => {
    await tx.get("title");
    if (++runs === run) await kv.get("key");
    return runs;
  };
  for await (const result of kv.watchQuery(query, { everyMs: 50 })) if (result >= run) break;
  expect(warnings).toHaveLength(Number(warns));
  expect(disable).toHaveBeenCalledTimes(warns ? runs : env === "production" ? 0 : 10);
  expect(enable!.mock.calls.length > 0).toBe(warns || env !== "production");
});

test("a first run that reads nothing with tx warns without tracking, unless it has everyMs or throws", async () => {
  pretend("20.19.0", "production");
  await firstResult(() => kv.get("key"), { everyMs: 50 });
  await expect(firstResult(() => Promise.reject(new Error("refused")))).rejects.toThrow("refused");
  let runs = 0;
  for await (const result of kv.watchQuery(async (tx) => (++runs === 1 ? await tx.get("key") : "nothing"))) {
    if (result === "nothing") break;
    await kv.put("key", "new");
  }
  expect(warnings).toEqual([]);
  await firstResult(() => kv.get("key"));
  expect(warnings).toEqual([expect.stringMatching(/^has read nothing with its tx/)]);
});

test.for(["title", "key"])("the tx of a run that has ended still gets %s, and warns without tracking", async (key) => {
  pretend("20.19.0", "production");
  const { tx } = (await firstResult(async (tx) => (await tx.get("title"), { tx }))) as { tx: Transaction };
  expect((await tx.get(key))?.text()).toBe((await kv.get(key))?.text());
  expect(warnings).toEqual([expect.stringMatching(/^uses its tx after it has returned/)]);
  await expect(tx.scan({ prefix: "rows~" }).next()).rejects.toThrow("this run of watchQuery has ended");
});

test("the tx of a run that has thrown, or has lost its copy, does not warn", async () => {
  const runs = vi.spyOn(ReadCopy.prototype, "run");
  const ended: Transaction[] = [];
  const failing = firstResult(async (tx) => {
    await tx.get("title");
    if (ended.push(tx) > 1) throw new Error("refused");
    (runs.mock.contexts[0] as ReadCopy).lost();
    await FOLLOWED_READS["users.list"]!(site, tx);
  });
  await expect(failing).rejects.toThrow("refused");
  await Promise.all(ended.map((tx) => tx.get("key")));
  expect([ended.length, warnings]).toEqual([2, []]);
});
