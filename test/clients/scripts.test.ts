// Rate limiters whose Lua scripts run on the Redis port.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { HAS_PACKAGES, load } from "./packages.ts";
import { type RedisPort, startPort } from "./port.ts";

interface IoRedis {
  call(...words: readonly string[]): Promise<unknown>;
  quit(): Promise<unknown>;
}
interface NodeRedis {
  connect(): Promise<NodeRedis>;
  close(): Promise<void>;
  sendCommand(words: readonly string[]): Promise<unknown>;
}

interface Hits {
  readonly totalHits: number;
  readonly resetTime: Date;
}
/** The store of rate-limit-redis. */
interface Store {
  init(options: { readonly windowMs: number }): Promise<void>;
  increment(key: string): Promise<Hits>;
  decrement(key: string): Promise<void>;
  get(key: string): Promise<Hits>;
  resetKey(key: string): Promise<void>;
}
interface StoreOptions {
  readonly prefix: string;
  readonly sendCommand: (...words: readonly string[]) => Promise<unknown>;
}

interface Limit {
  readonly consumedPoints: number;
  readonly msBeforeNext: number;
}
/** Of rate-limiter-flexible. */
interface Limiter {
  consume(key: string, points?: number): Promise<Limit>;
  get(key: string): Promise<Limit | null>;
  block(key: string, seconds: number): Promise<Limit>;
}
interface LimiterOptions {
  readonly storeClient: unknown;
  readonly useRedisPackage?: boolean;
  readonly points: number;
  readonly duration: number;
  readonly customIncrTtlLuaScript?: string;
}

let port: RedisPort;
let ioredis: IoRedis;
let redis: NodeRedis;

beforeAll(async () => {
  if (!HAS_PACKAGES) return;
  port = await startPort();
  const { Redis } = load<{ readonly Redis: new (url: string) => IoRedis }>("ioredis");
  const { createClient } = load<{ readonly createClient: (options: object) => NodeRedis }>("redis");
  ioredis = new Redis(port.url);
  redis = await createClient({ url: port.url }).connect();
});
afterAll(async () => {
  if (!HAS_PACKAGES) return;
  await ioredis.quit();
  await redis.close();
  await port[Symbol.asyncDispose]();
});

const hundred = Array.from({ length: 100 }, (_, index) => index + 1);

function countsOf(hits: readonly Hits[]): number[] {
  return hits.map(({ totalHits }) => totalHits).toSorted((a, b) => a - b);
}

describe.skipIf(!HAS_PACKAGES)("rate limiters (test/clients/install brings them)", () => {
  async function storeOf(sendCommand: StoreOptions["sendCommand"], windowMs: number): Promise<Store> {
    const { RedisStore } = load<{ readonly RedisStore: new (options: StoreOptions) => Store }>("rate-limit-redis");
    const store = new RedisStore({ prefix: `limit-${windowMs}:`, sendCommand });
    await store.init({ windowMs });
    return store;
  }

  test("rate-limit-redis counts each hit once, in windows", async () => {
    const viaIoRedis = await storeOf((...words) => ioredis.call(...words), 60_000);
    const viaRedis = await storeOf((...words) => redis.sendCommand(words), 60_000);
    const hits = await Promise.all(hundred.map((index) => (index % 2 === 0 ? viaIoRedis : viaRedis).increment("a")));
    expect(countsOf(hits)).toEqual(hundred);
    expect(Number(hits[0]?.resetTime) - Date.now()).toBeGreaterThan(30_000);
    await viaRedis.decrement("a");
    expect(await viaRedis.get("a")).toMatchObject({ totalHits: 99 });
    await viaRedis.resetKey("a");
    expect(await viaRedis.increment("a")).toMatchObject({ totalHits: 1 });
    const short = await storeOf((...words) => redis.sendCommand(words), 50);
    await short.increment("a");
    await expect.poll(async () => (await short.increment("a")).totalHits).toBe(1);
  });

  test("rate-limit-redis begins a new window after a late decrement", async () => {
    const store = await storeOf((...words) => redis.sendCommand(words), 60_000);
    await store.decrement("late");
    const hits = await Promise.all(hundred.map(() => store.increment("late")));
    expect(countsOf(hits)).toEqual(hundred);
  });

  test.each(["ioredis", "redis"])("rate-limiter-flexible never exceeds its limit with %s", async (name) => {
    const { RateLimiterRedis } = load<{ readonly RateLimiterRedis: new (options: LimiterOptions) => Limiter }>(
      "rate-limiter-flexible",
    );
    const client = name === "ioredis" ? { storeClient: ioredis } : { storeClient: redis, useRedisPackage: true };
    const limiter = new RateLimiterRedis({ ...client, points: 10, duration: 60 });
    const results = await Promise.allSettled(hundred.map(() => limiter.consume(name)));
    expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(10);
    const { consumedPoints, msBeforeNext } = (await limiter.get(name)) ?? { consumedPoints: 0, msBeforeNext: 0 };
    expect(consumedPoints).toBe(100);
    expect(msBeforeNext).toBeGreaterThan(30_000);
    await limiter.block(`${name}:blocked`, 0);
    await expect(limiter.consume(`${name}:blocked`)).rejects.toMatchObject({ consumedPoints: 12 });
  });

  test("rate-limiter-flexible can have a script of its own", async () => {
    const { RateLimiterRedis } = load<{ readonly RateLimiterRedis: new (options: LimiterOptions) => Limiter }>(
      "rate-limiter-flexible",
    );
    const customIncrTtlLuaScript = `
      local points = redis.call('INCRBY', KEYS[1], ARGV[1])
      if redis.call('TTL', KEYS[1]) < 0 then redis.call('EXPIRE', KEYS[1], ARGV[2]) end
      return {points, redis.call('PTTL', KEYS[1])}`;
    const limiter = new RateLimiterRedis({ storeClient: ioredis, points: 2, duration: 60, customIncrTtlLuaScript });
    const results = await Promise.allSettled(hundred.map(() => limiter.consume("own")));
    expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(2);
  });
});
