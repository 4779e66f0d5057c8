// Commands on a collection that the port keeps: only a committed write changes what others read.
import { describe, expect, test } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { KEPT_CHARS_MIN } from "../../../../coordinator/redis/keyspace/kept-collections.ts";
import { encode } from "../../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
import type { Store } from "../../../../coordinator/redis/store.ts";
import { KvError } from "../../../../shared/errors.ts";
import { collectGarbage } from "../../../support/collect-garbage.ts";
import { until } from "../../../support/polling.ts";
import { clientOf, type Fault, memoryStore } from "../memory-store.ts";

const LONG_MEMBER = "m".repeat(KEPT_CHARS_MIN);

/** Sends the lines on a new connection, and returns the last reply. */
type Send = (...lines: readonly string[]) => Promise<string>;

function portOn(kv: Store): { readonly send: Send; readonly keptText: () => string | undefined } {
  const context = createContext({ kv });
  const send: Send = async (...lines) => {
    const session = new RedisSession(context, { id: 1, peer: "test" });
    let reply = "";
    for (const line of lines) reply = encode(await session.execute(line.split(" ")), 2);
    return reply.replaceAll("\r\n", " ").trimEnd();
  };
  return { send, keptText: () => context.kept.known("k")?.text };
}

const scriptOf = (line: string): string => `redis.call('${line.replaceAll(" ", "','")}')`;

describe.each([
  { fill: `HSET k a 1 ${LONG_MEMBER} 2`, write: "HSET k 7 new", read: "HGETALL k" },
  { fill: `SADD k a ${LONG_MEMBER}`, write: "SADD k new", read: "SMEMBERS k" },
  { fill: `ZADD k 1 a 2 ${LONG_MEMBER}`, write: "ZADD k 0 new", read: "ZREVRANGE k 0 -1" },
  { fill: `RPUSH k a ${LONG_MEMBER}`, write: "LSET k 0 new", read: "LRANGE k 0 -1" },
])("$write", ({ fill, write, read }) => {
  const failing =
    (code: "NO_QUORUM" | "TIMEOUT" | "CONDITION_FAILED"): Fault =>
    (call) =>
      call === "put" || call === "commit" ? new KvError(code, "a fault", { key: "k" }) : undefined;

  test.each<[string, string[], Fault | undefined]>([
    ["fails", [write], failing("NO_QUORUM")],
    ["ends unknown, and is lost", [write], failing("TIMEOUT")],
    ["conflicts", ["WATCH k", "MULTI", write, "EXEC"], failing("CONDITION_FAILED")],
    ["is in a transaction that fails", ["MULTI", write, read, "SET other 1", "EXEC"], failing("NO_QUORUM")],
    ["is in a transaction that WATCH aborts", ["WATCH other", "SET other 1", "MULTI", write, "EXEC"], undefined],
    ["is discarded", ["MULTI", write, "DISCARD"], undefined],
    ["is in a script that fails", [`EVAL ${scriptOf(write)}error('no') 1 k`], undefined],
  ])("leaves no trace if it %s", async (_name, lines, fault) => {
    let active: Fault | undefined;
    const { send, keptText } = portOn(memoryStore((call) => active?.(call)));
    const before = await send(fill, read);
    active = fault;
    await send(...lines);
    active = undefined;
    expect(keptText()).toContain(LONG_MEMBER);
    expect(await send(read)).toBe(before);
  });

  test.each([
    ["alone", [write]],
    ["in a transaction", ["MULTI", write, "SET other 1", "EXEC"]],
    ["in a script", [`EVAL ${scriptOf(write)} 1 k`]],
  ])("is kept once it is committed %s, and reads as at another port", async (_name, lines) => {
    const kv = memoryStore();
    const { send, keptText } = portOn(kv);
    await send(fill, read, ...lines);
    expect(keptText()).toContain("new");
    expect(await send(read)).toBe(await clientOf(kv)(read));
  });

  test("is not seen before it is stored, and is seen afterwards even if it ends unknown", async () => {
    const kv = memoryStore();
    const held: (() => void)[] = [];
    const put: Store["put"] = async (...args) => {
      await new Promise<void>((resolve) => void held.push(resolve));
      await kv.put(...args);
      throw new KvError("TIMEOUT", "the answer was lost");
    };
    const { send } = portOn({ ...kv, get: kv.get, put });
    await clientOf(kv)(fill);
    const before = await send(read);
    const writing = send(write);
    const release = await until("the write is sent", () => held[0]);
    expect(await send(read)).toBe(before);
    release();
    expect(await writing).toMatch(/^-UNKNOWN /);
    expect(await send(read)).toContain("new");
  });
});

test.each([
  ["a command", ["HDEL k a"]],
  ["a transaction", ["RENAME k other"]],
  ["a read", ["DEL k", "HLEN k"]],
])("%s that finds the collection gone frees its memory", async (_name, lines) => {
  const { send, keptText } = portOn(memoryStore());
  await send(`HSET k a ${LONG_MEMBER}`);
  expect(keptText()).toBeDefined();
  await send(...lines);
  expect(keptText()).toBeUndefined();
});

test("a kept collection does not keep the requests in memory whose slices are its key and members", async () => {
  const kv = memoryStore();
  const { send } = portOn(kv);
  const keys = Array.from({ length: 20 }, (_, index) => `a-rather-long-key:${index}`);
  for (const key of keys) await clientOf(kv)(`SADD ${key} ${LONG_MEMBER}`);
  const heapBytes = async (): Promise<number> => {
    await collectGarbage();
    return process.memoryUsage().heapUsed;
  };
  const before = await heapBytes();
  const asSlice = (line: string): string => line.padEnd(2_000_000).slice(0, line.length);
  for (const key of keys) await send(asSlice(`SADD ${key} a-rather-long-member`), asSlice(`SCARD ${key}`));
  expect((await heapBytes()) - before).toBeLessThan(20_000_000);
  expect(await send(`SCARD ${keys[0]}`)).toBe(":2");
});
