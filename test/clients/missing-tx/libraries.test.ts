// The check for calls without `tx` spares correct programs. These use real libraries, whose calls
// run in the function of a transaction, and beside those of other requests.
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { withBackend } from "bullmq";
import fastify, { type FastifyPluginCallback } from "fastify";
import { describe, expect, onTestFinished, test } from "vitest";
import { addJob, bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import { KeyvStore } from "../../../shared/adapters/keyv.ts";
import { RateLimitStore } from "../../../shared/adapters/rate-limit.ts";
import { SessionStore } from "../../../shared/adapters/session.ts";
import type { Transaction } from "../../../shared/client/client.ts";
import { kv } from "../../shared/client/collections/users.ts";
import { until } from "../../support/polling.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { Application, times } from "../better-auth/application.ts";
import { useAuthStore } from "../better-auth/store.ts";
import type { Work } from "../bullmq.ts";
import { HAS_PACKAGES, load } from "../packages.ts";
import { Browser, express, type Handler, serve, sessions, type Site } from "../web.ts";

useAuthStore();

const REQUESTS = 20;
const BULL = { connection: {} };

async function numberAt(key: string): Promise<number> {
  return Number((await kv.get(key))?.text() ?? 0);
}

/** Makes the rest of a request the function of a transaction, which ends after the response. */
function withinTransaction(response: ServerResponse, next: () => void): Promise<void> {
  return kv.transaction(async (tx) => {
    tx.increment("orders");
    const finished = once(response, "finish");
    next();
    await finished;
  });
}

/** `/order` counts the visits of a session, and `/plain` makes a call without `tx`. */
async function shopAt(site: Site, transactions: readonly Promise<void>[]): Promise<void> {
  const visits = await times(REQUESTS, async () => {
    const browser = new Browser(site);
    return [await browser.open("/order"), await browser.open("/plain"), await browser.open("/order")];
  });
  await Promise.all(transactions);
  expect(visits).toEqual(Array.from({ length: REQUESTS }, () => [1, "plain", 2]));
  const counts = await Promise.all(["orders", "plain", "rate-limit:all"].map((key) => numberAt(key)));
  expect(counts).toEqual([2 * REQUESTS, REQUESTS, 3 * REQUESTS]);
}

describe.skipIf(!HAS_PACKAGES)("with a transaction around each order", () => {
  test("Express keeps every session, and counts every request", async () => {
    const { rateLimit } = load<{ rateLimit: (options: object) => Handler }>("express-rate-limit");
    const transactions: Promise<void>[] = [];
    const begin = (_request: unknown, response: ServerResponse, next: () => void): void =>
      void transactions.push(withinTransaction(response, next));
    const app = express();
    app.use("/order", begin as never);
    app.use(rateLimit({ windowMs: 3_600_000, limit: 1_000, keyGenerator: () => "all", store: new RateLimitStore(kv) }));
    app.use(sessions(new SessionStore(kv)));
    app.get("/order", ({ session }, response) => response.json((session.visits = (session.visits ?? 0) + 1)));
    app.get("/plain", (_request, response) => void kv.increment("plain").then(() => response.json("plain")));
    await using site = await serve(app);
    await shopAt(site, transactions);
  });

  test("Fastify keeps every session, and counts every request", async () => {
    const transactions: Promise<void>[] = [];
    const limits = new RateLimitStore(kv);
    limits.init({ windowMs: 3_600_000 });
    const app = fastify({ forceCloseConnections: true });
    app.addHook("onRequest", ({ url }, reply, next) => {
      if (url === "/order") transactions.push(withinTransaction(reply.raw, next));
      else next();
    });
    app.addHook("onRequest", () => limits.increment("all"));
    const options = { store: new SessionStore(kv), secret: "x".repeat(32), cookie: { secure: false } };
    await app.register(load<FastifyPluginCallback>("@fastify/cookie"));
    await app.register(load<FastifyPluginCallback<typeof options>>("@fastify/session"), options);
    app.get("/order", (request) => {
      const { session } = request as unknown as { readonly session: { visits?: number } };
      return (session.visits = (session.visits ?? 0) + 1);
    });
    app.get("/plain", () => kv.increment("plain").then(() => '"plain"'));
    await using site = {
      url: await app.listen({ host: "127.0.0.1", port: 0 }),
      [Symbol.asyncDispose]: () => app.close(),
    };
    await shopAt(site, transactions);
  });
});

interface Keyv {
  get(key: string): Promise<unknown>;
  set(key: string, value: unknown): Promise<unknown>;
  delete(key: string): Promise<unknown>;
}

describe.skipIf(!HAS_PACKAGES)("in the function of a transaction", () => {
  test.for(["keyv5", "keyv6"])("%s fills and invalidates its cache, even if the function throws", async (name) => {
    const { Keyv } = load<{ readonly Keyv: new (options: object) => Keyv }>(name);
    const cache = new Keyv({ store: new KeyvStore(kv), namespace: "shop" });
    const results = await times(REQUESTS, async (at) => {
      await cache.set(`price ${at}`, "old");
      const reprice = async (tx: Transaction): Promise<unknown> => {
        tx.put(`price ${at}`, "new");
        await cache.set(`previous ${at}`, await cache.get(`price ${at}`));
        await cache.delete(`price ${at}`);
        if (at % 2 === 1) throw new Error("sold out");
        return "committed";
      };
      const end = await kv.transaction(reprice).catch((error: Error) => error.message);
      return [end, await cache.get(`price ${at}`), await cache.get(`previous ${at}`)];
    });
    expect(results).toEqual(results.map((_, at) => [at % 2 === 1 ? "sold out" : "committed", undefined, "old"]));
  });

  test("Better Auth signs up, also at its first use, and finds the session", async () => {
    const app = await Application.start(kv);
    await times(REQUESTS, (at) =>
      kv.transaction(async (tx) => {
        const user = await app.userOf(await app.signUp(`user${at}`));
        tx.put(`profile ${at}`, String(user?.["name"]));
      }),
    );
    const profiles = await times(REQUESTS, async (at) => (await kv.get(`profile ${at}`))?.text());
    expect(profiles).toEqual(profiles.map((_, at) => `user${at}`));
  });
});

test.skipIf(!HAS_PACKAGES)("the hooks of Better Auth use the client, within its transactions and after", async () => {
  const before = async ({ name }: { readonly name: string }): Promise<void> => {
    await kv.put(`invited ${name}`, String(await numberAt("quota")));
    await kv.transaction((tx) => tx.put(`checked ${name}`, "1"));
  };
  const after = (): Promise<void> =>
    kv.transaction(async (tx) => tx.put("users", String(Number((await tx.get("users"))?.text() ?? 0) + 1)));
  const app = await Application.start(kv, { databaseHooks: { user: { create: { before, after } } } });
  await kv.put("quota", "1");
  const marks = await times(REQUESTS, async (at) => {
    await app.signUp(`user${at}`);
    return (await numberAt(`invited user${at}`)) + (await numberAt(`checked user${at}`));
  });
  expect(marks).toEqual(Array.from({ length: REQUESTS }, () => 2));
  expect([await numberAt("users"), await app.count("user")]).toEqual([REQUESTS, REQUESTS]);
});

test("a BullMQ worker shares its client with transactions, and runs its own", async () => {
  const { Queue, Worker } = withBackend(bullmqBackend(kv));
  const [orders, mails] = [new Queue("orders", BULL), new Queue("mails", BULL)];
  const bill: Work = async (job) => {
    await kv.increment("started");
    await kv.transaction(async (tx) => {
      tx.put("billed", String(Number((await tx.get("billed"))?.text() ?? 0) + 1));
      await Promise.all([job.updateProgress(50), job.log("billing"), orders.getJobCounts()]);
      addJob(tx, mails, "receipt", {}, { jobId: `receipt ${job.data}` });
    });
    await mails.add("thanks", {});
  };
  const worker = new Worker("orders", bill, { ...BULL, concurrency: 4 });
  onTestFinished(async () => void (await Promise.all([worker, orders, mails].map((part) => part.close()))));
  const ends: unknown[] = [];
  worker.on("completed", () => ends.push("completed"));
  worker.on("failed", (_job, error) => ends.push(error.message));
  worker.on("error", (error) => ends.push(error.message));
  // A promotion wakes the worker from within a function, which lasts until all jobs have ended.
  const delayed = await orders.add("order", 0, { delay: 3_600_000 });
  const promoting = kv.transaction(async () => {
    await kv.outside(() => delayed.promote());
    await until("all jobs have ended", () => ends.length >= REQUESTS);
  });
  await times(REQUESTS - 1, (at) => kv.transaction((tx) => addJob(tx, orders, "order", at + 1)));
  await promoting;
  expect(ends).toEqual(Array.from({ length: REQUESTS }, () => "completed"));
  const counts = [await numberAt("started"), await numberAt("billed"), await mails.count()];
  expect(counts).toEqual([REQUESTS, REQUESTS, 2 * REQUESTS]);
});

test("addJob of another copy of the library takes a jobId", async () => {
  buildProgram();
  const built = new URL("../../../dist/bundle/shared/adapters/bullmq.js", import.meta.url);
  const copy = (await import(built.href)) as { readonly addJob: typeof addJob };
  const queue = new (withBackend(bullmqBackend(kv)).Queue)("copied", BULL);
  onTestFinished(() => queue.close());
  await times(2, () => kv.transaction((tx) => copy.addJob(tx, queue, "job", {}, { jobId: "once" })));
  expect(await queue.count()).toBe(1);
});
