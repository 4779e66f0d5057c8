// The calls of an ordinary application, none of which a failover may fail.
import { promisify } from "node:util";
import { Queue, setDefaultBackendFactory } from "bullmq";
import { bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import { RateLimitStore } from "../../../shared/adapters/rate-limit.ts";
import { type SessionData, SessionStore } from "../../../shared/adapters/session.ts";
import type { Collection, KvClient, LockOptions, StandardSchema } from "../../../shared/client/client.ts";
import { sleep } from "./application.ts";

/** Of each kind, by all its clients together. */
export const CALLS = 36;

export interface Caller {
  /** @param number From 0, and unique among all clients. */
  call(number: number): Promise<unknown>;
  /** How many calls of all clients have had an effect. */
  applied?(): Promise<number | undefined>;
  /** Whether each call must have another result. */
  readonly isDistinct?: true;
  /** The errors after which an adapter may have repeated its write, without telling its caller. */
  readonly hiddenErrors?: readonly Error[];
  close?(): Promise<void>;
}

interface Item {
  readonly id: string;
  readonly count: number;
}

const schema: StandardSchema<Item> = { "~standard": { version: 1, validate: (value) => ({ value: value as Item }) } };
const SESSION: SessionData = { cookie: { originalMaxAge: null } };

async function itemsOf(kv: KvClient, length: number): Promise<Collection<Item, Item>> {
  const items = kv.collection("items", { schema });
  await items.prepare();
  if ((await items.count()) === 0)
    await items.insertMany(Array.from({ length }, (_, id) => ({ id: `${id}`, count: 0 })));
  return items;
}

function plusOne(item: Item): Item {
  return { ...item, count: item.count + 1 };
}

async function counted(kv: KvClient): Promise<number> {
  return Number((await kv.get("count"))?.text());
}

/** @returns a list that gets the errors of this client's increments from now on */
function errorsOfIncrements(kv: KvClient): Error[] {
  const errors: Error[] = [];
  const increment = kv.increment.bind(kv);
  kv.increment = ((...given: Parameters<typeof increment>) => {
    const result = increment(...given);
    result.catch((error: Error) => errors.push(error));
    return result;
  }) as typeof increment;
  return errors;
}

/** A write waits for the previous one, but a read is concurrent with both. */
function readBeside(read: () => Promise<unknown>, write: () => Promise<unknown>): Caller {
  let written: Promise<unknown> = Promise.resolve();
  const call = (): Promise<unknown> => {
    written = Promise.allSettled([written]).then(() => write());
    return Promise.all([read(), written]);
  };
  return { call };
}

/** @param lockTimes In place of the usual ones, which can run out on a slow machine. */
type CallerOf = (kv: KvClient, client: number, lockTimes?: LockOptions) => Caller | Promise<Caller>;

/** The clients of one kind share their keys, and begin one after the other. */
export const EVERYDAY_CALLS: Readonly<Record<string, CallerOf>> = {
  get: (kv) => ({ call: () => kv.get("key") }),
  "put of an own key": (kv) => ({ call: (number) => kv.put(`${number}`, "value") }),
  "get beside a put": (kv, client) =>
    readBeside(
      () => kv.get(`${client}`),
      () => kv.put(`${client}`, "value", { ttlMs: 60_000 }),
    ),
  "increment of a hot key": (kv) => ({
    call: async () => (await kv.increment("count")).value,
    applied: () => counted(kv),
    isDistinct: true,
  }),
  "increment beside one that times out": (kv) => ({
    call: async () => {
      const patient = kv.increment("count");
      kv.increment("count", 1, { timeoutMs: 100 }).catch(() => {});
      return (await patient).value;
    },
    isDistinct: true,
  }),
  insert: async (kv) => {
    const items = await itemsOf(kv, 0);
    return { call: (number) => items.insert({ id: `${number}`, count: 0 }), applied: () => items.count() };
  },
  "update of an own record": async (kv) => {
    const items = await itemsOf(kv, CALLS);
    const applied = async (): Promise<number> => {
      let sum = 0;
      for await (const { count } of items.all()) sum += count;
      return sum;
    };
    return { call: (number) => items.update(`${number % CALLS}`, plusOne), applied };
  },
  "update of a hot record": async (kv) => {
    const items = await itemsOf(kv, 1);
    return { call: () => items.update("0", plusOne), applied: async () => (await items.get("0"))?.count };
  },
  "transaction that reads a shared key": (kv) => ({
    call: (number) =>
      kv.transaction(async (tx) => {
        await tx.get("key");
        tx.put(`${number}`, "value");
      }),
  }),
  "transaction with a put and a counter": (kv) => ({
    call: (number) =>
      kv.transaction((tx) => {
        tx.increment("count");
        tx.put(`${number}`, "value");
      }),
    applied: () => counted(kv),
  }),
  "transaction with only counters": (kv) => ({
    call: () =>
      kv.transaction((tx) => {
        tx.increment("count");
        tx.increment("other");
      }),
    applied: () => counted(kv),
  }),
  "transaction that only puts shared keys": async (kv, client) => {
    const call = (number: number): Promise<void> =>
      kv.transaction(async (tx) => {
        await tx.get("key");
        tx.put("latest", `${number}`);
        tx.put("other", `${number}`);
      });
    // docs/internals/protocol.md excepts the first such write, whose keys are not cached yet.
    if (client === 0) await call(0).then(() => sleep(1_000));
    return { call };
  },
  "add to a stream": async (kv, client) => {
    const stream = kv.stream("log");
    const add = async (): Promise<number> => (await stream.add({})).id;
    if (client === 0) {
      // docs/internals/protocol.md excepts the first second of a stream.
      await add();
      await sleep(1_000);
    }
    return { call: add, applied: async () => (await add()) - 2, isDistinct: true };
  },
  "add of a job": async (kv) => {
    setDefaultBackendFactory(bullmqBackend(kv));
    const queue = new Queue("jobs", { connection: {} });
    await queue.waitUntilReady();
    return { call: () => queue.add("job", {}), applied: () => queue.getWaitingCount(), close: () => queue.close() };
  },
  "rate limit": (kv) => {
    const hiddenErrors = errorsOfIncrements(kv);
    const store = new RateLimitStore(kv);
    store.init({ windowMs: 3_600_000 });
    return {
      call: async () => (await store.increment("ann")).totalHits,
      applied: async () => (await store.get("ann"))?.totalHits,
      hiddenErrors,
      isDistinct: true,
    };
  },
  "own lock": (kv, _client, lockTimes) => ({
    call: async (number) => await (await kv.lock(`${number}`, { ttlMs: lockTimes?.ttlMs })).release(),
  }),
  "contended lock": (kv, _client, lockTimes) => ({
    call: async () => {
      const lock = await kv.lock("job", { waitMs: 9_000, ...lockTimes });
      await lock.release();
      return lock.fencingToken;
    },
    isDistinct: true,
  }),
  session: (kv, client) => {
    const store = new SessionStore(kv);
    return readBeside(
      promisify((done: (error: unknown) => void) => store.get(`${client}`, done)),
      promisify((done: (error: unknown) => void) => store.set(`${client}`, SESSION, done)),
    );
  },
  "transaction that takes the next number of a key": (kv) => ({
    call: () =>
      kv.transaction(async (tx) => {
        const next = Number((await tx.get("count"))?.text() ?? 0) + 1;
        tx.put("count", `${next}`);
        return next;
      }),
    applied: () => counted(kv),
    isDistinct: true,
  }),
  "transaction that takes the next number of a range": (kv) => ({
    call: () =>
      kv.transaction(async (tx) => {
        let last = "numbers~1000000";
        for await (const key of tx.scan({ prefix: "numbers~", reverse: true, limit: 1 })) last = key;
        const next = `numbers~${Number(last.slice("numbers~".length)) + 1}`;
        tx.put(next, "taken");
        return next;
      }),
    applied: async () => (await kv.count({ prefix: "numbers~" })).count,
    isDistinct: true,
  }),
};
