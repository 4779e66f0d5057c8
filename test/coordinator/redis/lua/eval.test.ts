// Lua scripts, with a store in memory. reference.test.ts compares what they answer with Redis.
import { expect, test } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { LuaThread } from "../../../../coordinator/redis/lua/thread.ts";
import { encode, type Reply } from "../../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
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

test("a script that never ends is killed, and the others run", async () => {
  const thread = new LuaThread(300);
  const run = async (text: string): Promise<Reply> => {
    const script = { sha: text, text, keys: [], argv: [], isReadOnly: false, database: 0, database0For: [] };
    return (await thread.run({ scripts: [script], items: new Map() })).replies[0] ?? null;
  };
  const endless = "while true do pcall(function() while true do end end) end";
  const [first, second] = await Promise.allSettled([run(endless), run("return 7")]);
  expect(first).toMatchObject({ reason: { message: "ERR Script killed by user with SCRIPT KILL." } });
  expect(second).toEqual({ status: "fulfilled", value: 7 });
});

test("nested replies and functions never harm the next script", async () => {
  const send = portOf()(1);
  const nested = (levels: number): string => `local t = {} for i = 2, ${levels} do t = {t} end return t`;
  expect(await send("EVAL", nested(32), "0")).toBe(`${"*1 ".repeat(31)}*0`);
  expect(await send("EVAL", nested(60), "0")).toMatch(/^-ERR the reply has more than 32 levels/);
  const functions = `return ${"(function() return ".repeat(150)}1${" end)()".repeat(150)}`;
  expect(await send("EVAL", functions, "0")).toMatch(/^-ERR Error compiling script/);
  const json = "return #cjson.encode(cjson.decode(string.rep('[', 900) .. string.rep(']', 900)))";
  expect(await send("EVAL", json, "0")).toBe(":1800");
  for (const word of ["a", "b", "c"])
    expect(await send("EVAL", "return {ARGV[1], 1}", "0", word)).toBe(`*2 $1 ${word} :1`);
});
