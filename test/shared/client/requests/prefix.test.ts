// `kv.prefix`, with a real cluster in this process.
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { toArray } from "../../../support/to-array.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { KeyvStore } from "../../../../shared/adapters/keyv.ts";
import { RateLimitStore } from "../../../../shared/adapters/rate-limit.ts";
import { SessionStore } from "../../../../shared/adapters/session.ts";
import { storageDriver } from "../../../../shared/adapters/unstorage.ts";
import type { Atomic, Change, KvClient, Transaction, Watch } from "../../../../shared/client/client.ts";
import { KEY_BYTES_MAX } from "../../../../shared/limits.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";

let cluster: TestCluster;
let kv: KvClient;
/** For the keys that begin with `app:`. */
let app: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
  app = kv.prefix("a").prefix("pp:");
});
afterAll(() => cluster.close());

const keysOf = async (client: KvClient): Promise<string[]> => (await toArray(client.scan())).sort();

async function firstChange(watch: Watch): Promise<Change | undefined> {
  for await (const change of watch) return change;
  return undefined;
}

/** What a method does with the key `k`, and what it must return. */
type Uses<Target> = { readonly [Method in keyof Target]: readonly [use: (target: Target) => unknown, result: unknown] };

const written = { version: expect.any(String) as string };
const entry = expect.objectContaining({ key: "k" }) as unknown;
const done = { status: "fulfilled" };
const read = async (transaction: (tx: Transaction) => unknown): Promise<unknown> =>
  await app.transaction(async (tx) => await transaction(tx));

// A new method has to be added here, or the types do not fit.
const CLIENT: Uses<KvClient> = {
  put: [(it) => it.put("k", "1"), written],
  putJson: [(it) => it.putJson("k", [1]), written],
  get: [(it) => it.get("k"), entry],
  getMany: [(it) => it.getMany(["k"]), [{ ...done, value: entry }]],
  putMany: [(it) => it.putMany([["k", "1"]]), [{ ...done, value: written }]],
  deleteMany: [(it) => it.deleteMany(["k"]), [{ ...done, value: { found: true, ...written } }]],
  delete: [(it) => it.delete("k"), { found: true, ...written }],
  deletePrefix: [(it) => it.deletePrefix("k"), 1],
  expire: [(it) => it.expire("k", { ttlMs: 60_000 }), { found: true, ...written }],
  increment: [(it) => it.increment("k"), { value: 2, applied: true, ...written }],
  append: [(it) => it.append("k", "0"), { bytes: 2, ...written }],
  atomic: [(it) => it.atomic().check("k", null).commit(), "CONDITION_FAILED k"],
  transaction: [async (it) => await it.transaction((tx) => tx.get("k")), entry],
  outside: [(it) => it.transaction(() => it.outside(() => it.get("k"))), entry],
  watchQuery: [
    async (it) => {
      for await (const result of it.watchQuery((tx) => tx.get("k"))) return result;
      return undefined;
    },
    entry,
  ],
  lock: [(it) => it.lock("k2").then((lock) => lock.release().then(() => lock.name)), "k2"],
  scan: [
    async (it) => [await toArray(it.scan({ prefix: "k" })), await toArray(it.scan({ values: true }))],
    [["k"], [entry]],
  ],
  scanPage: [(it) => it.scanPage({ values: true }), { keys: ["k"], entries: [entry] }],
  watch: [(it) => firstChange(it.watch({ prefix: "k" })), expect.objectContaining({ key: "k", entry })],
  live: [async (it) => [...(await it.live({ prefix: "k" }))], [["k", entry]]],
  stream: [
    (it) =>
      it
        .stream("k")
        .add(1)
        .then(() => it.stream("k").delete())
        .then(() => it.stream("k").add(2)),
    { id: 3 },
  ],
  collection: [
    async (it) => {
      const validate = (value: unknown) => ({ value: value as { id: string } });
      const records = it.collection("k", { schema: { "~standard": { version: 1, validate } }, indexes: { all: {} } });
      await records.prepare();
      await records.put({ id: "1" });
      return (await records.list("all", {})).items;
    },
    [{ id: "1" }],
  ],
  count: [(it) => it.count(), "BAD_REQUEST undefined"],
  prefix: [(it) => it.prefix("k:").put("2", "1"), written],
  isReachable: [(it) => it.isReachable, true],
  close: [(it) => it.prefix("k").close(), undefined],
  [Symbol.asyncDispose]: [(it) => it.prefix("k")[Symbol.asyncDispose](), undefined],
};
const ATOMIC: Uses<Atomic> = {
  check: [(it) => it.check("k", null).commit(), "CONDITION_FAILED k"],
  put: [(it) => it.put("k", "2").commit(), written],
  putJson: [(it) => it.putJson("k", [1]).commit(), written],
  delete: [(it) => it.delete("k").commit(), written],
  increment: [(it) => it.increment("k").commit(), written],
  add: [(it) => it.check("k", null).add(app.stream("k"), 1).commit(), "CONDITION_FAILED k"],
  commit: [(it) => it.put("k2", "1").commit(), written],
};
const TRANSACTION: Uses<Pick<Transaction, keyof Transaction & string>> = {
  scan: [(it) => (it.put("k~1", "1"), it.scan({ prefix: "k~" }).next()), { done: false, value: "k~1" }],
  get: [(it) => it.get("k"), entry],
  put: [(it) => it.put("k", "2"), undefined],
  putJson: [(it) => it.putJson("k", [1]), undefined],
  delete: [(it) => it.delete("k"), undefined],
  increment: [(it) => it.increment("k"), undefined],
  add: [(it) => it.add(app.stream("k"), 1), undefined],
};

/** Runs them with the key `app:k` there, and others that they must not touch. */
async function check<Target>(uses: Uses<Target>, run: (use: (target: Target) => unknown) => unknown): Promise<void> {
  for (const [method, [use, result]] of Object.entries(uses) as [string, Uses<Target>[keyof Target]][]) {
    await kv.deleteMany(await keysOf(kv));
    await kv.putMany(["k", "k:1", "app:", "app:k", "ap"].map((key) => [key, "1"]));
    const others = async (): Promise<unknown> => await kv.getMany(["k", "k:1", "app:", "ap"]);
    const before = await others();
    const outcome = await (async () => run(use))().catch((error: unknown) => {
      const { code, message, details } = error as { code: string; message: string; details: { key?: string } };
      expect(message).not.toContain("app:");
      return `${code} ${details.key}`;
    });
    expect(outcome, method).toEqual(result);
    expect(await others(), method).toEqual(before);
    const foreign = (await keysOf(kv)).filter((key) => !/^(?:k|k:1|ap|app:.*)$/.test(key));
    expect(foreign, method).toEqual([]);
  }
}

test("every method names keys without the prefix, in arguments, results and errors", async () => {
  await check(CLIENT, (use) => use(app));
  await check(ATOMIC, (use) => use(app.atomic()));
  await check(TRANSACTION, (use) => read(use));
});

test("the adapters take such a client, and clear only its keys", async () => {
  await kv.deleteMany(await keysOf(kv));
  await kv.put("cache:mine", "1");
  const sessions = new SessionStore(app);
  const cache = new KeyvStore(app);
  const files = storageDriver(app);
  const limits = new RateLimitStore(app);
  const changes: string[] = [];
  const unwatch = await files.watch((event, key) => void changes.push(`${event} ${key}`));
  await promisify(sessions.set.bind(sessions))("s", { cookie: {} });
  await cache.set("c", "1");
  await files.setItem("f", "1");
  await limits.increment("l");
  expect(await keysOf(kv)).toEqual(["app:cache:c", "app:rate-limit:l", "app:session:s", "app:storage:f", "cache:mine"]);
  expect([
    await promisify(sessions.ids.bind(sessions))(),
    await toArray(cache.iterator()),
    await files.getKeys(),
  ]).toEqual([["s"], [["c", "1"]], ["f"]]);
  await soon(() => expect(changes).toEqual(["update f"])); // or it would only receive the removal
  await Promise.all([promisify(sessions.clear.bind(sessions))(), cache.clear(), files.clear(), limits.resetAll()]);
  expect(await keysOf(kv)).toEqual(["cache:mine"]);
  await soon(() => expect(changes).toEqual(["update f", "remove f"]));
  unwatch();
});

test("the limits are those of the whole key, and a prefix has at least one character", async () => {
  const longest = "k".repeat(KEY_BYTES_MAX - "app:".length);
  await app.put(longest, "1");
  for (const tooLong of [() => app.get(`${longest}k`), () => app.atomic().delete(`${longest}k`).commit()])
    await expect(tooLong()).rejects.toMatchObject({ code: "TOO_LARGE", outcome: "failed" });
  expect(() => app.watch({ prefix: `${longest}k` })).toThrow("limit is 1024");
  expect(() => app.prefix(`${longest}k`)).toThrow("limit is 1024");
  expect(() => app.prefix("")).toThrow("at least one character");
  expect(() => app.prefix(undefined as unknown as string)).toThrow("must be a string");
});

test("close ends the watches of the client and of those made from it, and only connect's client disconnects", async () => {
  const root = await cluster.connect();
  const [outer, other] = [root.prefix("outer:"), root.prefix("other:")];
  const watched = [outer.prefix("inner:"), other, root].map((client) => toArray(client.watch({ since: "now" })));
  await outer.close();
  expect(await watched[0]).toEqual([]);
  await outer.put("k", "1");
  expect((await root.get("outer:k"))?.text()).toBe("1");
  await root.close();
  await Promise.all(watched);
  await expect(outer.get("k")).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
});

test("reads at level one name keys without the prefix, too", async () => {
  await app.put("k", "1");
  expect(await app.get("k", { consistency: "one" })).toMatchObject({ key: "k", stale: true });
});
