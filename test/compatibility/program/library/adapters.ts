// The adapters, called as their libraries call them. What they store is an answer, too, because old
// and new processes of an application share it.
import type { CustomAdapter } from "better-auth/adapters";
import type * as Bullmq from "bullmq";
import type { KvClient } from "../../../../shared/client/client.ts";
import {
  all,
  ask,
  askOdd,
  askOddOptions,
  eventually,
  FAR_FUTURE,
  NON_ASCII,
  PATIENCE_MS,
  TTL_MS,
  TTL_S,
} from "../answers.ts";
import { packageOfBuild } from "../build.ts";
import type { Cluster } from "../servers/cluster.ts";
import { stored } from "./client.ts";
import { HAS_BETTER_AUTH, type Library, track } from "./tracking.ts";

export async function useAdapters(kv: KvClient, cluster: Cluster, library: Library): Promise<void> {
  await useKeyv(kv.prefix("keyv/"), library);
  await useSessions(kv.prefix("session/"), library);
  await useRateLimits(kv.prefix("rate-limit/"), library);
  await useUnstorage(kv.prefix("unstorage/"), cluster, library);
  await useBullmq(kv.prefix("bullmq/"), library);
  if (HAS_BETTER_AUTH) await useBetterAuth(kv.prefix("better-auth/"), library);
}

async function everything(kv: KvClient): Promise<unknown[]> {
  return await Promise.all((await all(kv.scan())).sort().map((key) => stored(kv, key)));
}

async function useBetterAuth(kv: KvClient, library: Library): Promise<void> {
  await ask("holdfastAdapter", async () => {
    const adapter = library["./better-auth"].holdfastAdapter(kv)({}) as CustomAdapter;
    const dates = { createdAt: new Date(0), updatedAt: new Date(0), expiresAt: new Date(0) };
    const records = { user: { name: NON_ASCII, email: "ann@example.org" }, session: { userId: "a", token: "t" } };
    for (const [model, fields] of Object.entries(records)) {
      const query = { model, data: { id: "a", ...fields, ...dates }, forceAllowId: true };
      await adapter.create(query);
    }
    const keys = (await all(kv.scan())).filter((key) => key.includes("::")).sort();
    const values = await Promise.all(keys.map((key) => stored(kv, key)));
    await adapter.delete({ model: "user", where: [{ field: "id", operator: "eq", value: "a" }] });
    return { values, sessions: await adapter.count({ model: "session" }) };
  });
}

async function useKeyv(kv: KvClient, library: Library): Promise<void> {
  const { KeyvStore } = library["./keyv"];
  const store = new KeyvStore(kv, { prefix: "cache:" });
  store.namespace = "users";
  await ask("KeyvStore.opts", () => store.opts);
  await ask("KeyvStore.set", async () => [
    await store.set("users:a", NON_ASCII, TTL_MS),
    await new KeyvStore(kv).set("b", "2"),
    await everything(kv),
  ]);
  await ask("KeyvStore.get", async () => [await store.get("users:a"), await store.get("users:missing")]);
  await ask("KeyvStore.iterator", () => all(store.iterator("users")));
  await ask("KeyvStore.delete", async () => [await store.delete("users:a"), await store.delete("users:a")]);
  await ask("KeyvStore.clear", async () => [
    await store.set("users:c", "3"),
    await store.clear(),
    await everything(kv),
  ]);
  await ask("KeyvStore for Keyv 6", async () => {
    const six = new KeyvStore(kv) as unknown as Record<string, (items: unknown[]) => Promise<unknown>>;
    const results: unknown[] = [six["capabilities"], await six["setMany"]?.([{ key: "a", value: "1", ttl: TTL_MS }])];
    for (const method of ["getMany", "hasMany", "deleteMany"]) results.push(await six[method]?.(["a", "missing"]));
    return results;
  });
  await askOdd("KeyvStore.get of a key", (odd) => store.get(odd));
  await askOdd("KeyvStore.set of a value", (odd, key) => store.set(key, odd).then(() => store.get(key)));
  await askOdd("KeyvStore.set with a TTL", (odd, key) => store.set(key, "1", odd));
  await askOdd("KeyvStore of a client", (odd) => void new KeyvStore(odd));
  await askOddOptions("KeyvStore", "prefix", (odd) => void new KeyvStore(kv, odd));
}

type Callback = (error: unknown, result?: unknown) => void;

/** As in express-session, a session is made of a request and its data. */
class Session {
  constructor(_request: object, data: object) {
    Object.assign(this, data);
  }
}

/** The error and the result that a callback gets. */
function called(start: (callback: Callback) => void): Promise<unknown> {
  return new Promise((resolve) => start((error, result) => resolve({ error, result })));
}

async function useSessions(kv: KvClient, library: Library): Promise<void> {
  const { SessionStore } = library["./session"];
  const store = new SessionStore(kv, { prefix: "login:", ttlMs: TTL_MS });
  const session = { cookie: { originalMaxAge: null, expires: null }, user: NON_ASCII };
  const lasting = { ...session, cookie: { originalMaxAge: TTL_MS, expires: new Date(Date.now() + TTL_MS) } };
  const saved = async (id: string, data: never): Promise<unknown> => [
    await called((done) => store.set(id, data, done)),
    await called((done) => store.get(id, done)),
  ];
  await ask("SessionStore.set", async () => [await saved("a", session as never), await everything(kv)]);
  await ask("SessionStore.touch", () => called((done) => store.touch("a", lasting, done)));
  for (const generation of ["a", "another"])
    await ask(`SessionStore.compareAndSet with the generation ${generation}`, () =>
      called((done) => store.compareAndSet("a", generation, session, done)),
    );
  await ask("SessionStore.get of a missing one", () => called((done) => store.get("missing", done)));
  for (const method of ["all", "ids", "length"] as const)
    await ask(`SessionStore.${method}`, () => called((done) => store[method](done)));
  // express-session installs `generate`, and the store takes the classes of sessions from it.
  store.generate = (request) => Object.assign(request, { sessionID: "new", session: new Session({}, { cookie: {} }) });
  await ask("SessionStore.load", () => called((done) => store.load("missing", done)));
  await ask("SessionStore.createSession", () => store.createSession({}, { cookie: { expires: FAR_FUTURE.toJSON() } }));
  await ask("SessionStore.regenerate", async () => {
    const request = { sessionID: "a" };
    return [await called((done) => store.regenerate(request, done)), request, await everything(kv)];
  });
  await ask("SessionStore.destroy", () => called((done) => store.destroy("missing", done)));
  await ask("SessionStore.set with an expiry", (id) => saved(id, lasting as never));
  await askOdd("SessionStore.set of a session", (odd, id) => saved(id, odd));
  await askOdd("SessionStore.set of a field", (odd, id) => saved(id, { ...session, odd } as never));
  await askOdd("SessionStore.set with expires", async (expires, id) => {
    const set = await called((done) => store.set(id, { cookie: { expires } }, done));
    // Releases up to 0.7.0 keep a session whose cookie has expired for 1 ms.
    await eventually(async () => ((await kv.get(`login:${id}`))?.ttlMs ?? Infinity) > 1);
    return [set, await called((done) => store.get(id, done))];
  });
  await askOdd("SessionStore.get of an id", (odd) => called((done) => store.get(odd, done)));
  await ask("SessionStore.clear", async () => [await called((done) => store.clear(done)), await everything(kv)]);
  await askOddOptions("SessionStore", "prefix ttlMs", (odd) => void new SessionStore(kv, odd));
}

async function useRateLimits(kv: KvClient, library: Library): Promise<void> {
  const { RateLimitStore } = library["./rate-limit"];
  const store = new RateLimitStore(kv);
  await ask("RateLimitStore.init", () => [store.init({ windowMs: TTL_MS }), store.prefix, store.localKeys]);
  await ask("RateLimitStore.increment", async () => [await store.increment("a"), await store.increment("a")]);
  await ask("RateLimitStore.decrement", async () => [await store.decrement("a"), await everything(kv)]);
  await ask("RateLimitStore.get", async () => [await store.get("a"), await store.get("missing")]);
  await ask("RateLimitStore.resetKey", async () => [await store.resetKey("a"), await store.get("a")]);
  await askOdd("RateLimitStore.increment of a key", (odd) => store.increment(odd));
  await ask("RateLimitStore.resetAll", async () => [await store.resetAll(), await everything(kv)]);
  await askOddOptions("RateLimitStore", "prefix", (odd) => new RateLimitStore(kv, odd).prefix);
}

async function useUnstorage(kv: KvClient, { address, token }: Cluster, library: Library): Promise<void> {
  const { storageDriver, default: connectingDriver } = library["./unstorage"];
  const driver = track(storageDriver(kv), "driver");
  await ask("driver.setItem", async () => [await driver.setItem("a:b", "1", { ttl: TTL_S }), await everything(kv)]);
  for (const method of ["hasItem", "getItem"] as const)
    await ask(`driver.${method}`, async () => [await driver[method]("a:b"), await driver[method]("missing")]);
  await ask("driver.getKeys", async () => [driver.name, await driver.getKeys(), await driver.getKeys("z:")]);
  await ask("driver.watch", async () => {
    const events: unknown[] = [];
    const stop = await driver.watch((...event) => events.push(event));
    await driver.removeItem("a:b");
    await eventually(() => events.length > 0);
    stop();
    return events;
  });
  await askOdd("driver.setItem of a value", (odd, key) => driver.setItem(key, odd).then(() => driver.getItem(key)));
  await askOddOptions("driver.setItem", "ttl", (odd, key) => driver.setItem(key, "1", odd));
  await ask("driver.clear", async () => [await driver.clear(), await everything(kv), await driver.dispose?.()]);
  await ask("a driver that connects", async () => {
    const own = connectingDriver({
      addresses: address,
      driver: "holdfast",
      prefix: "own:",
      token,
      timeoutMs: PATIENCE_MS,
    });
    return [await own.setItem("a", "1"), await own.getKeys(), await own.dispose?.()];
  });
  await askOddOptions("storageDriver", "prefix", (odd) => storageDriver(kv, odd).name);
}

/** The differential tests compare the backend's many methods with Redis. */
async function useBullmq(kv: KvClient, library: Library): Promise<void> {
  const { addJob, bullmqBackend } = library["./bullmq"];
  const { Queue, Worker, setDefaultBackendFactory } = packageOfBuild<typeof Bullmq>("bullmq");
  setDefaultBackendFactory(bullmqBackend(kv) as never);
  const queue = new Queue("mails", { connection: {} });
  const added = async (data: unknown, options?: object): Promise<unknown> => {
    const changes = kv.atomic();
    const id = addJob(changes, queue, "welcome", data, options);
    await changes.commit();
    const job = await queue.getJob(id);
    return job && { id, name: job.name, data: job.data as unknown, opts: job.opts };
  };
  await ask("a job from queue.add to its result", async () => {
    const { id = "" } = await queue.add("double", { number: 21, blank: new Date("") });
    const double = (job: Bullmq.Job<{ number: number }>): Promise<number> => Promise.resolve(2 * job.data.number);
    const worker = new Worker("mails", double, { connection: {}, lockDuration: PATIENCE_MS });
    await eventually(async () => (await queue.getJobState(id)) === "completed");
    await worker.close();
    const job = await queue.getJob(id);
    return [id, job?.data, job?.returnvalue, await queue.getJobCounts()];
  });
  await ask("addJob", () => added({ to: NON_ASCII }, { attempts: 3, priority: 2, delay: TTL_MS }));
  await ask("addJob in a transaction", () => kv.transaction((tx) => addJob(tx, queue, "welcome", {})));
  await ask("addJob with jobId", () => added({}, { jobId: "one" }));
  await ask("addJob beyond sizeLimit", () => added({ to: NON_ASCII }, { sizeLimit: 5 }));
  await askOdd("addJob of data", (odd) => added(odd));
  await askOdd("addJob of a field", (odd) => added({ odd }));
  await askOddOptions("addJob", "delay priority attempts", (odd) => added({}, odd));
  await askOdd("bullmqBackend of a client", (odd) => bullmqBackend(odd));
  await ask("queue.close", () => queue.close());
}
