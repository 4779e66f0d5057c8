// What commands count against the port's memory budget, and that they give all of it back.
// test/cluster/memory/ has the connections.
import { expect, test } from "vitest";
import { createContext } from "../../../coordinator/redis/context.ts";
import { encode, RequestReader } from "../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../coordinator/redis/session.ts";
import { MemoryBudget } from "../../../shared/net/memory-budget.ts";
import { clientOf, memoryStore } from "./memory-store.ts";
import { request } from "./talk.ts";

const BUDGET_BYTES = 1_000_000;
const VALUE = "v".repeat(100_000);
const KEYS = Array.from({ length: 20 }, (_, index) => `key:${index}`);
const REFUSED = /^-(?:EXECABORT .*)?TRYAGAIN .*the memory for clients is used up/;

interface Client {
  readonly session: RedisSession;
  readonly send: (...words: readonly string[]) => Promise<string>;
}

function portWithSmallBudget(): { readonly open: () => Client; readonly isEmpty: () => boolean } {
  const memory = new MemoryBudget(() => {}, BUDGET_BYTES);
  const context = createContext({ kv: memoryStore(), memory });
  const open = (): Client => {
    const session = new RedisSession(context, { id: 1, peer: "test" });
    const send = async (...words: readonly string[]): Promise<string> => encode(await session.execute(words), 2);
    return { session, send };
  };
  return { open, isEmpty: () => memory.take("", BUDGET_BYTES) && memory.evicted === 0 };
}

test.each<[string, string[][]]>([
  ["MGET", [["MGET", ...KEYS]]],
  ["EXEC", [["MULTI"], ["SET", "a", "1"], ...KEYS.map((key) => ["STRLEN", key]), ["EXEC"]]],
  ["a script", [["EVAL", "redis.call('set', 'a', 1)", "20", ...KEYS]]],
])("%s that reads more than the budget is refused, and changes nothing", async (_name, commands) => {
  const { open, isEmpty } = portWithSmallBudget();
  const { send } = open();
  for (const key of KEYS) await send("SET", key, VALUE);
  let reply = "";
  for (const words of commands) reply = await send(...words);
  expect(reply).toMatch(REFUSED);
  expect(await send("GET", "a")).toBe("$-1\r\n");
  expect(await send("MGET", ...KEYS.slice(0, 5))).toMatch(/^\*5/);
  expect(isEmpty()).toBe(true);
});

test.each<[string, (key: string) => string[][]]>([
  ["COPY", (key) => [["COPY", "set", key]]],
  ["SUNIONSTORE", (key) => [["SUNIONSTORE", key, "set"]]],
  ["SETRANGE", (key) => [["SETRANGE", key, String(VALUE.length), "x"]]],
  ["a script", (key) => [["EVAL", "return redis.call('copy', KEYS[1], KEYS[2])", "2", "set", key]]],
  [
    "COPY and RENAME",
    (key) => [
      ["COPY", "set", "temporary"],
      ["RENAME", "temporary", key],
    ],
  ],
])("the values that %s makes count against the budget until they are deleted", async (_name, commandsFor) => {
  const { open, isEmpty } = portWithSmallBudget();
  const { send } = open();
  const exec = async (commands: readonly string[][]): Promise<string> => {
    for (const words of [["MULTI"], ...commands]) await send(...words);
    return await send("EXEC");
  };
  await send("SADD", "set", VALUE);
  expect(await exec(KEYS.flatMap(commandsFor))).toMatch(REFUSED);
  expect(await send("EXISTS", ...KEYS)).toBe(":0\r\n");
  expect(await exec(KEYS.flatMap((key) => [...commandsFor(key), ["DEL", key]]))).toMatch(/^\*[46]0\r\n[^-]*$/);
  expect(isEmpty()).toBe(true);
});

test("a MULTI whose copies exceed 64 MiB stops making them, and is refused", async () => {
  let commits = 0;
  const send = clientOf(memoryStore((call) => void (commits += Number(call === "commit"))));
  const keys = Array.from({ length: 70 }, (_, index) => `copy:${index}`);
  await send(`SET large ${"v".repeat(1_000_000)}`);
  for (const line of ["MULTI", ...keys.map((key) => `COPY large ${key}`)]) await send(line);
  expect(await send("EXEC")).toMatch(/^-TOO_LARGE .* Split the MULTI/);
  expect(commits).toBe(0);
});

test("the oldest WATCH is evicted, and its transaction cannot commit", async () => {
  const { open } = portWithSmallBudget();
  const [first, second] = [open(), open()];
  const keys = Array.from({ length: 600 }, (_, index) => String(index).padEnd(1_000));
  for (const { send } of [first, second]) expect(await send("WATCH", ...keys)).toBe("+OK\r\n");
  await first.send("MULTI");
  expect(await first.send("SET", "a", "1")).toMatch(REFUSED);
  expect(await first.send("EXEC")).toMatch(REFUSED);
  expect(await first.send("SET", "a", "2")).toBe("+OK\r\n");
});

test.each(["EXEC", "DISCARD", "RESET", "a disconnect"])("%s frees the memory of a MULTI", async (ending) => {
  const { open, isEmpty } = portWithSmallBudget();
  const { session, send } = open();
  await send("MULTI");
  await send("SET", "a", VALUE);
  if (ending === "a disconnect") session.closed();
  else await send(ending);
  expect(isEmpty()).toBe(true);
});

test("a reader holds only the input that it has not parsed", () => {
  const reader = new RequestReader({ requestBytesMax: BUDGET_BYTES, argsMax: 10 });
  reader.push(Buffer.from(`${request("SET", "a", VALUE)}*2\r\n$3\r\nGET\r\n$1\r\n`));
  reader.next();
  expect(reader.heldBytes).toBeGreaterThan(VALUE.length);
  expect(reader.next()).toBeUndefined();
  expect(reader.heldBytes).toBeLessThan(100);
  reader.push(Buffer.from("a\r\n"));
  expect(reader.next()).toEqual(["GET", "a"]);
});
