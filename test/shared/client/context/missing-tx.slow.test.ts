// A call without `tx` in the function of a transaction or live query is refused, and other calls
// are spared.
import { AsyncLocalStorage } from "node:async_hooks";
import { promisify } from "node:util";
import { FlowProducer, Queue } from "bullmq";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import { bullmqBackend } from "../../../../shared/adapters/bullmq.ts";
import { KeyvStore } from "../../../../shared/adapters/keyv.ts";
import { RateLimitStore } from "../../../../shared/adapters/rate-limit.ts";
import { SessionStore } from "../../../../shared/adapters/session.ts";
import { storageDriver } from "../../../../shared/adapters/unstorage.ts";
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import { advanceClockOf } from "../../../../shared/client/requests/test-clock.ts";
import type * as FunctionRuns from "../../../../shared/client/context/function-run.ts";
import { firstOf } from "../../../support/first-of.ts";
import { PATIENT } from "../../../support/patient.ts";
import { until } from "../../../support/polling.ts";
import { toArray } from "../../../support/to-array.ts";
import { declared, kv, names, root, schemaOf, useStore } from "../collections/users.ts";
import {
  FOLLOWED_READS,
  JOINING_WRITES,
  LOCAL_METHODS,
  OTHER_READS,
  OTHER_WRITES,
  type Site,
  siteOf,
  SPARED_CALLS,
  stateOf,
  SUBSCRIPTIONS,
} from "../live-query/public-reads.ts";

type Work = (tx: Transaction) => unknown;

const HOUR_MS = 3_600_000;
const REFUSED = { ...FOLLOWED_READS, ...OTHER_READS, ...JOINING_WRITES, ...OTHER_WRITES };
const CALLS = { ...REFUSED, ...SUBSCRIPTIONS, ...SPARED_CALLS };
const RUNS = {
  "a transaction": (work: Work) => kv.transaction(work),
  watchQuery: (work: Work) => firstOf(kv.watchQuery(work)),
};
let site: Site;

useStore();
beforeEach(async () => void (site = await siteOf(kv)));
afterEach(() => {
  site.map.close();
  vi.restoreAllMocks();
});

async function secondClient(): Promise<KvClient> {
  const other = await open(":memory:", PATIENT);
  onTestFinished(() => other.close());
  return other;
}

function queueOf(client: Parameters<typeof bullmqBackend>[0]): Queue {
  const queue = new Queue("mail", { connection: {} }, bullmqBackend(client) as never);
  onTestFinished(() => queue.close());
  return queue;
}

/** A function that ignores the error of its call. */
function ignoring(call: () => unknown): Work {
  return () => Promise.allSettled([(async () => await call())()]);
}

test("the tables have every method that the public classes declare", () => {
  const methods = Object.entries(site).flatMap(([name, object]: [string, object]) =>
    [object, Object.getPrototypeOf(object) as object]
      .flatMap((holder) => Object.getOwnPropertyNames(holder))
      .flatMap((method) => (method === "constructor" ? [] : `${name}.${method}`)),
  );
  const listed = [...Object.keys(CALLS), ...LOCAL_METHODS].map((row) => row.split(" ")[0]);
  expect(new Set(listed)).toEqual(new Set(methods));
});

describe.for(Object.entries(RUNS))("in the function of %s", ([owner, run]) => {
  const refusalOf = (call: string): object => ({
    code: "BAD_REQUEST",
    outcome: "failed",
    message: expect.stringMatching(
      `^the function of ${owner} uses ${call} without its tx: \\w.*kv\\.outside`,
    ) as string,
  });

  test.for(Object.keys(REFUSED))("%s is refused by name, although the function catches that", async (name) => {
    const before = await stateOf(site);
    await expect(run(ignoring(() => CALLS[name]!(site)))).rejects.toMatchObject(refusalOf(name.split(" ")[0]!));
    expect(await stateOf(site)).toEqual(before);
  });

  test.for(Object.keys({ ...FOLLOWED_READS, ...SPARED_CALLS }))("%s with tx works", async (name) => {
    await expect(run(async (tx) => void (await CALLS[name]!(site, tx)))).resolves.toBeUndefined();
  });

  test.for(Object.keys(CALLS))("%s works in kv.outside", async (name) => {
    await expect(run(async () => void (await kv.outside(() => CALLS[name]!(site))))).resolves.toBeUndefined();
  });

  test.for(Object.keys(CALLS))("%s of another client works", async (name) => {
    const other = await siteOf(await secondClient());
    await expect(run(async () => void (await CALLS[name]!(other)))).resolves.toBeUndefined();
  });

  test("a prefix is the same client, also behind the transaction of another one", async () => {
    const other = await secondClient();
    const put = (): Promise<unknown> => root.prefix("other:").put("key", "1");
    await expect(run(put)).rejects.toMatchObject(refusalOf("kv.put"));
    await expect(run(ignoring(() => other.transaction(put)))).rejects.toMatchObject(refusalOf("kv.put"));
  });

  test("a lazy thenable that the function returns is part of it", async () => {
    const begin = (...callbacks: never[]): unknown => kv.get("key").then(...callbacks);
    const lazy = new Proxy({}, { get: () => begin });
    await expect(run(() => lazy)).rejects.toMatchObject(refusalOf("kv.get"));
  });

  test("a loop is checked when it is made, and not for its pages", async () => {
    await site.users.insertMany(names(1_100).map((id) => ({ id, email: id, city: "Oslo" })));
    const loops: (() => AsyncIterable<unknown>)[] = [
      () => kv.scan({ prefix: "key", pageKeys: 1 }),
      () => site.users.iterate("city", { city: "Oslo" }),
      () => site.users.all(),
      () => site.users.tenants(),
      () => site.stream.read({ after: 0, wait: false }),
    ];
    for (const loop of loops) {
      await expect(run(ignoring(loop))).rejects.toMatchObject(refusalOf(".*"));
      expect(await run(() => toArray(kv.outside(loop)))).toEqual(await toArray(loop()));
    }
  });

  test("BullMQ's adds are refused, also while the backend connects", async () => {
    let connect = (): void => {};
    const connecting = new Promise<KvClient>((resolve) => (connect = () => resolve(kv)));
    const queue = queueOf(() => connecting);
    await expect(run(ignoring(() => queue.add("welcome", {})))).rejects.toMatchObject(refusalOf("queue.add"));
    connect();
    const flows = new FlowProducer({ connection: {} }, bullmqBackend(kv) as never);
    onTestFinished(() => flows.close());
    const adds = {
      "queue.add": () => queue.add("welcome", {}),
      "queue.addBulk": () => queue.addBulk([{ name: "welcome", data: {} }]),
      "queue.upsertJobScheduler": () => queue.upsertJobScheduler("daily", { every: HOUR_MS }),
      "flowProducer.add": () => flows.add({ name: "welcome", queueName: "mail" }),
    };
    for (const [name, add] of Object.entries(adds))
      await expect(run(ignoring(add))).rejects.toMatchObject(refusalOf(name));
    expect(await queue.count()).toBe(0);
    await run(async () => void (await kv.outside(adds["queue.add"])));
    expect(await queue.count()).toBe(1);
  });

  test("other changes of a queue or a job are refused, because no abort could undo them", async () => {
    const queue = queueOf(kv);
    const job = await queue.add("remind", {}, { delay: HOUR_MS });
    const changes = [
      () => queue.remove(job.id!),
      () => job.remove(),
      () => job.updateData({ to: "Ann" }),
      () => job.changePriority({ priority: 1 }),
      () => job.changeDelay(1),
      () => job.promote(),
      () => queue.promoteJobs(),
      () => queue.retryJobs(),
      () => queue.pause(),
      () => queue.drain(true),
      () => queue.clean(0, 10, "delayed"),
      () => queue.removeJobScheduler("daily"),
      () => queue.setGlobalConcurrency(3),
      () => queue.setGlobalRateLimit(5, 1_000),
      () => queue.removeGlobalConcurrency(),
      () => queue.removeRateLimitKey(),
    ];
    for (const change of changes)
      await expect(run(ignoring(change)), String(change)).rejects.toMatchObject(refusalOf("a change of a queue"));
    expect([await queue.getDelayedCount(), await queue.isPaused()]).toEqual([1, false]);
  });

  test("a queue may be created, although it stores its version", async () => {
    let queue: Queue | undefined;
    await run(async () => void (await (queue = queueOf(kv)).waitUntilReady()));
    await expect.poll(() => queue?.getVersion()).toMatch(/^bullmq:/);
  });

  test("the adapters for caches, sessions, rate limits and storage work", async () => {
    const [cache, sessions, limits] = [new KeyvStore(kv), new SessionStore(kv), new RateLimitStore(kv)];
    const storage = storageDriver(kv);
    const seen = await run(async () => {
      await cache.set("price", "3");
      await promisify(sessions.set.bind(sessions))("ann", { cookie: {} });
      await limits.increment("ann");
      await storage.setItem("item", "1");
      const ids = await promisify(sessions.ids.bind(sessions))();
      const found = [await toArray(cache.iterator()), ids, (await limits.get("ann"))?.totalHits];
      await Promise.all([cache.clear(), limits.resetAll()]);
      return [...found, await storage.getKeys(), await cache.get("price")];
    });
    expect(seen).toEqual([[["price", "3"]], ["ann"], 1, ["item"], undefined]);
  });

  test("onInvalid may write, because it has no tx", async () => {
    const onInvalid = (): Promise<unknown> => kv.put("invalid", "1");
    const users = declared({ schema: schemaOf(() => false), indexes: { city: { by: ["city"] } }, onInvalid });
    expect(await run(async (tx) => (await users.list("city", { city: "Rome" }, { tx })).items)).toEqual([]);
    expect(await kv.get("invalid")).not.toBeNull();
  });

  test("a lock is renewed", async () => {
    await run(async () => {
      const lock = await kv.lock("lock", { ttlMs: HOUR_MS });
      await advanceClockOf(kv, 1); // renews it
      expect(lock.signal.aborted).toBe(false);
      await lock.release();
    });
  });

  test("concurrent calls, and work that outlives the function, are spared", async () => {
    const isStored = (key: string): Promise<unknown> =>
      kv.outside(() => until(key, async () => (await kv.get(key)) !== null));
    let late: Promise<unknown> | undefined;
    await run(() => void (late = isStored("concurrent").then(() => kv.put("late", "1"))));
    const running = run(() => isStored("late"));
    await kv.put("concurrent", "1");
    await expect(Promise.all([late, running])).resolves.toHaveLength(2);
  });

  test("another copy of the library can leave the function", async () => {
    const copy = "../../../../shared/client/context/function-run.ts?copy";
    const { outside } = (await import(copy)) as typeof FunctionRuns;
    expect(await run(async () => (await outside(() => kv.get("key")))?.text())).toBe("old");
  });

  test("however it ends, the AsyncLocalStorage is disabled afterwards", async () => {
    const disable = vi.spyOn(AsyncLocalStorage.prototype, "disable");
    const endings: Work[] = [
      (tx) => tx.get("key"),
      () => Promise.reject(new Error("no")),
      (tx) => ignoring(() => tx.get(""))(tx),
      (tx) => void tx.get("key").then(ignoring(() => kv.get("key")) as () => unknown),
    ];
    for (const work of endings) await Promise.allSettled([run(work)]);
    expect(disable).toHaveBeenCalledTimes(endings.length);
  });
});

test("a refusal says what to write instead, and shows no key or value", async () => {
  const escape =
    "If the call is meant to be separate, or comes from a queue, timer or loader that other requests share, " +
    "wrap it in kv.outside(() => …)";
  await expect(kv.transaction(() => site.users.update("secret", {}))).rejects.toThrow(
    `the function of a transaction uses users.update without its tx: use update(id, patch, { tx }). ${escape}`,
  );
  await expect(kv.transaction(() => kv.prefix("acme:").put("plan", "1"))).rejects.toThrow(
    "use tx.put(key, value, options). If the call has a longer prefix than the transaction, add the rest to the key. ",
  );
  await expect(kv.transaction(() => site.stream.add("secret"))).rejects.toThrow(`tx.add(stream, value). ${escape}`);
  await expect(RUNS.watchQuery(() => kv.put("secret", "secret"))).rejects.toThrow(
    `the function of watchQuery uses kv.put without its tx: make the call in the loop over the results. ${escape}`,
  );
});

test.for(Object.keys(SUBSCRIPTIONS))("%s works in a transaction, and is refused in a live query", async (name) => {
  await kv.transaction(() => CALLS[name]!(site));
  const call = name.startsWith("map.") ? "a map of kv.live" : name;
  await expect(RUNS.watchQuery(ignoring(() => CALLS[name]!(site)))).rejects.toThrow(`uses ${call} without its tx`);
});

test("a getter of BullMQ works in a transaction, and is refused in a live query", async () => {
  const queue = queueOf(kv);
  expect(await kv.transaction(() => queue.count())).toBe(0);
  await expect(RUNS.watchQuery(() => queue.count())).rejects.toThrow("a getter of BullMQ");
});

test("the listeners of watches that a transaction has started may write", async () => {
  await kv.transaction(async () => {
    using map = await kv.live({ prefix: "storage:" });
    map.onChange(() => void kv.increment("heard"));
    const stop = await storageDriver(kv).watch(() => void kv.increment("heard"));
    await kv.outside(() => kv.put("storage:item", "1"));
    await kv.outside(() => until("both have written", async () => (await kv.get("heard"))?.text() === "2"));
    stop();
  });
});

test("a function that outlives its timeout is spared", async () => {
  let resume = (): void => {};
  const late = new Promise<void>((resolve) => (resume = resolve));
  let put: Promise<unknown> | undefined;
  const work = (): Promise<unknown> => (put = late.then(() => kv.put("late", "1")));
  await expect(kv.transaction(work, { timeoutMs: 20 })).rejects.toMatchObject({ code: "CANCELLED" });
  resume();
  await expect(put).resolves.toHaveProperty("version");
});

test("the rule holds in production, after many transactions", async () => {
  vi.stubEnv("NODE_ENV", "production");
  onTestFinished(() => void vi.unstubAllEnvs());
  for (let left = 200; left > 0; left--) await kv.transaction(() => {});
  await expect(kv.transaction(() => kv.get("key"))).rejects.toThrow("without its tx");
});

test.for(Object.keys(CALLS).filter((name) => !/transaction|watchQuery/.test(name)))(
  "outside of a function, %s does not enable the AsyncLocalStorage",
  async (name) => {
    const enable = vi.spyOn(AsyncLocalStorage.prototype, "run");
    await CALLS[name]!(site);
    expect(enable).not.toHaveBeenCalled();
  },
);

test("a write in kv.outside happens in each run, and no error claims that nothing was changed", async () => {
  vi.spyOn(Math, "random").mockReturnValue(0); // no backoff
  const increment = (key: string): Promise<unknown> => kv.outside(() => kv.increment(key));
  const failing = (end: Work): Promise<unknown> => kv.transaction((tx) => increment("runs").then(() => end(tx)));
  await expect(failing((tx) => tx.get("balance").then(() => increment("balance")))).rejects.toThrow(
    /all 20 attempts; the transaction changed nothing\. .* in kv.outside/,
  );
  const narrow = /; the transaction changed nothing$/;
  await expect(failing((tx) => tx.increment("runs", 1, { max: 1 }))).rejects.toThrow(narrow);
  expect((await kv.get("runs"))?.text()).toBe("21");
});

test("the transaction throws its function's own error object", async () => {
  let thrown: unknown;
  const failing = kv.transaction(async () => {
    const commit = kv.outside(() => kv.atomic().check("key", null).commit());
    thrown = await commit.catch((error: unknown) => error);
    throw thrown;
  });
  expect(await failing.catch((error: unknown) => error)).toBe(thrown);
});

test("kv.outside refuses a call that has already begun", () => {
  expect(() => kv.outside(Promise.resolve() as never)).toThrow("outside needs a function");
});
