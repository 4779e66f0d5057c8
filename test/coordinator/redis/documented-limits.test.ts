// Reaches the Redis limits of docs/limits.md and docs/reference/limits.md on a real cluster, and
// goes one step beyond them.
import { connect } from "node:net";
import { text as readAll } from "node:stream/consumers";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { longTest } from "../../support/long.ts";
import { Connection, itemsOf, type Typed } from "./programs/connection.ts";
import { startPort } from "./servers.ts";

const KIB = 1_024;
const MIB = 1_024 * KIB;
const TOO_LARGE = expect.stringMatching(/^-(?:EXECABORT .*)?TOO_LARGE /) as unknown;

let port: Awaited<ReturnType<typeof startPort>>;
let client: Connection;

beforeAll(async () => {
  port = await startPort();
  client = new Connection(port.ourPort);
});
beforeEach(async () => void (await ask("FLUSHALL")));
afterAll(async () => {
  client.close();
  await port.stop();
});

/** The reply to the last command. */
async function last(...commands: readonly (readonly string[])[]): Promise<Typed | undefined> {
  return (await client.send(...commands)).at(-1);
}
const ask = (...words: readonly string[]) => last(words);
const exec = (commands: readonly (readonly string[])[]) => last(["MULTI"], ...commands, ["EXEC"]);
const times = <Item>(count: number, each: Item): Item[] => Array.from({ length: count }, () => each);
const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${at}`);
const text = (bytes: number): string => "x".repeat(bytes);

describe("a reply has at most 64 MiB", () => {
  beforeEach(async () => {
    const large = text(900_000);
    await client.send(["SET", "string", large], ["SADD", "set", large], ["HSET", "hash", "f", large]);
  });

  test.each([
    ["SRANDMEMBER", "set", "-1000"],
    ["MGET", ...times(10_000, "string")],
    ["HMGET", "hash", ...times(10_000, "f")],
    ["EVAL", "return redis.call('srandmember', 'set', -1000)", "0"],
  ])("%s", async (...words) => {
    expect(await ask(...words)).toEqual(TOO_LARGE);
  });

  test.each([
    [times(100, ["SMEMBERS", "set"])],
    [times(100, ["HGETALL", "hash"])],
    [[["SADD", "small", ""], ...times(1_000, ["SRANDMEMBER", "small", "-100000"])]],
    [[["EVAL", "local s, t = redis.call('get', 'string'), {} for i = 1, 100 do t[i] = s end return t", "0"]]],
  ])("and a transaction with a larger one changes nothing (%#)", async (commands) => {
    expect(await exec([["SET", "written", "1"], ...commands])).toEqual(TOO_LARGE);
    expect(await ask("EXISTS", "written")).toBe(":0");
  });

  test("and a pipeline of large replies is answered in part", async () => {
    const socket = connect({ host: "127.0.0.1", port: port.ourPort }).setEncoding("latin1");
    socket.end(`${"SRANDMEMBER set -10\r\n".repeat(14)}SADD set last\r\n`);
    await expect.poll(() => ask("SCARD", "set")).toBe(":2");
    const kinds = (await readAll(socket)).match(/^(?:\*10|-TOO_LARGE the unread replies|:1)/gm);
    expect(kinds).toHaveLength(15);
    expect(new Set(kinds)).toEqual(new Set(["*10", "-TOO_LARGE the unread replies", ":1"]));
  });

  longTest("and can have exactly that size", async () => {
    await ask("SET", "string", text(MIB));
    expect(itemsOf(await ask("MGET", ...times(64, "string")))).toHaveLength(64);
    expect(await ask("MGET", ...times(64, "string"), "none")).toEqual(TOO_LARGE);
  });
});

test("a queue that changes together with another key, as Laravel's does, holds 1,400 jobs of 700 bytes", async () => {
  const push = ["EVAL", "redis.call('rpush', KEYS[2], 1) return redis.call('rpush', KEYS[1], ARGV[1])", "2"];
  const pushes = (count: number) => times(count, [...push, "queues:default", "queues:default:notify", text(700)]);
  await ask("RPUSH", "queues:default", ...times(1_399, text(700)));
  await ask("RPUSH", "queues:default:notify", ...times(1_399, "1"));
  expect(await last(...pushes(1))).toBe(":1400");
  expect(await last(...pushes(100))).toEqual(TOO_LARGE);
  expect(await ask("LLEN", "queues:default")).toBe(await ask("LLEN", "queues:default:notify"));
});

/** A distinct job that takes this many bytes as stored, without its quotes. */
const job = (bytes: number, id: number): string => String(id).padEnd(bytes, "x");
const jobs = (count: number, wordsOf: (id: number) => readonly string[]): string[] =>
  Array.from({ length: count }, (_, id) => wordsOf(id)).flat();

// The sizes are those that these programs store for a job with one number as its argument.
const celeryTask = (id: number): string[] => [job(966, id)];
const heldTask = (id: number): string[] => [job(36, id), job(1_017, id)];

test.each<[string, number, string, (id: number) => readonly string[]]>([
  ["Celery's queue", 1_080, "LPUSH", celeryTask],
  ["Celery's hash of held tasks", 980, "HSET", heldTask],
  ["Sidekiq's queue", 5_600, "LPUSH", (id) => [job(183, id)]],
  ["Sidekiq's retry set", 2_900, "ZADD", (id) => ["1798320000.1234567", job(335, id)]],
  ["Laravel's queue", 1_500, "RPUSH", (id) => [job(683, id)]],
  ["Laravel's delayed set", 1_500, "ZADD", (id) => ["1798320000", job(683, id)]],
])("%s holds %i jobs, and few more", async (_what, count, add, wordsOf) => {
  expect(await ask(add, "jobs", ...jobs(count, wordsOf))).toBe(`:${count}`);
  expect(await ask(add, "jobs", ...jobs(40, (id) => wordsOf(count + id)))).toEqual(TOO_LARGE);
});

test.each([800, 400, 1])("a Celery worker that stops gives a task back while it holds %i of 800", async (held) => {
  const tag = job(36, 0);
  await ask("HSET", "unacked", ...jobs(held, heldTask));
  await ask("ZADD", "unacked_index", ...jobs(held, (id) => ["1798320000.1234567", job(36, id)]));
  await ask("RPUSH", "celery", ...jobs(801 - held, celeryTask));
  await ask("WATCH", "unacked");
  const giveBack = [
    ["ZREM", "unacked_index", tag],
    ["HDEL", "unacked", tag],
    ["RPUSH", "celery", ...celeryTask(0)],
  ];
  expect(itemsOf(await exec(giveBack))).toEqual([":1", ":1", `:${802 - held}`]);
});

test("a queue that changes alone holds 1,000 jobs of 1,000 bytes, and at most 1 MiB", async () => {
  expect(await ask("RPUSH", "queue", ...times(1_000, text(1_000)))).toBe(":1000");
  expect(await ask("RPUSH", "queue", ...times(50, text(1_000)))).toEqual(TOO_LARGE);
  expect(await ask("LLEN", "queue")).toBe(":1000");
});

test("SRANDMEMBER repeats up to 100,000 members", async () => {
  await ask("SADD", "set", "a");
  expect(itemsOf(await ask("SRANDMEMBER", "set", "-100000"))).toHaveLength(100_000);
  expect(await ask("SRANDMEMBER", "set", "-100001")).toMatch(/^-TOO_LARGE .* -100000\b/);
});

test("a value has 1 MiB, and a key 1,024 bytes with the prefix of its database", async () => {
  expect(await ask("SET", text(1_024), text(MIB))).toBe("+OK");
  expect(await ask("SET", "k", text(MIB + 1))).toEqual(TOO_LARGE);
  expect(await ask("SET", text(1_025), "v")).toEqual(TOO_LARGE);
  const sets = [1_018, 1_019].map((bytes) => ["SET", text(bytes), "v"]);
  expect(await client.send(["SELECT", "15"], ...sets, ["SELECT", "0"])).toEqual(["+OK", "+OK", TOO_LARGE, "+OK"]);
});

test.each(["RENAME", "COPY"])("%s takes the largest value", async (command) => {
  expect(await last(["SET", "a", text(MIB)], [command, "a", "b"], ["STRLEN", "b"])).toBe(`:${MIB}`);
});

test("LMOVE moves a job between two full queues", async () => {
  for (const queue of ["a", "b"]) await ask("RPUSH", queue, ...times(1_040, text(1_000)));
  expect(await last(["LMOVE", "a", "b", "LEFT", "RIGHT"], ["LLEN", "b"])).toBe(":1041");
});

test("a transaction with WATCH writes at most 2.25 MiB", async () => {
  const watched = (bytes: number) =>
    last(["WATCH", "a"], ["MULTI"], ["MSET", "a", text(MIB), "b", text(MIB), "c", text(bytes)], ["EXEC"]);
  expect(await watched(256 * KIB - 3)).toEqual(TOO_LARGE);
  expect(itemsOf(await watched(256 * KIB - 4))).toEqual(["+OK"]);
});

test("a transaction with WATCH changes at most 512 keys, and so does MSETNX", async () => {
  const watched = (count: number) =>
    last(["WATCH", "k0"], ["MULTI"], ...names(count).map((key) => ["INCR", key]), ["EXEC"]);
  const pairs = (count: number) => names(count).flatMap((key) => [key, "0"]);
  expect(await ask("MSETNX", ...pairs(513))).toEqual(TOO_LARGE);
  expect(await ask("MSETNX", ...pairs(512))).toBe(":1");
  expect(await watched(513)).toEqual(TOO_LARGE);
  expect(itemsOf(await watched(512))).toEqual(times(512, ":1"));
});

test("a request has at most 8 MiB, and MULTI queues 10,000 commands", async () => {
  expect(await ask("EXISTS", text(8 * MIB))).toMatch(/^-TOO_LARGE a request has at most 8388608 bytes/);
  expect(await ask("ECHO", text(8 * MIB - 100))).toHaveLength(8 * MIB - 99);
  expect(itemsOf(await exec(times(10_000, ["PING"])))).toHaveLength(10_000);
  expect(await exec(times(10_001, ["PING"]))).toMatch(/^-EXECABORT /);
});

longTest("DBSIZE counts 10,000 keys exactly, and KEYS reads 50,000", async () => {
  const keys = names(50_000);
  const fill = (first: number) => last(...keys.slice(first, first + 10_000).map((key) => ["SET", key, "v"]));
  await fill(0);
  expect(await ask("DBSIZE")).toBe(":10000");
  for (let first = 10_000; first < keys.length; first += 10_000) await fill(first);
  expect(itemsOf(await ask("KEYS", "*"))).toHaveLength(50_000);
  expect(await last(["SET", "one more", "v"], ["KEYS", "*"])).toMatch(/^-NOPERM KEYS reads at most 50000 keys/);
});
