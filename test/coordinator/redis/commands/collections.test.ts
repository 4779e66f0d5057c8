// The stored encoding of collections.
import { expect, test } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { encode } from "../../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
import { encodeValue, type Value, decodeValue } from "../../../../coordinator/redis/keyspace/values.ts";
import { clientOf, memoryStore } from "../memory-store.ts";

test.each([
  ["HSET k name Alice", '\u0001hash {"name":"Alice"}'],
  ["SADD k a b", '\u0001set ["a","b"]'],
  ["ZADD k 12.5 alice inf bob", '\u0001zset {"alice":12.5,"bob":"inf"}'],
  ["RPUSH k a a", '\u0001list ["a","a"]'],
  ["SADD k \xc3\xa4 \xff", '\u0001set ["ä","\\udcff"]'],
])("%s stores a text that people can read", async (line, stored) => {
  const kv = memoryStore();
  await clientOf(kv)(line);
  expect((await kv.get("k"))?.text()).toBe(stored);
});

const EVERY_BYTE = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)).toString("latin1");
const MEMBERS = ["", "a", "\xc3\xa4", "\xf0\x9f\x98\x80", "\xff", "\xc3\xa4\xff", "__proto__", "7", EVERY_BYTE];

test.each<readonly [string, Value]>([
  ["hash", new Map(MEMBERS.map((member) => [member, member]))],
  ["set", new Set(MEMBERS)],
  ["zset", new Map(MEMBERS.map((member, index) => [member, index / 3]))],
  ["list", [...MEMBERS, ...MEMBERS]],
  ["string", EVERY_BYTE],
])("a %s is read as it was written, whatever its bytes are", (_type, value) => {
  expect(decodeValue(encodeValue(value))).toEqual(value);
});

test("a client's own text that looks like a collection stays a string", async () => {
  const kv = memoryStore();
  const send = clientOf(kv);
  await send('SET new \u0001list["a"]');
  await kv.put("old", '\u0001set {"a":1}'); // as earlier versions have stored it
  expect(await send("TYPE new")).toBe("+string");
  expect(await send("GET old")).toBe('$12 \u0001set {"a":1}');
  expect(encodeValue('\u0001set ["a"]')).toBeInstanceOf(Uint8Array);
});

test("a string that expires is never taken for a collection", async () => {
  const send = clientOf(memoryStore());
  await send("SET hits 5 EX 600");
  expect(await send("HINCRBY hits count 1")).toMatch(/^-WRONGTYPE /);
  expect(await send("GET hits")).toBe("$1 5");
});

test("concurrent writes to the same key are batched", async () => {
  let writes = 0;
  const context = createContext({ kv: memoryStore((call) => void (call === "put" && writes++)) });
  const replies = await Promise.all(
    Array.from({ length: 100 }, async (_, id) => {
      const session = new RedisSession(context, { id, peer: "test" });
      return encode(await session.execute(["zadd", "k", String(id), `member ${id}`]), 2);
    }),
  );
  expect(replies).toEqual(Array.from({ length: 100 }, () => ":1\r\n"));
  expect(writes).toBe(1);
});
