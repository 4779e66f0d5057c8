// Reads and writes inside a transaction's function that lack its `tx`.
import { AsyncLocalStorage } from "node:async_hooks";
import { Queue } from "bullmq";
import { beforeEach, expect, test, vi } from "vitest";
import { bullmqBackend } from "../../../../shared/client/adapters/bullmq.ts";
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import type * as Tracking from "../../../../shared/client/warnings/forgotten-tx.ts";
import { advanceClockOf } from "../../../../shared/client/requests/test-clock.ts";
import { warned } from "../../../../shared/client/warnings/warnings.ts";
import { opened, useDataDirectories } from "../../../coordinator/embedded/folders.ts";
import { until } from "../../../support/polling.ts";
import { declared, kv, prepared, UNIQUE, type Users, useStore } from "../collections/users.ts";

const HOUR_MS = 3_600_000;
let warnings: string[];

useStore();
useDataDirectories();
beforeEach(() => {
  warnings = [];
  warned.clear();
  vi.spyOn(process, "emitWarning").mockImplementation((text, options) => {
    warnings.push(`${options?.code} ${String(text)}`);
  });
  pretendNode("24.0.0"); // earlier files may have run many transactions in this process
  return () => vi.unstubAllEnvs();
});

function pretendNode(node: string): void {
  const versions = { ...process.versions, node };
  vi.spyOn(process, "versions", "get").mockReturnValue(versions);
}

test.for<[string, (kv: KvClient) => Promise<unknown>]>([
  ["kv.put .* use tx.put", (kv) => kv.prefix("inner:").put("secret", "secret")],
  ["kv.putJson", (kv) => kv.putJson("secret", 1)],
  ["kv.putMany", (kv) => kv.putMany([["secret", "1"]])],
  ["kv.increment", (kv) => kv.increment("secret")],
  ["kv.deleteMany", (kv) => kv.deleteMany(["secret"])],
  ["kv.deletePrefix", (kv) => kv.deletePrefix("secret~")],
  ["kv.atomic", (kv) => kv.atomic().delete("secret").commit()],
  ["nested kv.transaction", (kv) => kv.transaction((tx) => tx.delete("secret"))],
  ["stream.add .* use tx.add", (kv) => kv.stream("secret").add(1)],
  ["stream.delete", (kv) => kv.stream("secret").delete()],
  ['"users", insert .* pass { tx }', (kv) => declared({}, kv).insert({})],
  ['"users", update .* pass { tx }', (kv) => declared({}, kv).update("secret", {})],
  ['"users", delete .* pass { tx }', (kv) => declared({}, kv).delete("secret")],
])("warns once, without keys or values: %s", async ([pattern, write]) => {
  const isOfCollection = pattern.includes("{ tx }");
  if (isOfCollection) await prepared({});
  await kv.transaction(async (tx) => {
    await tx.get("read");
    await write(kv);
    await (isOfCollection ? declared({}).put({ id: "second" }) : kv.put("second", "1"));
  });
  expect(warnings).toHaveLength(1);
  expect(warnings[0]).toMatch(new RegExp(`^HOLDFAST_WRITE_WITHOUT_TX .*${pattern}`));
  expect(warnings[0]).not.toContain("secret");
});

test.for<[string, (users: Users) => Promise<unknown>]>([
  ["get", (users) => users.get("secret")],
  ["getMany", (users) => users.getMany(["secret"])],
  ["find", (users) => users.find("email", { email: "secret" })],
  ["list", (users) => users.list("rank", { rank: 3 })],
  ["iterate", (users) => users.iterate("rank", { rank: 3 }).next()],
  ["count", (users) => users.count("rank", { rank: 3 })],
  ["count without an index", (users) => users.count()],
  ["all", (users) => users.all().next()],
])("a collection's %s warns once if the transaction then writes that collection", async ([, read]) => {
  const [users, elsewhere] = [await prepared(UNIQUE), await prepared(UNIQUE, kv.prefix("other:"))];
  const write = (tx: Transaction) => declared(UNIQUE).put({ id: "secret", email: "secret" }, { tx });
  await kv.transaction((tx) => read(users).then(() => tx.put("report", "1")));
  await kv.transaction((tx) => read(elsewhere).then(() => write(tx)));
  await kv.transaction((tx) => write(tx).then(() => read(users)));
  await Promise.all([kv.transaction((tx) => tx.get("slow").then(() => write(tx))), read(users)]);
  expect(warnings).toEqual([]);
  await users.delete("secret");
  await kv.transaction((tx) => read(users).then(() => write(tx)));
  expect(warnings).toEqual([expect.stringMatching(/^HOLDFAST_READ_WITHOUT_TX .*"users".*pass \{ tx \}$/)]);
  expect(warnings[0]).not.toContain("secret");
});

test.for<[string, (tx: Transaction, key: string) => void]>([
  ["put", (tx, key) => tx.put(key, "1")],
  ["delete", (tx, key) => tx.delete(key)],
  ["increment", (tx, key) => tx.increment(key)],
])("kv.get warns if a %s of the transaction then has that key", async ([, write]) => {
  await kv.transaction((tx) => kv.get("other").then(() => write(tx, "a:secret")));
  await kv.transaction((tx) => tx.get("a:secret").then(() => write(tx, "a:secret")));
  expect(warnings).toEqual([]);
  await kv.transaction((tx) =>
    kv
      .prefix("a:")
      .get("secret")
      .then(() => write(tx, "a:secret")),
  );
  expect(warnings).toEqual([expect.stringMatching(/^HOLDFAST_READ_WITHOUT_TX .*use tx.get$/)]);
  expect(warnings[0]).not.toContain("secret");
});

test("a compare-and-set, and the probes of a query with tx, do not warn", async () => {
  const users = await prepared(UNIQUE);
  await users.insert({ id: "ann", email: "ann" });
  await kv.put("a", "1");
  await kv.transaction(async (tx) => {
    tx.put("a", "2", { ifVersion: (await kv.get("a"))?.version });
    await users.list("rank", { rank: 3 }, { from: "A", tx });
    await users.delete("ann", { tx });
  });
  expect(warnings).toEqual([]);
});

test("writes with tx, reads, other clients and the library's own writes do not warn", async () => {
  const other = await opened();
  await kv.transaction(async (tx) => {
    const users = await prepared({});
    await users.delete("ann", { tx });
    tx.add(kv.stream("log"), 1);
    await kv.transaction((inner) => inner.get("read"));
    await other.put("audit", "1");
    const lock = await kv.lock("lock", { ttlMs: HOUR_MS });
    await advanceClockOf(kv, 1); // renews it
    await lock.release();
    const queue = new Queue("mail", { connection: {} }, bullmqBackend(kv) as never);
    await queue.add("welcome", {});
    await queue.close();
  });
  expect(warnings).toEqual([]);
});

test("concurrent calls, listeners and work that outlives the function do not warn", async () => {
  const [kv, other] = [await opened(), await opened()];
  using live = await kv.live({ prefix: "flag~" });
  live.onChange(() => void kv.put("heard", "1"));
  const isStored = (key: string): Promise<unknown> => until(key, async () => (await kv.get(key)) !== null);
  const { late } = await kv.transaction(() => ({ late: isStored("heard").then(() => kv.put("late", "1")) }));
  const running = kv.transaction(async () => {
    await isStored("concurrent");
    await other.put("flag~1", "1");
    await late;
  });
  await kv.put("concurrent", "1");
  await running;
  expect(warnings).toEqual([]);
});

test("the write happens in each run, and no error of the commit claims that nothing was changed", async () => {
  vi.spyOn(Math, "random").mockReturnValue(0); // no backoff
  const failing = (end: (tx: Transaction) => unknown): Promise<unknown> =>
    kv.transaction((tx) => kv.increment("runs").then(() => end(tx)));
  await expect(failing((tx) => tx.get("balance").then(() => kv.increment("balance")))).rejects.toThrow(
    /all 20 attempts; the transaction changed nothing\. .* without tx/,
  );
  const narrow = /; the transaction changed nothing$/;
  await expect(failing((tx) => tx.increment("runs", 1, { max: 1 }))).rejects.toThrow(narrow);
  expect((await kv.get("runs"))?.text()).toBe("21");
});

test("the transaction throws its function's own error object", async () => {
  let thrown: unknown;
  const failing = kv.transaction(async () => {
    await kv.put("taken", "1");
    const commit = kv.atomic().check("taken", null).commit();
    thrown = await commit.catch((error: unknown) => error);
    throw thrown;
  });
  expect(await failing.catch((error: unknown) => error)).toBe(thrown);
});

test.for([
  { node: "20.19.0", env: "development", earlier: 99, warns: true },
  { node: "22.12.0", env: "development", earlier: 100, warns: false },
  { node: "20.19.0", env: "production", earlier: 0, warns: false },
  { node: "24.0.0", env: "production", earlier: 100, warns: true },
])("Node.js $node in $env, after $earlier transactions, warns: $warns", async ({ node, env, earlier, warns }) => {
  const copy = `../../../../shared/client/warnings/forgotten-tx.ts?${env}${earlier}`; // with its own count
  const { WriteTracker, endTracking, noticeWrite } = (await import(copy)) as typeof Tracking;
  pretendNode(node);
  vi.stubEnv("NODE_ENV", env);
  const [enable, disable] = (["run", "disable"] as const).map((name) => vi.spyOn(AsyncLocalStorage.prototype, name));
  for (let left = earlier; left >= 0; left--) {
    const tx = {};
    new WriteTracker(kv).track(tx, () => left === 0 && noticeWrite(kv, "put"));
    endTracking(tx);
  }
  expect(warnings.length > 0).toBe(warns);
  for (const spy of [enable, disable]) expect(spy).toHaveBeenCalledTimes(earlier + Number(warns));
});
