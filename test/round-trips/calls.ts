// The calls whose round trips are counted. Each row prepares its keys, and returns the call.
//
// What scans stays in one partition, so that its pages do not depend on the keys of other rows.
import { Queue, setDefaultBackendFactory } from "bullmq";
import { addJob, bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { KeyvStore } from "../../shared/adapters/keyv.ts";
import { RateLimitStore } from "../../shared/adapters/rate-limit.ts";
import { SessionStore } from "../../shared/adapters/session.ts";
import { storageDriver } from "../../shared/adapters/unstorage.ts";
import type { KvClient, StandardSchema } from "../../shared/client/client.ts";

interface Surroundings {
  readonly kv: KvClient;
  /** A second client with the same keys. */
  readonly other: KvClient;
  readonly connect: () => Promise<KvClient>;
}

export type Prepare = (surroundings: Surroundings) => Promise<() => unknown>;
type Table = Readonly<Record<string, Prepare>>;

const PARTITION = "p~";
const TTL_MS = 10 * 24 * 3_600_000;
const LASTING = { ttlMs: TTL_MS };
const SESSION = { cookie: { originalMaxAge: null, expires: null } };
const KEYS = Array.from({ length: 2_000 }, (_, index) => `key:${index}`);
const PAIRS = KEYS.map((key) => [key, "1"] as const);
const WAITERS = 5_000;

/** Rows for several calls on what `make` returns. */
function rows<Subject>(
  owner: string,
  make: (surroundings: Surroundings) => Subject | Promise<Subject>,
  calls: Readonly<Record<string, (subject: Subject) => unknown>>,
): Table {
  const table: Record<string, Prepare> = {};
  for (const [name, call] of Object.entries(calls))
    table[`${owner}.${name}`] = async (surroundings) => {
      const subject = await make(surroundings);
      return () => call(subject);
    };
  return table;
}

function partitionWith(pairs: readonly (readonly [string, string])[]): (given: Surroundings) => Promise<KvClient> {
  return async ({ kv, other }) => {
    await other.prefix(PARTITION).putMany(pairs);
    return kv.prefix(PARTITION);
  };
}

const withKey = partitionWith([["a", "1"]]);

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) found.push(item);
  return found;
}

function called(start: (callback: (error?: unknown) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => start((error) => (error instanceof Error ? reject(error) : resolve())));
}

async function fulfilled(results: Promise<PromiseSettledResult<unknown>[]>): Promise<void> {
  for (const result of await results) if (result.status === "rejected") throw result.reason;
}

/** Each is one request. */
export const WRITES: Table = rows("KvClient", withKey, {
  put: (kv) => kv.put("a", "2"),
  putJson: (kv) => kv.putJson("a", 2),
  delete: (kv) => kv.delete("a"),
  expire: (kv) => kv.expire("a", LASTING),
  increment: (kv) => kv.increment("a"),
  append: (kv) => kv.append("a", "2"),
  atomic: (kv) => kv.atomic().check("e", null).put("a", "2").putJson("b", 2).increment("c").delete("d").commit(),
  putMany: (kv) => fulfilled(kv.putMany([["a", "2"]])),
  deleteMany: (kv) => fulfilled(kv.deleteMany(["a"])),
});

const CLIENT: Table = {
  ...rows("holdfast", (given) => given, { connect: async ({ connect }) => (await connect()).close() }),
  ...rows("KvClient", withKey, {
    get: (kv) => kv.get("a"),
    "get at one": (kv) => kv.get("a", { consistency: "one" }),
    "get at all": (kv) => kv.get("a", { consistency: "all" }),
    getMany: (kv) => fulfilled(kv.getMany(["a", "b"])),
    scan: (kv) => all(kv.scan()),
    scanPage: (kv) => kv.scanPage(),
    count: (kv) => kv.count({ prefix: "a" }),
    deletePrefix: (kv) => kv.deletePrefix("a"),
    transaction: (kv) => kv.transaction(async (tx) => tx.putJson("b", await tx.get("a"))),
    "transaction with a range": (kv) =>
      kv.transaction(async (tx) => tx.putJson("b", await all(tx.scan({ prefix: "range~" })))),
    lock: (kv) => kv.lock("b", LASTING),
    "lock with waitMs": (kv) => kv.lock("b", { ...LASTING, waitMs: TTL_MS }),
    watch: (kv) => kv.watch().ready,
    live: (kv) => kv.live(),
    watchQuery: (kv) => kv.watchQuery((tx) => tx.get("a")).next(),
  }),
  ...rows("KvClient", ({ connect }) => connect(), { "count of all": (kv) => kv.count().then(() => kv.close()) }),
  ...rows("Lock", ({ kv }) => kv.lock("a", LASTING), { release: (lock) => lock.release() }),
  ...rows("LiveMap", async ({ kv }) => ({ written: await kv.put("a", "1"), map: await kv.live() }), {
    waitFor: ({ map, written }) => map.waitFor(written),
  }),
  ...rows("Stream", async ({ kv, other }) => (await other.stream("log").add(1), kv), {
    add: (kv) => kv.stream("log").add(2),
    "add in a commit": (kv) => kv.atomic().put("a", "1").add(kv.stream("log"), 2).commit(),
    read: (kv) => all(kv.stream("log").read({ after: 0, wait: false })),
    delete: (kv) => kv.stream("log").delete(),
  }),
};

interface Issue {
  readonly id: string;
  readonly project: string;
  readonly slug: string;
  readonly rank?: number;
  readonly labels?: readonly string[];
}

const WEB = { project: "web" };
const schema: StandardSchema<Issue> = { "~standard": { version: 1, validate: (value) => ({ value: value as Issue }) } };

function issuesOf(kv: KvClient) {
  return kv.collection("issues", {
    schema,
    unique: { slug: ["project", { field: "slug", ignoreCase: true }] },
    indexes: { rank: { by: ["project"], sort: [{ field: "rank", default: 0 }] }, label: { by: ["labels"] } },
    version: 1,
  });
}

/** Their ids and ranks count from 1. */
async function withIssues(kv: KvClient, length: number) {
  const issues = issuesOf(kv);
  await issues.prepare();
  const ranks = Array.from({ length }, (_, index) => index + 1);
  await Promise.all(ranks.map((rank) => issues.insert({ ...WEB, id: String(rank), slug: `issue-${rank}`, rank })));
  return issues;
}

/** It has not read its definition yet. */
async function collection({ kv, other }: Surroundings, prefix: string, records: number) {
  await withIssues(other.prefix(prefix), records);
  return issuesOf(kv.prefix(prefix));
}

const COLLECTIONS: Table = {
  ...rows("Collection", (given) => collection(given, "spread:", 21), {
    insert: (issues) => issues.insert({ ...WEB, slug: "new" }),
    list: (issues) => issues.list("rank", WEB, { limit: 20 }),
    "list of two pages": async (issues) =>
      issues.list("rank", WEB, { after: (await issues.list("rank", WEB, { limit: 20 })).next }),
    "list without a limit": (issues) => issues.list("rank", WEB),
  }),
  ...rows("Collection", (given) => collection(given, PARTITION, 2), {
    get: (issues) => issues.get("1"),
    "get of a tenant": (issues) => issues.tenant("acme").get("1"),
    getMany: (issues) => issues.getMany(["1", "2"]),
    find: (issues) => issues.find("slug", { ...WEB, slug: "issue-1" }),
    "find that misses": (issues) => issues.find("slug", { ...WEB, slug: "Other" }),
    "find in the wrong case": (issues) => issues.find("slug", { project: "Web", slug: "issue-1" }),
    "list in the wrong case": (issues) => issues.list("rank", { project: "Web" }),
    "count in the wrong case": (issues) => issues.count("rank", { project: "Web" }),
    insertMany: (issues) => issues.insertMany(["a", "b", "c"].map((slug) => ({ ...WEB, slug }))),
    upsert: (issues) => issues.upsert("slug", { ...WEB, slug: "new" }, { insert: { ...WEB, slug: "new" }, update: {} }),
    put: (issues) => issues.put({ ...WEB, id: "1", slug: "new" }),
    update: (issues) => issues.update("1", { rank: 9 }),
    delete: (issues) => issues.delete("1"),
    iterate: (issues) => all(issues.iterate("rank", WEB)),
    watch: (issues) => issues.watch("rank", WEB).next(),
    count: (issues) => issues.count("rank", WEB),
    "count without an index": (issues) => issues.count(),
    all: (issues) => all(issues.all()),
    tenants: (issues) => all(issues.tenants()),
    clear: (issues) => issues.clear(),
    check: (issues) => issues.check(),
    repair: (issues) => issues.repair(),
    prepare: (issues) => issues.prepare(),
    prune: (issues) => issues.prune(),
    rewrite: (issues) => issues.rewrite(),
  }),
  ...rows("Collection", ({ kv }) => withIssues(kv.prefix(PARTITION), 0), {
    "insert after prepare": (issues) => issues.insert({ ...WEB, slug: "new" }),
  }),
  ...rows("Collection", ({ kv }) => issuesOf(kv.prefix(PARTITION)), {
    "prepare for the first time": (issues) => issues.prepare(),
  }),
};

async function keyv({ kv }: Surroundings) {
  const store = new KeyvStore(kv.prefix(PARTITION));
  await store.set("a", "1");
  return store;
}

async function sessions({ kv }: Surroundings) {
  const store = new SessionStore(kv.prefix(PARTITION), LASTING);
  store.generate = () => {};
  await called((done) => store.set("a", SESSION, done));
  return store;
}

async function limits({ kv }: Surroundings) {
  const store = new RateLimitStore(kv.prefix(PARTITION));
  store.init({ windowMs: TTL_MS });
  await store.increment("a");
  return store;
}

async function storage({ kv }: Surroundings) {
  const driver = storageDriver(kv.prefix(PARTITION));
  await driver.setItem("a", "1");
  return driver;
}

async function jobs(given: Surroundings): Promise<Surroundings & { readonly queue: Queue }> {
  setDefaultBackendFactory(bullmqBackend(given.kv) as never);
  const queue = new Queue("mails", { connection: {} });
  await queue.add("welcome", {});
  return { ...given, queue };
}

const ADAPTERS: Table = {
  ...rows("KeyvStore", keyv, {
    get: (store) => store.get("a"),
    set: (store) => store.set("a", "2"),
    delete: (store) => store.delete("a"),
    iterator: (store) => all(store.iterator()),
    clear: (store) => store.clear(),
  }),
  ...rows("SessionStore", sessions, {
    get: (store) => called((done) => store.get("a", done)),
    load: (store) => called((done) => store.load("b", done)),
    set: (store) => called((done) => store.set("a", SESSION, done)),
    compareAndSet: (store) => called((done) => store.compareAndSet("a", "a", SESSION, done)),
    touch: (store) => called((done) => store.touch("a", SESSION, done)),
    regenerate: (store) => called((done) => store.regenerate({ sessionID: "a" }, done)),
    destroy: (store) => called((done) => store.destroy("a", done)),
    all: (store) => called((done) => store.all(done)),
    ids: (store) => called((done) => store.ids(done)),
    length: (store) => called((done) => store.length(done)),
    clear: (store) => called((done) => store.clear(done)),
  }),
  ...rows("RateLimitStore", limits, {
    get: (store) => store.get("a"),
    increment: (store) => store.increment("a"),
    decrement: (store) => store.decrement("a"),
    resetKey: (store) => store.resetKey("a"),
    resetAll: (store) => store.resetAll(),
  }),
  ...rows("driver", storage, {
    hasItem: (driver) => driver.hasItem("a"),
    getItem: (driver) => driver.getItem("a"),
    getKeys: (driver) => driver.getKeys(),
    setItem: (driver) => driver.setItem("a", "2"),
    removeItem: (driver) => driver.removeItem("a"),
    clear: (driver) => driver.clear(),
    watch: async (driver) => (await driver.watch(() => {}))(),
  }),
  ...rows("Queue", jobs, {
    add: ({ queue }) => queue.add("welcome", {}),
    getJob: ({ queue }) => queue.getJob("1"),
    addJob: ({ kv, queue }) => kv.transaction((tx) => addJob(tx, queue, "welcome", {})),
  }),
};

export const CALLS: Table = { ...WRITES, ...CLIENT, ...ADAPTERS, ...COLLECTIONS };

export const BULK_CALLS: Table = rows("KvClient", partitionWith(PAIRS), {
  getMany: (kv) => fulfilled(kv.getMany(KEYS)),
  "getMany of one key each": (kv) => Promise.all(KEYS.map((key) => fulfilled(kv.getMany([key])))),
  putMany: (kv) => fulfilled(kv.putMany(PAIRS)),
  "putMany with keepTtl": (kv) => fulfilled(kv.putMany(PAIRS, { keepTtl: true })),
  "putMany with ifValue": (kv) => fulfilled(kv.putMany(PAIRS, { ifValue: "1" })),
  deleteMany: (kv) => fulfilled(kv.deleteMany(KEYS)),
  "deleteMany with previous": (kv) => fulfilled(kv.deleteMany(KEYS, { previous: true })),
  deletePrefix: (kv) => kv.deletePrefix("key:"),
  scan: (kv) => all(kv.scan({ values: true })),
});

/** A release by a client in which more callers wait for locks than it can have requests in flight. */
export function inCrowd(locks: number): Prepare {
  return async ({ kv, other }) => {
    const names = Array.from({ length: locks }, (_, index) => String(index));
    await other.putMany(names.slice(1).map((name) => [name, "held"]));
    const held = await kv.lock("0", LASTING);
    const stop = new AbortController();
    for (const name of names)
      for (let waiter = 0; waiter < WAITERS / locks; waiter++)
        kv.lock(name, { ...LASTING, waitMs: TTL_MS, signal: stop.signal }).catch(() => {});
    await kv.put("behind the crowd", "1");
    return () => held.release().finally(() => stop.abort());
  };
}
