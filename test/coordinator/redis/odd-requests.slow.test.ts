// Fuzzes the commands and the parser. An unexpected exception would end the process, and with it
// the connections of all clients.
import { expect, test } from "vitest";
import { createContext } from "../../../coordinator/redis/context.ts";
import { REQUEST_LIMITS } from "../../../coordinator/redis/connection.ts";
import { encode, RedisError, RequestReader } from "../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../coordinator/redis/session.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { memoryStore } from "./memory-store.ts";

const SEEDS = Array.from({ length: 5 }, (_, index) => SEED + index);

const NUMBERS = [
  "0",
  "1",
  "-1",
  "9223372036854775807",
  "-9223372036854775808",
  "1e308",
  "1e-308",
  "nan",
  "9".repeat(399),
];
const OPTIONS =
  "ex px exat pxat nx xx gt lt get keepttl ifeq persist replace db match count type id addr skipme yes auth";
const TEXTS = [
  "",
  " ",
  "a",
  "b",
  "\0",
  "\r\n",
  "\xff",
  "\xed\xa0\x80",
  "~db1:a",
  "[^",
  "*\\",
  "lock 0:a 9:b",
  "constructor",
];
const WORDS = [...NUMBERS, ...OPTIONS.split(" "), ...TEXTS, "__proto__"];

test.each(SEEDS)("no request makes a command throw anything else than its errors (seed %i)", async (seed) => {
  const random = seededRandom(seed);
  const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)] as Item;
  const context = createContext({ kv: memoryStore(), devCommands: true, blockingPops: true });
  const names = [...context.commands.keys()];
  const session = new RedisSession(context, { id: 1, peer: "test" });
  session.isDisconnected = () => true; // so that blocking commands return
  for (let count = 0; count < 4_000; count++) {
    const name = pick(names);
    const arity = Math.abs(context.commands.get(name)?.arity ?? 1);
    const words = Array.from({ length: arity - 1 + Math.floor(random() * 4) }, () => pick(WORDS));
    const request = [name, ...words];
    const reply = await Promise.resolve(session.execute(request)).catch((error: unknown) => {
      throw new Error(`${JSON.stringify(request)} threw ${String(error)}`, { cause: error });
    });
    expect(encode(reply, 3)).toMatch(/^[-+:$*%~=_,]/);
  }
});

test.each(SEEDS)("no input makes the parser throw anything else than its errors (seed %i)", (seed) => {
  const random = seededRandom(seed);
  const pieces = ["*", "$", "3", "-1", "\r\n", "\n", "\r", '"', "'", "\\x", " ", "a", "\0", "\xff", " HTTP/1.1"];
  for (let count = 0; count < 4_000; count++) {
    const input = Array.from({ length: 12 }, () => pieces[Math.floor(random() * pieces.length)]).join("");
    const reader = new RequestReader(REQUEST_LIMITS);
    reader.push(Buffer.from(input, "latin1"));
    try {
      while (reader.next() !== undefined);
    } catch (error) {
      if (!(error instanceof RedisError)) throw new Error(JSON.stringify(input), { cause: error });
    }
  }
});
