// What a port without --blocking-pops refuses, and what it still does.
import { expect, test } from "vitest";
import { clientOf, memoryStore } from "./memory-store.ts";

const REFUSED = /^-NOPERM .* holdfast\/bullmq.* --blocking-pops$/;

/** Each pop, and a push that it would serve at once. */
const POPS = [
  ["BLPOP jobs 1", "RPUSH jobs job"],
  ["brpop other jobs 0", "RPUSH jobs job"],
  ["BLMOVE jobs active LEFT LEFT 1", "RPUSH jobs job"],
  ["BRPOPLPUSH jobs active 1", "RPUSH jobs job"],
  ["BZPOPMIN jobs 1", "ZADD jobs 1 job"],
  ["BZPOPMAX jobs 1", "ZADD jobs 1 job"],
] as const;

test.each(POPS)("%s is refused, and leaves the job in its queue", async (pop, push) => {
  const send = clientOf(memoryStore());
  await send(push);
  expect(await send(pop)).toMatch(REFUSED);
  expect([await send("EXISTS jobs"), await send("EXISTS active")]).toEqual([":1", ":0"]);
});

test.each(POPS)("%s works in MULTI and in a script, where it is a plain pop", async (pop, push) => {
  const send = clientOf(memoryStore());
  for (const line of [push, "MULTI", pop]) await send(line);
  expect(await send("EXEC")).toMatch(/^\*1 .*\$3 job\b/);
  await send(push);
  expect(await send(`EVAL return(redis.call(unpack(ARGV))) 0 ${pop}`)).toMatch(/\$3 job\b/);
  expect(await send("EXISTS jobs")).toBe(":0");
});

test.each([
  [6, "f4a8a5467f9f4697a26fdfb839476b9ee52e897c"],
  [7, "000A4C2F82DF69DB1780053377A2C9B0741570E0"],
])("the scheduler of Sidekiq %i is refused only without --blocking-pops", async (_version, sha) => {
  const poll = `EVALSHA ${sha} 1 schedule 1798320000`;
  expect(await clientOf(memoryStore())(poll)).toMatch(REFUSED);
  expect(await clientOf(memoryStore(), { blockingPops: true })(poll)).toMatch(/^-NOSCRIPT /);
});
