// Third-party Redis clients and libraries against the Redis port, with their default settings.
// connect-redis is in failover.test.ts.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { HAS_PACKAGES, load } from "./packages.ts";
import { type RedisPort, startPort } from "./port.ts";
import { type Express, serve } from "./web.ts";

let port: RedisPort;
let url = "";

beforeAll(async () => {
  if (!HAS_PACKAGES) return;
  port = await startPort();
  ({ url } = port);
});
afterAll(async () => {
  if (HAS_PACKAGES) await port[Symbol.asyncDispose]();
});

interface NodeRedis {
  connect(): Promise<NodeRedis>;
  close(): Promise<void>;
  set(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
  del(keys: string[]): Promise<unknown>;
  mGet(keys: string[]): Promise<unknown>;
  multi(): { set(key: string, value: string): ReturnType<NodeRedis["multi"]>; exec(): Promise<unknown> };
}

interface IoRedis {
  call(...words: readonly string[]): Promise<unknown>;
  eval(script: string, keys: number, ...words: readonly string[]): Promise<unknown>;
  on(event: "error", listener: () => void): unknown;
  quit(): Promise<unknown>;
  set(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
  del(...keys: string[]): Promise<unknown>;
  mget(...keys: string[]): Promise<unknown>;
  multi(): { set(key: string, value: string): ReturnType<IoRedis["multi"]>; exec(): Promise<unknown> };
}

interface Cache {
  wrap(key: string, make: () => Promise<unknown>, ttlMs: number): Promise<unknown>;
  set(key: string, value: unknown, ttlMs: number): Promise<unknown>;
  get(key: string): Promise<unknown>;
  disconnect(): Promise<void>;
}

interface Storage {
  setItem(key: string, value: unknown): Promise<void>;
  getItem(key: string): Promise<unknown>;
  hasItem(key: string): Promise<boolean>;
  getKeys(): Promise<string[]>;
  clear(): Promise<void>;
  dispose(): Promise<void>;
}

interface Koa extends Pick<Express, "listen"> {
  use(middleware: unknown): void;
}

const hundred = Array.from({ length: 100 }, (_, index) => index);

describe.skipIf(!HAS_PACKAGES)("clients from other projects (test/clients/install installs them)", () => {
  test.each([["redis"], ["redis6"]])("%s", async (name) => {
    const { createClient } = load<{ readonly createClient: (options: object) => NodeRedis }>(name);
    const client = await createClient({ url }).connect();
    await Promise.all(hundred.map((index) => client.set(`${name}:${index}`, `value ${index}`)));
    const values = await Promise.all(hundred.map((index) => client.get(`${name}:${index}`)));
    expect(values).toEqual(hundred.map((index) => `value ${index}`));
    expect(await client.mGet([`${name}:1`, "none"])).toEqual(["value 1", null]);
    expect(await client.multi().set("a", "1").set("b", "2").exec()).toEqual(["OK", "OK"]);
    expect(await client.del(["a", "b", "none"])).toBe(2);
    await client.close();
  });

  test.each([["ioredis"], ["ioredis6"]])("%s", async (name) => {
    const { Redis } = load<{ readonly Redis: new (url: string) => IoRedis }>(name);
    const client = new Redis(url);
    await Promise.all(hundred.map((index) => client.set(`${name}:${index}`, `value ${index}`)));
    const values = await Promise.all(hundred.map((index) => client.get(`${name}:${index}`)));
    expect(values).toEqual(hundred.map((index) => `value ${index}`));
    expect(await client.mget(`${name}:1`, "none")).toEqual(["value 1", null]);
    expect(await client.multi().set("a", "1").set("b", "2").exec()).toEqual([
      [null, "OK"],
      [null, "OK"],
    ]);
    expect(await client.del("a", "b", "none")).toBe(2);
    await client.quit();
  });

  test.each([["ioredis"], ["ioredis6"]])("%s has collections and scripts", async (name) => {
    const { Redis } = load<{ readonly Redis: new (url: string) => IoRedis }>(name);
    const client = new Redis(url);
    const commands =
      "hset h a 1 b 2;hgetall h;zadd z 1.5 a 2 b;zrange z 0 -1;sadd s a b;scard s;rpush l a b;lrange l 0 -1";
    const replies = await Promise.all(commands.split(";").map((line) => client.call(...line.split(" "))));
    expect(replies).toEqual([2, { a: "1", b: "2" }, 2, ["a", "b"], 2, 2, 2, ["a", "b"]]);
    const script = "return {redis.call('HINCRBY', KEYS[1], ARGV[1], 5), redis.call('HGET', KEYS[1], 'b')}";
    expect(await Promise.all(["a", "b"].map((field) => client.eval(script, 1, "h", field)))).toEqual([
      [6, "2"],
      [7, "7"],
    ]);
    await client.del("h", "z", "s", "l");
    await client.quit();
  });

  test("ioredis uses the database in its URL, and gets an error if it does not exist", async () => {
    const { Redis } = load<{ readonly Redis: new (url: string) => IoRedis }>("ioredis");
    const client = new Redis(`${url}/1`);
    await client.set("elsewhere", "1");
    expect([await port.kv.get("elsewhere"), (await port.kv.get("~db1:elsewhere"))?.text()]).toEqual([null, "1"]);
    await client.quit();
    const lost = new Redis(`${url}/16`);
    lost.on("error", () => {}); // otherwise it prints the refused SELECT
    await expect(lost.set("elsewhere", "1")).rejects.toThrow(/a database that does not exist/);
    expect(await port.kv.get("elsewhere")).toBeNull();
    await lost.quit();
  });

  test("cache-manager stores values until they expire", async () => {
    const { createCache } = load<{ readonly createCache: (options: object) => Cache }>("cache-manager");
    const { Keyv } = load<{ readonly Keyv: new (store: object) => object }>("keyv5");
    const { default: KeyvRedis } = load<{ readonly default: new (url: string) => object }>("keyv-redis5");
    const cache = createCache({ stores: [new Keyv(new KeyvRedis(url))] });
    expect(await cache.wrap("cached", async () => ({ a: 1 }), 60_000)).toEqual({ a: 1 });
    expect(await cache.wrap("cached", async () => ({ a: 2 }), 60_000)).toEqual({ a: 1 });
    await cache.set("short", 1, 50);
    await expect.poll(() => cache.get("short")).toBeUndefined();
    await cache.disconnect();
  });

  test("koa-ratelimit lets exactly its limit pass", async () => {
    const { Redis } = load<{ readonly Redis: new (url: string) => IoRedis }>("ioredis");
    const db = new Redis(url);
    const app = new (load<new () => Koa>("koa"))();
    app.use(load<(options: object) => unknown>("koa-ratelimit")({ driver: "redis", db, max: 10 }));
    app.use((context: { body: string }) => (context.body = "passed"));
    await using site = await serve(app);
    const statuses = await Promise.all(hundred.slice(0, 40).map(async () => (await fetch(site.url)).status));
    expect([200, 429].map((wanted) => statuses.filter((status) => status === wanted).length)).toEqual([10, 30]);
    await db.quit();
  });

  test("unstorage reads, writes and lists", async () => {
    const { createStorage } = load<{ readonly createStorage: (options: object) => Storage }>("unstorage");
    const driver = load<(options: object) => object>("unstorage/drivers/redis");
    const storage = createStorage({ driver: driver({ url, base: "unstorage" }) });
    await storage.setItem("a:b", { c: 1 });
    expect(await storage.getItem("a:b")).toEqual({ c: 1 });
    expect(await storage.getKeys()).toEqual(["a:b"]);
    await storage.clear();
    expect(await storage.hasItem("a:b")).toBe(false);
    await storage.dispose();
  });
});
