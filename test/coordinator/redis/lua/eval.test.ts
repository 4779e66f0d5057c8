// Lua scripts, with a store in memory. differential.test.ts compares what they answer with Redis.
import { createHash } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { LuaThread } from "../../../../coordinator/redis/lua/thread.ts";
import { encode } from "../../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
import { KvError } from "../../../../shared/errors.ts";
import { type Fault, memoryStore } from "../memory-store.ts";

type Send = (...words: readonly string[]) => Promise<string>;

/** The clients of a port. */
function portOf(kv = memoryStore()): (id: number) => Send {
  const context = createContext({ kv });
  return (id) => {
    const session = new RedisSession(context, { id, peer: "test" });
    return async (...words) =>
      encode(await session.execute(words), 2)
        .replaceAll("\r\n", " ")
        .trimEnd();
  };
}

const LIMITER = `
  local hits = redis.call('INCR', KEYS[1])
  if hits == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
  return {hits, redis.call('PTTL', KEYS[1]) > 0}`;

test("concurrent scripts on the same key are batched, and each counts once", async () => {
  let writes = 0;
  const count: Fault = (call) => void (call === "put" && writes++);
  const port = portOf(memoryStore(count));
  const hundred = Array.from({ length: 100 }, (_, index) => index);
  const replies = await Promise.all(hundred.map((id) => port(id)("EVAL", LIMITER, "1", "hits", "60000")));
  expect(replies).toEqual(hundred.map((index) => `*2 :${index + 1} :1`));
  expect(writes).toBe(1);
});

test("EVAL runs although the cache has evicted its script meanwhile", async () => {
  const port = portOf();
  const comment = "x".repeat(6 * 1024 * 1024);
  const first = port(0)("EVAL", "return 1", "0");
  const others = [1, 2, 3].map((id) => port(id)("SCRIPT", "LOAD", `--${id}${comment}`));
  expect(await first).toBe(":1");
  await Promise.all(others);
  const sha = createHash("sha1").update("return 1").digest("hex");
  expect(await port(0)("EVALSHA", sha, "0")).toMatch(/^-NOSCRIPT /);
});

test("a script that fails is rolled back, and the others commit", async () => {
  const port = portOf();
  const add = "redis.call('RPUSH', KEYS[1], ARGV[1]) if ARGV[1] == '2' then error('two') end return 'added'";
  const replies = await Promise.all(["1", "2", "3"].map((word, id) => port(id)("EVAL", add, "1", "list", word)));
  expect(replies).toEqual(["$5 added", expect.stringMatching(/^-ERR user_script:1: two script: /), "$5 added"]);
  expect(await port(4)("LRANGE", "list", "0", "-1")).toBe("*2 $1 1 $1 3");
});

test("a script can use undeclared keys, and belongs to its transaction", async () => {
  const send = portOf()(1);
  const move = "redis.call('SET', 'to', redis.call('GET', 'from')) return redis.call('DEL', 'from')";
  await send("SET", "from", "a");
  await send("MULTI");
  await send("APPEND", "from", "b");
  await send("EVAL", move, "0");
  await send("GET", "to");
  expect(await send("EXEC")).toBe("*3 :2 :1 $2 ab");
});

test("all ports know a loaded script", async () => {
  const kv = memoryStore();
  const sha = (await portOf(kv)(1)("SCRIPT", "LOAD", "return #ARGV")).slice(4);
  expect(await portOf(kv)(1)("EVALSHA", sha, "0", "a", "b")).toBe(":2");
});

test("scripts that are too large for one batch all commit, once", async () => {
  const port = portOf();
  const fill = "for i = 1, 100 do redis.call('SET', ARGV[1] .. i, 1) end return redis.call('INCR', KEYS[1])";
  const replies = await Promise.all(["a", "b", "c", "d"].map((word, id) => port(id)("EVAL", fill, "1", "n", word)));
  expect(replies).toEqual([":1", ":2", ":3", ":4"]);
});

test("a script that finds its keys one by one runs at most five times", async () => {
  const kv = memoryStore();
  for (let at = 1; at < 999; at++) await kv.put(`node:${at}`, String(at + 1));
  const send = portOf(kv)(1);
  const runs = vi.spyOn(LuaThread.prototype, "run");
  onTestFinished(() => runs.mockRestore());
  const follow = `local at, last = 1
    while at do last, at = at, redis.call('GET', 'node:' .. at) end
    return redis.call('INCRBY', 'last', last)`;
  expect(await send("EVAL", follow, "0")).toBe(":999");
  expect(runs).toHaveBeenCalledTimes(5);

  runs.mockClear();
  const count = "local n = 0 for i = 1, 200 do n = n + redis.call('EXISTS', 'node:' .. i) end return n";
  expect(await send("EVAL", count, "0")).toBe(":200");
  expect(runs).toHaveBeenCalledTimes(2);
});

test("a wrong guess does not count against a script's keys", async () => {
  const send = portOf()(1);
  await send("MSET", "a", "1", "b", "1");
  const script = `for _, flag in ipairs({'a', 'b'}) do
      if not redis.call('GET', flag) then for i = 1, 5000 do redis.call('GET', flag .. i) end end
    end
    local keys = {} for i = 1, 998 do keys[i] = 'key:' .. i end
    return #redis.call('MGET', unpack(keys))`;
  expect(await send("EVAL", script, "0")).toBe(":998");
});

test("a read that fails while a script waits for it fails that script, even within pcall", async () => {
  const lost: Fault = (call, key) => (call === "get" && key === "9" ? new KvError("NO_QUORUM", "lost") : undefined);
  const kv = memoryStore(lost);
  for (let at = 1; at < 9; at++) await kv.put(String(at), String(at + 1));
  const send = portOf(kv)(1);
  const follow =
    "local at = 1 for i = 1, ARGV[1] do at = redis.pcall('GET', at) end return redis.call('SET', 'end', at)";
  expect(await send("EVAL", follow, "0", "9")).toMatch(/^-CLUSTERDOWN nothing was changed/);
  expect(await send("EXISTS", "end")).toBe(":0");
  expect(await send("EVAL", follow, "0", "8")).toBe("+OK");
});

test("an invalid key only fails the command that uses it", async () => {
  const send = portOf()(1);
  expect(await send("EVAL", "return #KEYS", "2", "", "k".repeat(2_000))).toBe(":2");
  expect(await send("EVAL", "return redis.pcall('GET', KEYS[1])", "1", "")).toMatch(/^-BAD_REQUEST a key must have/);
  expect(await send("EVAL", "redis.call('SET', string.rep('k', 2000), 1)", "0")).toMatch(/^-TOO_LARGE the key has/);
});

test("a script's own error does not abort EXEC, but a refused command does", async () => {
  const send = portOf()(1);
  const exec = async (script: string): Promise<string> => {
    await send("MULTI");
    await send("EVAL", script, "0");
    await send("INCR", "n");
    return await send("EXEC");
  };
  expect(await exec("return redis.error_reply('sold out')")).toBe("*2 -sold out :1");
  expect(await exec("error({err = 'LIMIT reached'})")).toMatch(/^\*2 -LIMIT reached script: .* :2$/);
  expect(await exec("redis.call('XADD', 's', '*', 'a', 1)")).toMatch(/^-EXECABORT /);
});

test("a script leaves no Lua state for the next one", async () => {
  const send = portOf()(1);
  const change = `cjson.encode_number_precision(2) collectgarbage('setpause', 5000) math.randomseed(1) redis.setresp(3)
    ARGV[1] = 'left' error('also if it fails')`;
  const look = `return {cjson.encode(1.2345), collectgarbage('setpause', 200), #ARGV,
    tostring(redis.call('GET', 'none')), math.random() .. math.random()}`;
  const seen = new Set<string>();
  for (let round = 0; round < 2; round++) {
    await send("EVAL", change, "0");
    const reply = await send("EVAL", look, "0");
    expect(reply).toMatch(/^\*5 \$6 1.2345 :200 :0 \$5 false /);
    seen.add(reply);
  }
  expect(seen.size).toBe(2);
});

test.each([
  ["return redis.call('ECHO', 1700000000123456)", "$16 1700000000123456"],
  ["return redis.call('ECHO', 1700000000123 * 0x1000 + bit.band(4097, 0xfff))", "$16 6963200000503809"],
  ["return string.format('%d %x', 1700000000123, 2 ^ 40)", "$25 1700000000123 10000000000"],
  ["return (struct.unpack('>I8', struct.pack('>I8', 1700000000123)))", ":1700000000123"],
  ["return tonumber('ffffffffff', 16)", ":1099511627775"],
  ["return tostring(cmsgpack.unpack(cmsgpack.pack(1e25)))", "$5 1e+25"],
  ["return cjson.decode('[1, null]')", "*2 :1 $-1"],
  ["return {{ok = 'a\\r\\n+b'}}", "*1 +a  +b"],
  ["return redis.call('ECHO', 'a-b'):match('(.)-(b)'), 'return redis.call(' -- )", "$1 a"],
])("%s", async (script, reply) => {
  expect(await portOf()(1)("EVAL", script, "0")).toBe(reply);
});

test("nested replies and functions never harm the next script", async () => {
  const send = portOf()(1);
  const nested = (levels: number): string => `local t = {} for i = 2, ${levels} do t = {t} end return t`;
  expect(await send("EVAL", nested(100), "0")).toBe(`${"*1 ".repeat(99)}*0`);
  expect(await send("EVAL", nested(101), "0")).toMatch(/^-ERR the reply has more than 100 levels/);
  const functions = `return ${"(function() return ".repeat(150)}1${" end)()".repeat(150)}`;
  expect(await send("EVAL", functions, "0")).toMatch(/^-ERR Error compiling script/);
  const json = "return #cjson.encode(cjson.decode(string.rep('[', 900) .. string.rep(']', 900)))";
  expect(await send("EVAL", json, "0")).toBe(":1800");
  for (const word of ["a", "b", "c"])
    expect(await send("EVAL", "return {ARGV[1], 1}", "0", word)).toBe(`*2 $1 ${word} :1`);
});
