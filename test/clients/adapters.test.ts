// The adapters, tested through their third-party libraries. More are in versions/ and keyv.test.ts.
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { TestCluster } from "../../coordinator/testing/cluster.ts";
import { KeyvStore } from "../../shared/adapters/keyv.ts";
import { RateLimitStore } from "../../shared/adapters/rate-limit.ts";
import { type SessionData, SessionStore } from "../../shared/adapters/session.ts";
import driver, { storageDriver } from "../../shared/adapters/unstorage.ts";
import { type ErrorCode, KvError, type KvClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { HAS_PACKAGES, load } from "./packages.ts";
import { Browser, express, type Handler, serve, sessions, type Site } from "./web.ts";
import { startSmallCluster } from "./small-cluster.ts";

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startSmallCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

test("wrong arguments are refused, and the message says what is right", () => {
  expect(() => new SessionStore({ client: kv } as unknown as KvClient)).toThrow(
    "pass the result of `await connect(…)`",
  );
  expect(() => new SessionStore(kv, { ttl: 5 } as object)).toThrow("there is no option ttl, only prefix, ttlMs");
  expect(() => new SessionStore(kv, { ttlMs: 0.5 })).toThrow("ttlMs must be a whole number of ms");
  expect(() => storageDriver(kv, { prefix: "" })).toThrow("clearing would delete all keys of the cluster");
});

describe.skipIf(!HAS_PACKAGES)("holdfast/session (test/clients/install brings the packages)", () => {
  let site: Site;

  beforeAll(async () => {
    const app = express();
    app.use(sessions(new SessionStore(kv)));
    app.get("/login/:ms", (request, response) => {
      request.session.regenerate(() => {
        request.session.user = "Alice";
        request.session.cookie.maxAge = Number(request.params["ms"]);
        response.json(request.sessionID);
      });
    });
    app.get("/user", ({ session }, response) => response.json(session.user ?? null));
    app.get("/logout", ({ session }, response) => session.destroy(() => response.json("bye")));
    site = await serve(app);
  });
  afterAll(() => site[Symbol.asyncDispose]());

  test("a browser stays logged in until it logs out", async () => {
    const [alice, other] = [new Browser(site), new Browser(site)];
    const first = await alice.open("/login/60000");
    expect(await alice.open("/user")).toBe("Alice");
    expect(await other.open("/user")).toBeNull();
    const second = await alice.open("/login/60000");
    expect(second).not.toBe(first);
    expect(await kv.get(`session:${String(first)}`)).toBeNull();
    await alice.open("/logout");
    expect(await alice.open("/user")).toBeNull();
  });

  test("each visit extends the session's TTL", async () => {
    const alice = new Browser(site);
    const key = `session:${String(await alice.open("/login/60000"))}`;
    const before = await kv.get(key);
    await sleep(20);
    expect(await alice.open("/user")).toBe("Alice");
    const after = await kv.get(key);
    expect(after?.expiresAt?.getTime()).toBeGreaterThan(before?.expiresAt?.getTime() ?? Infinity);
  });

  test("it lists and counts sessions", async () => {
    const store = new SessionStore(kv, { prefix: "listed:" });
    await promisify(store.set.bind(store))("a", { cookie: {}, user: "Alice" } as SessionData);
    await promisify(store.set.bind(store))("b", { cookie: {} });
    const sessions = (await promisify(store.all.bind(store))()) as readonly unknown[] | undefined;
    expect(sessions).toContainEqual({ id: "a", cookie: {}, user: "Alice" });
    expect((await promisify(store.ids.bind(store))())?.toSorted()).toEqual(["a", "b"]);
    expect(await promisify(store.length.bind(store))()).toBe(2);
  });

  test("it expires with its cookie", async () => {
    const alice = new Browser(site);
    const key = `session:${String(await alice.open("/login/100"))}`;
    await expect.poll(() => kv.get(key)).toBeNull();
    expect(await alice.open("/user")).toBeNull();
  });

  describe("with options that are functions of the request", () => {
    interface Loaded extends SessionData {
      readonly user?: string;
      readonly save?: unknown;
    }
    const request = { get: (): string => "shop.example" };
    const stored = { cookie: { originalMaxAge: null, expires: null, httpOnly: true, path: "/" }, user: "Alice" };

    async function storeWithSession(): Promise<{ readonly store: SessionStore; readonly ids: readonly string[] }> {
      const store = new SessionStore(kv, { prefix: "functions:" });
      const ids: string[] = [];
      const genid = ({ get }: typeof request): string => String(ids.push(get()));
      const cookie = ({ get }: typeof request): object => ({ domain: get() });
      const options = { store, genid, cookie, secret: "secret", resave: false, saveUninitialized: false };
      load<(options: object) => Handler>("express-session")(options);
      await promisify(store.set.bind(store))("a", stored);
      return { store, ids };
    }

    test("later requests generate no id, and a session keeps the cookie that it was stored with", async () => {
      const { store, ids } = await storeWithSession();
      const sessions = [1, 2, 3].map(() => store.createSession({ ...request, sessionID: "a" }, stored));
      expect(ids).toHaveLength(1);
      expect(JSON.parse(JSON.stringify(sessions))).toEqual([stored, stored, stored]);
    });

    test("load works without a request, also before the first one", async () => {
      const { store } = await storeWithSession();
      const loadSession = promisify(store.load.bind(store)<Loaded>);
      expect(await loadSession("a")).toMatchObject({ user: "Alice" });
      store.createSession({ ...request, sessionID: "a" }, stored);
      expect(await loadSession("a")).toMatchObject({ user: "Alice", save: expect.any(Function) });
    });
  });

  test("load works in a store that no middleware has", async () => {
    const store = new SessionStore(kv, { prefix: "alone:" });
    await promisify(store.set.bind(store))("a", { cookie: {}, user: "Alice" } as SessionData);
    expect(await promisify(store.load.bind(store))("a")).toMatchObject({ user: "Alice" });
  });
});

describe("holdfast/rate-limit", () => {
  test.skipIf(!HAS_PACKAGES)("fifty servers together allow no request more than the limit, and none less", async () => {
    const { rateLimit } = load<{ readonly rateLimit: (options: object) => Handler }>("express-rate-limit");
    const sites = await Promise.all(
      Array.from({ length: 50 }, async () => {
        const store = new RateLimitStore(await cluster.connect(PATIENT));
        const app = express();
        app.use(rateLimit({ windowMs: 3_600_000, limit: 100, store }));
        app.get("/", (_request, response) => response.json("welcome"));
        return await serve(app);
      }),
    );
    const requests = sites.flatMap(({ url }) => Array.from({ length: 8 }, () => fetch(url)));
    const states = (await Promise.all(requests)).map(({ status }) => status);
    expect(states.filter((status) => status === 200)).toHaveLength(100);
    expect(states.filter((status) => status === 429)).toHaveLength(300);
    await Promise.all(sites.map((site) => site[Symbol.asyncDispose]()));
  });

  test("a decrement admits another request, but not in the next window", async () => {
    const store = new RateLimitStore(kv, { prefix: "limit:" });
    store.init({ windowMs: 60_000 });
    await store.increment("a");
    const { totalHits, resetTime } = await store.increment("a");
    expect(totalHits).toBe(2);
    expect(resetTime.getTime() - Date.now()).toBeGreaterThan(0);
    await store.decrement("a");
    expect(await store.get("a")).toMatchObject({ totalHits: 1 });
    await store.resetKey("a");
    await store.decrement("a");
    expect(await store.get("a")).toBeUndefined();
    await store.increment("a");
    await store.resetAll();
    expect(await store.get("a")).toBeUndefined();
  });

  test("requests of an earlier window that end beside new ones admit none of them", async () => {
    const store = new RateLimitStore(kv, { prefix: "late:" });
    const ended = Array.from({ length: 3 }, () => store.decrement("a"));
    const hits = await Promise.all(Array.from({ length: 3 }, () => store.increment("a")));
    await Promise.all(ended);
    expect(hits.map(({ totalHits }) => totalHits)).toEqual([1, 2, 3]);
  });
});

test("they also work with a client whose level is `one`", async () => {
  const fast = await cluster.connect({ ...PATIENT, consistency: "one" });
  expect(await new RateLimitStore(fast, { prefix: "one:" }).increment("a")).toMatchObject({ totalHits: 1 });
  const store = new SessionStore(fast);
  await promisify(store.touch.bind(store))("a", { cookie: {} });
  await kv.putJson("session:a", { cookie: {} });
  await promisify(store.compareAndSet.bind(store))("a", "a", { cookie: {} });
});

test("a write is retried once if its outcome is unknown, and not if it has failed", async () => {
  const codes: ErrorCode[] = ["TIMEOUT", "NO_LEADER"];
  const increment: KvClient["increment"] = async (key: string) => {
    const counter = await kv.increment(key);
    const code = codes.shift();
    if (code !== undefined) throw new KvError(code, "the answer is lost");
    return counter as never;
  };
  const store = new RateLimitStore({ increment } as KvClient, { prefix: "unknown:" });
  await expect(store.increment("a")).rejects.toThrow("the answer is lost");
  expect(await store.increment("a")).toMatchObject({ totalHits: 3 });
});

interface Storage {
  setItem(key: string, value: unknown, options?: object): Promise<void>;
  setItemRaw(key: string, value: Uint8Array): Promise<void>;
  getItem(key: string): Promise<unknown>;
  getItemRaw(key: string): Promise<unknown>;
  hasItem(key: string): Promise<boolean>;
  removeItem(key: string): Promise<void>;
  getKeys(): Promise<string[]>;
  clear(): Promise<void>;
  dispose(): Promise<void>;
}

test.skipIf(!HAS_PACKAGES)("holdfast/unstorage connects by itself if it gets addresses", async () => {
  const { createStorage } = load<{ readonly createStorage: (options: object) => Storage }>("unstorage");
  const storage = createStorage({
    driver: driver({ driver: "holdfast/unstorage", addresses: cluster.addresses, prefix: "nitro:" }),
  });
  await storage.setItem("a", { b: 1 });
  expect(await storage.getItem("a")).toEqual({ b: 1 });
  expect((await kv.get("nitro:a"))?.text()).toBe('{"b":1}');
  await storage.dispose();
});

test("clearing a KeyvStore without a namespace keeps those with one", async () => {
  const [plain, users] = [new KeyvStore(kv), new KeyvStore(kv)];
  users.namespace = "users";
  await plain.set("a", "1");
  await users.set("a", "2");
  for await (const entry of plain.iterator()) expect(entry).toEqual(["a", "1"]);
  await plain.clear();
  expect([await plain.get("a"), await users.get("a")]).toEqual([undefined, "2"]);
  await users.clear();
  expect(await users.get("a")).toBeUndefined();
});

test.skipIf(!HAS_PACKAGES)("holdfast/unstorage reads, writes, lists, deletes, and lets values expire", async () => {
  const { createStorage } = load<{ readonly createStorage: (options: object) => Storage }>("unstorage");
  const storage = createStorage({ driver: storageDriver(kv) });
  await storage.setItem("a:b", { c: 1 });
  await storage.setItem("a:c", "text", { ttl: 60 });
  await storage.setItemRaw("bytes", Uint8Array.of(0, 255));
  expect(await storage.getItem("a:b")).toEqual({ c: 1 });
  expect(await storage.getItem("a:c")).toBe("text");
  expect((await kv.get("storage:a:c"))?.ttlMs).toBeGreaterThan(1_000);
  expect(await storage.getItemRaw("bytes")).toEqual(Buffer.of(0, 255));
  expect((await storage.getKeys()).toSorted()).toEqual(["a:b", "a:c", "bytes"]);
  await storage.removeItem("a:b");
  expect([await storage.hasItem("a:b"), await storage.getItem("a:b")]).toEqual([false, null]);
  await storage.clear();
  expect(await storage.getKeys()).toEqual([]);
});
