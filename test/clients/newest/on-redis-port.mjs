// One ordinary use of each library that works through the Redis port and has no other test.
// newest.test.ts runs this in the folder of the libraries.
import "reflect-metadata";
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { Redis } from "ioredis";
import { createClient } from "redis";
// The port is not exported, and only accepts a client of the same, unbundled modules.
import { RedisServer } from "./node_modules/holdfast/dist/coordinator/redis/server.js";
import { startCluster } from "./node_modules/holdfast/dist/coordinator/testing/cluster.js";
import { NO_SECURITY } from "./node_modules/holdfast/dist/shared/net/security.js";

const HOUR_MS = 3_600_000;
const host = "127.0.0.1";
const cluster = await startCluster({ electionTimeoutMs: 60_000 });
const kv = await cluster.connect({ timeoutMs: 60_000 });
const server = await RedisServer.start({ host, port: 0, kv, security: NO_SECURITY, log: () => {} });
const port = Number(server.address.split(":")[1]);
const url = `redis://${server.address}`;
const ioredis = new Redis(url);
const nodeRedis = await createClient({ url }).connect();
after(async () => {
  await Promise.all([ioredis.quit(), nodeRedis.close()]);
  await server.stop();
  await cluster.close();
});

/** Returns the application's address. */
async function startKoa(t, middlewareOf) {
  const app = new (await import("koa")).default({ keys: ["secret"] });
  for (const middleware of middlewareOf(app)) app.use(middleware);
  const site = app.listen(0, host);
  t.after(() => site.close());
  await once(site, "listening");
  return `http://${host}:${site.address().port}`;
}

/** Requests a page twice, the second time with the cookies of the first. */
async function twoPages(request) {
  const first = await request({});
  const cookie = first.headers.getSetCookie().map((header) => header.split(";")[0]);
  return [await first.text(), await (await request({ headers: { cookie: cookie.join("; ") } })).text()];
}

void test("@keyv/redis", async (t) => {
  const keyv = (await import("@keyv/redis")).createKeyv(url, { namespace: "keyv" });
  t.after(() => keyv.disconnect());
  await keyv.set("a", 1, HOUR_MS);
  await keyv.setMany([{ key: "b", value: 2, ttl: HOUR_MS }]);
  assert.deepEqual(await keyv.getMany(["a", "b", "c"]), [1, 2, undefined]);
  await keyv.clear();
  assert.equal(await keyv.has("a"), false);
});

void test("cache-manager-redis-yet", async (t) => {
  const store = await (await import("cache-manager-redis-yet")).redisStore({ url });
  t.after(() => store.client.quit());
  await store.set("yet", { a: 1 }, HOUR_MS);
  assert.deepEqual(await store.mget("yet", "missing"), [{ a: 1 }, undefined]);
});

void test("bentocache", async () => {
  const { BentoCache, bentostore } = await import("bentocache");
  const { redisDriver } = await import("bentocache/drivers/redis");
  const store = bentostore().useL2Layer(redisDriver({ connection: { host, port } }));
  const cache = new BentoCache({ default: "store", stores: { store } });
  await cache.set({ key: "bento", value: 1, ttl: HOUR_MS });
  assert.equal(await cache.getOrSet({ key: "bento", factory: () => 2 }), 1);
  await cache.disconnectAll();
});

void test("async-cache-dedupe", async () => {
  const { createCache } = await import("async-cache-dedupe");
  const cache = createCache({
    ttl: 3_600,
    storage: { type: "redis", options: { client: ioredis, invalidation: true } },
  });
  let calls = 0;
  cache.define("count", { references: () => ["counts"] }, async () => ++calls);
  assert.deepEqual([await cache.count(), await cache.count()], [1, 1]);
  await cache.invalidateAll("counts");
  assert.equal(await cache.count(), 2);
});

void test("LaunchDarkly's Redis store", async (t) => {
  const { RedisFeatureStore } = await import("@launchdarkly/node-server-sdk-redis");
  const store = RedisFeatureStore({ redisOpts: { host, port }, cacheTTL: 0 })({ basicConfiguration: {} });
  t.after(() => store.close());
  const kind = { namespace: "features" };
  await new Promise((resolve) => store.init({ features: { dark: { key: "dark", version: 1 } } }, resolve));
  await new Promise((resolve) => store.upsert(kind, { key: "dark", version: 2 }, resolve));
  assert.equal((await new Promise((resolve) => store.get(kind, "dark", resolve))).version, 2);
});

void test("@fortedigital/nextjs-cache-handler", async () => {
  const { default: createHandler } = await import("@fortedigital/nextjs-cache-handler/redis-strings");
  const handler = createHandler({ client: nodeRedis, keyPrefix: "next:", timeoutMs: 60_000 });
  const lifespan = { expireAt: Math.ceil((Date.now() + HOUR_MS) / 1_000) };
  await handler.set("page", { value: { kind: "FETCH" }, lastModified: Date.now(), tags: ["shop"], lifespan });
  assert.equal((await handler.get("page", { implicitTags: [] })).value.kind, "FETCH");
  await handler.revalidateTag("shop");
  assert.equal(await handler.get("page", { implicitTags: [] }), null);
});

void test("koa-session with koa-redis", async (t) => {
  const [{ default: session }, { default: redisStore }] = await Promise.all([
    import("koa-session"),
    import("koa-redis"),
  ]);
  const store = redisStore({ host, port });
  t.after(() => store.quit());
  const count = (context) => (context.body = String((context.session.visits = (context.session.visits ?? 0) + 1)));
  const site = await startKoa(t, (app) => [session({ store }, app), count]);
  assert.deepEqual(await twoPages((options) => fetch(site, options)), ["1", "2"]);
});

void test("hono-sessions", async () => {
  const [{ Hono }, { sessionMiddleware }] = await Promise.all([import("hono"), import("hono-sessions")]);
  const save = (id, data) => ioredis.set(`hono:${id}`, JSON.stringify(data), "PX", HOUR_MS);
  const store = {
    getSessionById: async (id) => JSON.parse(await ioredis.get(`hono:${id}`)),
    createSession: save,
    persistSessionData: save,
    deleteSession: (id) => ioredis.del(`hono:${id}`),
  };
  const app = new Hono().use(sessionMiddleware({ store, encryptionKey: "x".repeat(32) })).get("/", (context) => {
    const session = context.get("session");
    session.set("visits", (session.get("visits") ?? 0) + 1);
    return context.text(String(session.get("visits")));
  });
  assert.deepEqual(await twoPages((options) => app.request("/", options)), ["1", "2"]);
});

void test("@fastify/rate-limit", async () => {
  const app = (await import("fastify")).default();
  await app.register(import("@fastify/rate-limit"), { max: 1, timeWindow: HOUR_MS, redis: ioredis });
  app.get("/", () => "welcome");
  assert.deepEqual([(await app.inject("/")).statusCode, (await app.inject("/")).statusCode], [200, 429]);
});

void test("hono-rate-limiter", async () => {
  const client = {
    scriptLoad: (script) => ioredis.script("LOAD", script),
    evalsha: (sha, keys, args) => ioredis.evalsha(sha, keys.length, ...keys, ...args),
  };
  const store = new (await import("hono-rate-limiter")).RedisStore({ client });
  store.init({ windowMs: HOUR_MS });
  assert.deepEqual([(await store.increment("a")).totalHits, (await store.increment("a")).totalHits], [1, 2]);
});

void test("koa2-ratelimit", async (t) => {
  const { RateLimit, Stores } = (await import("koa2-ratelimit")).default;
  const store = new Stores.Redis({ url });
  t.after(() => store.client.close());
  const limiter = RateLimit.middleware({ interval: HOUR_MS, max: 1, store });
  const site = await startKoa(t, () => [limiter, (context) => (context.body = "welcome")]);
  assert.deepEqual([(await fetch(site)).status, (await fetch(site)).status], [200, 429]);
});

for (const name of ["@nest-lab/throttler-storage-redis", "nestjs-throttler-storage-redis"]) {
  void test(name, async (t) => {
    const storage = new (await import(name)).ThrottlerStorageRedisService(url);
    t.after(() => storage.onModuleDestroy());
    const isBlocked = async () => (await storage.increment(name, HOUR_MS, 1, HOUR_MS, "default")).isBlocked;
    assert.deepEqual([await isBlocked(), await isBlocked()], [false, true]);
  });
}

void test("redlock", async () => {
  const redlock = new (await import("redlock")).default([ioredis], { retryCount: 0 });
  const lock = await redlock.acquire(["redlock"], HOUR_MS);
  await assert.rejects(redlock.acquire(["redlock"], HOUR_MS));
  await redlock.release(lock);
  await redlock.acquire(["redlock"], HOUR_MS);
});

void test("@sesamecare-oss/redlock", async () => {
  const redlock = new (await import("@sesamecare-oss/redlock")).Redlock([ioredis], { retryCount: 0 });
  const lock = await redlock.acquire(["sesame"], HOUR_MS);
  await assert.rejects(redlock.acquire(["sesame"], HOUR_MS));
  await lock.release();
  await redlock.acquire(["sesame"], HOUR_MS);
});

void test("redis-semaphore", async () => {
  const { Semaphore } = await import("redis-semaphore");
  const options = { lockTimeout: HOUR_MS, acquireAttemptsLimit: 1, refreshInterval: 0 };
  const acquire = () => new Semaphore(ioredis, "seats", 2, options).tryAcquire();
  assert.deepEqual([await acquire(), await acquire(), await acquire()], [true, true, false]);
});

void test("NestJS's Redis transport", async (t) => {
  const [{ ClientRedis, ServerRedis }, { firstValueFrom }] = await Promise.all([
    import("@nestjs/microservices"),
    import("rxjs"),
  ]);
  const [service, client] = [new ServerRedis({ host, port }), new ClientRedis({ host, port })];
  t.after(() => Promise.all([client.close(), service.close()]));
  service.addHandler("double", async (number) => 2 * number);
  await new Promise((resolve) => service.listen(resolve));
  while ((await ioredis.pubsub("NUMSUB", "double"))[1] === 0);
  assert.equal(await firstValueFrom(client.send("double", 21)), 42);
});
