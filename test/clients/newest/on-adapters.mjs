// One ordinary use of each library that works through an adapter and has no other test.
// newest.test.ts runs this in the folder of the libraries.
import "reflect-metadata";
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { Queue, setDefaultBackendFactory } from "bullmq";
import { bullmqBackend } from "holdfast/bullmq";
import { KeyvStore } from "holdfast/keyv";
import { RateLimitStore } from "holdfast/rate-limit";
import { startCluster } from "holdfast/testing";
import { Keyv } from "keyv";
import { Keyv as Keyv5 } from "keyv5"; // most libraries on top of Keyv need that one

const TIMEOUT_MS = 60_000;
const cluster = await startCluster({ electionTimeoutMs: 60_000 });
const kv = await cluster.connect({ timeoutMs: TIMEOUT_MS });
after(() => cluster.close());
setDefaultBackendFactory(bullmqBackend(kv));

const keyvIn = (prefix, Version = Keyv5) => new Version({ store: new KeyvStore(kv, { prefix }) });
const keysIn = async (prefix) => (await kv.scanPage({ prefix })).keys;

async function startNest(t, metadata) {
  const { NestFactory } = await import("@nestjs/core");
  const module = { module: class Application {}, ...metadata };
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
  t.after(() => app.close());
  return app;
}

void test("hono-rate-limiter", async () => {
  const [{ Hono }, { rateLimiter }] = await Promise.all([import("hono"), import("hono-rate-limiter")]);
  const limiter = rateLimiter({
    windowMs: 3_600_000,
    limit: 1,
    keyGenerator: () => "ann",
    store: new RateLimitStore(kv),
  });
  const app = new Hono().use(limiter).get("/", (context) => context.text("welcome"));
  assert.deepEqual([(await app.request("/")).status, (await app.request("/")).status], [200, 429]);
});

void test("cache-manager", async () => {
  const cache = (await import("cache-manager")).createCache({ stores: [keyvIn("manager:")] });
  assert.deepEqual([await cache.wrap("a", () => 1, 3_600_000), await cache.wrap("a", () => 2)], [1, 1]);
});

void test("cacheable", async () => {
  const { Cacheable } = await import("cacheable");
  const [writer, reader] = [1, 2].map(() => new Cacheable({ secondary: keyvIn("cacheable:", Keyv) }));
  await writer.set("a", 1, "1h");
  await writer.setMany([{ key: "b", value: 2 }]);
  assert.deepEqual([await reader.get("a"), await reader.getMany(["b", "c"])], [1, [2, undefined]]);
  assert.equal((await keysIn("cacheable:")).length, 2);
});

void test("NestJS's cache", async (t) => {
  const { CACHE_MANAGER, CacheModule } = await import("@nestjs/cache-manager");
  const app = await startNest(t, { imports: [CacheModule.register({ stores: [keyvIn("nest:")] })] });
  await app.get(CACHE_MANAGER).set("a", 1);
  assert.equal(await app.get(CACHE_MANAGER).get("a"), 1);
  assert.equal((await keysIn("nest:")).length, 1);
});

void test("Apollo Server", async (t) => {
  const [{ ApolloServer }, { KeyvAdapter }] = await Promise.all([
    import("@apollo/server"),
    import("@apollo/utils.keyvadapter"),
  ]);
  const server = new ApolloServer({ typeDefs: "type Query { a: Int }", cache: new KeyvAdapter(keyvIn("apollo:")) });
  await server.start();
  t.after(() => server.stop());
  await server.cache.set("a", "1", { ttl: 3_600 });
  assert.equal(await server.cache.get("a"), "1");
  assert.equal((await keysIn("apollo:")).length, 1);
});

void test("@nestjs/bullmq", async (t) => {
  const { BullModule, getQueueToken, Processor, WorkerHost } = await import("@nestjs/bullmq");
  const { promise, resolve } = Promise.withResolvers();
  class Mailer extends WorkerHost {
    async process(job) {
      resolve(job.data);
    }
  }
  Processor("mail")(Mailer);
  const imports = [BullModule.forRoot({ connection: {} }), BullModule.registerQueue({ name: "mail" })];
  const app = await startNest(t, { imports, providers: [Mailer] });
  await app.get(getQueueToken("mail")).add("welcome", { to: "Ann" });
  assert.deepEqual(await promise, { to: "Ann" });
  assert.notDeepEqual(await keysIn("bull:"), []);
});

void test("bull-board", async (t) => {
  const { createBullBoard } = await import("@bull-board/api");
  const { BullMQAdapter } = await import("@bull-board/api/bullMQAdapter");
  const { ExpressAdapter } = await import("@bull-board/express");
  const queue = new Queue("board", { connection: {} });
  t.after(() => queue.close());
  await queue.add("welcome", {});
  const serverAdapter = new ExpressAdapter();
  createBullBoard({ queues: [new BullMQAdapter(queue)], serverAdapter });
  const server = serverAdapter.getRouter().listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const response = await fetch(`http://127.0.0.1:${server.address().port}/api/queues?activeQueue=board&status=waiting`);
  assert.equal((await response.json()).queues[0].jobs[0].name, "welcome");
});

void test("Nuxt, which builds its server with Nitro", async (t) => {
  const data = { driver: "holdfast/unstorage", addresses: cluster.addresses, prefix: "nuxt:", timeoutMs: TIMEOUT_MS };
  const config = { telemetry: false, devtools: { enabled: false }, nitro: { storage: { data } } };
  const plugin = `import { defineNitroPlugin, useStorage } from "nitropack/runtime";
  export default defineNitroPlugin(async () => {
    await useStorage("data").setItem("a", 1);
    process.exit();
  });`;
  fs.mkdirSync("site/server/plugins", { recursive: true });
  fs.writeFileSync("site/nuxt.config.mjs", `export default ${JSON.stringify(config)};`);
  fs.writeFileSync("site/server/plugins/store.mjs", plugin);
  await promisify(execFile)(process.execPath, [path.resolve("node_modules/nuxt/bin/nuxt.mjs"), "build"], {
    cwd: "site",
  });
  const env = { NITRO_UNIX_SOCKET: "server.sock" };
  const server = spawn(process.execPath, [".output/server/index.mjs"], {
    cwd: "site",
    env,
    stdio: "inherit",
    signal: t.signal,
  });
  await once(server, "exit");
  assert.equal((await kv.get("nuxt:a"))?.text(), "1");
});
