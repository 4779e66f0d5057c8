// WATCH and MULTI at the limits of a transaction.
import { expect, test } from "vitest";
import type { Store } from "../../../../coordinator/redis/store.ts";
import { startPort } from "../../../clients/port.ts";
import { clientOf } from "../memory-store.ts";
import { ask } from "../talk.ts";

const keys = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`);
const watch = (count: number): string => `WATCH ${keys("watched", count).join(" ")}`;
const sets = (prefix: string, count: number): string[] => keys(prefix, count).map((key) => `SET ${key} 1`);

test("a transaction can watch 1,000 keys and change 512, and past that changes nothing", async () => {
  await using redis = await startPort();
  const last = async (...lines: readonly string[]) => (await ask(redis.port, ...lines)).at(-1);
  const refusal: unknown = expect.stringMatching(
    /^-TOO_LARGE .* 1000 keys and change 512; nothing was done. Split the MULTI, or use a pipeline without MULTI$/,
  );
  expect(await last(watch(1_000), "MULTI", ...sets("a", 512), "EXEC")).toEqual(keys("", 512).map(() => "+OK"));
  expect(await last(watch(1_000), "SET watched999 1", "MULTI", ...sets("b", 128), "EXEC")).toBeNull();
  expect(await last(watch(1_001), "MULTI", ...sets("b", 1), "EXEC")).toEqual(refusal);
  expect(await last(watch(1), "MULTI", ...sets("b", 513), "EXEC")).toEqual(refusal);
  expect(await last("MULTI", ...sets("b", 513), "EXEC")).toEqual(refusal);
  expect(await last("MULTI", ...keys("GET b", 1_001), "EXEC")).toEqual(refusal);
  const reads = `EXISTS ${keys("read", 1_000).join(" ")}`;
  expect(await last("MULTI", "SET b0 1", reads, 'SET "" 1', "EXEC")).toMatch(/^-EXECABORT/);
  expect(await last("EXISTS a511 b0")).toBe(1);
});

test("FLUSHDB in a transaction stops listing keys once it has too many", async () => {
  let pages = 0;
  const scanPage = () =>
    Promise.resolve({ keys: keys(`~db1:${++pages}:`, 1_000), ...(pages < 50 && { cursor: "1.1" }) });
  const send = clientOf({ get: () => Promise.resolve(null), scanPage } as unknown as Store);
  for (const line of ["SELECT 1", "WATCH a", "MULTI", "FLUSHDB"]) await send(line);
  pages = 0; // SELECT has read one
  expect(await send("EXEC")).toMatch(/^-TOO_LARGE /);
  expect(pages).toBe(1);
});
