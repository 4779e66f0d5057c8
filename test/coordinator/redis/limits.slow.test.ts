// Requests that are small, and could keep the port busy for long or fill its memory.
import { expect, test } from "vitest";
import { createContext } from "../../../coordinator/redis/context.ts";
import { RedisSession } from "../../../coordinator/redis/session.ts";
import { clientOf, memoryStore } from "./memory-store.ts";

const WORDS = 130_000;

test.each([
  ["HELLO 2", "SETNAME a", WORDS / 2, /^\*14 \$6 server /],
  ["COMMAND INFO", "get", WORDS, /^-ERR COMMAND INFO takes at most 1000 names$/],
  ["COMMAND LIST FILTERBY PATTERN", "*a".repeat(3_000), 1, /^-ERR a pattern has at most 4096 bytes$/],
  [
    "EVALSHA 420ca604de4310d8301943a71390ee669720d640 100000",
    "slot",
    WORDS,
    /^-NOPERM a script takes at most 1000 keys/,
  ],
])("%s with many arguments ends soon", async (command, argument, count, expected) => {
  const send = clientOf(memoryStore());
  expect(await send(`${command}${` ${argument}`.repeat(count)}`)).toMatch(expected);
});

test("with CONFIG SET maxmemory, a port that needs more memory refuses writes, also in MULTI", async () => {
  const session = new RedisSession(createContext({ kv: memoryStore(), devCommands: true }), { id: 1, peer: "test" });
  const send = async (line: string): Promise<unknown> => await session.execute(line.split(" "));
  await send("MULTI");
  await send("SET a 1");
  session.port.info.memoryMax = 1;
  expect(await send("LPUSH b 1")).toEqual({ error: expect.stringMatching(/^OOM /) as unknown });
  session.port.info.memoryMax = 0;
  expect(await send("EXEC")).toEqual({ error: expect.stringMatching(/^EXECABORT /) as unknown });
  await send("CONFIG SET maxmemory 1");
  expect(await send("GET a")).toBeNull();
  expect(await send("SET a 1")).toEqual({ error: expect.stringMatching(/^OOM /) as unknown });
});

test("many commands on a large value do not stop the port between MULTI and EXEC", async () => {
  const commits: unknown[] = [];
  const send = clientOf(memoryStore((call) => void (call === "commit" && commits.push(call))));
  await send("MULTI");
  for (let count = 0; count < 100; count++) await send("SETRANGE large 2359296 x");
  // The first one already shows that the value is too large to be committed.
  expect(await send("EXEC")).toMatch(/^-TOO_LARGE /);
  expect(commits).toEqual([]);
});

test.each(["SUNION LONG b", "SUNION b LONG", "RENAME b LONG"])(
  "a key that is too long aborts a transaction, wherever it stands: %s",
  async (command) => {
    const send = clientOf(memoryStore());
    await send("SADD b member");
    await send("MULTI");
    await send("SET a 1");
    await send(command.replace("LONG", "k".repeat(1_025)));
    expect(await send("EXEC")).toMatch(/^-EXECABORT .*TOO_LARGE the key has 1025 bytes/);
    expect(await send("EXISTS a")).toBe(":0");
  },
);

test("other clients are served while a long transaction runs", async () => {
  const send = clientOf(memoryStore());
  await send("MULTI");
  for (let count = 0; count < 9_000; count++) await send(`INCRBYFLOAT f ${"9".repeat(300)}`);
  let iterations = 0;
  const timer = setInterval(() => iterations++, 1);
  await send("EXEC");
  clearInterval(timer);
  expect(iterations).toBeGreaterThan(0);
});

test("a transaction has at most 64 MiB", async () => {
  const send = clientOf(memoryStore());
  const value = "x".repeat(8 * 1024 * 1024 - 8);
  await send("MULTI");
  for (let count = 0; count < 8; count++) expect(await send(`SET a ${value}`)).toBe("+QUEUED");
  expect(await send("SET a 123456789012345678901234567890123456789012345678901234567890")).toMatch(/^-ERR more than/);
  expect(await send("EXEC")).toMatch(/^-EXECABORT /);
});
