// WATCH and MULTI at the limits of a transaction, on a real cluster.
import { expect, test } from "vitest";
import { startPort } from "../../../clients/port.ts";
import { ask } from "../talk.ts";

const keys = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`);
const watch = (count: number): string => `WATCH ${keys("watched", count).join(" ")}`;
const sets = (prefix: string, count: number): string[] => keys(prefix, count).map((key) => `SET ${key} 1`);

test("a transaction can watch 1,000 keys and change 128, and past that changes nothing", async () => {
  await using redis = await startPort();
  const last = async (...lines: readonly string[]) => (await ask(redis.port, ...lines)).at(-1);
  const refusal: unknown = expect.stringMatching(/^-TOO_LARGE .* 1000 keys and change 128; nothing was done$/);
  expect(await last(watch(1_000), "MULTI", ...sets("a", 128), "EXEC")).toEqual(keys("", 128).map(() => "+OK"));
  expect(await last(watch(1_000), "SET watched999 1", "MULTI", ...sets("b", 128), "EXEC")).toBeNull();
  expect(await last(watch(1_001), "MULTI", ...sets("b", 1), "EXEC")).toEqual(refusal);
  expect(await last(watch(1), "MULTI", ...sets("b", 129), "EXEC")).toEqual(refusal);
  // A batch would write b0 before it fails.
  const reads = `EXISTS ${keys("read", 1_000).join(" ")}`;
  expect(await last("MULTI", "SET b0 1", reads, 'SET "" 1', "EXEC")).toMatch(/^-EXECABORT/);
  expect(await last("EXISTS a127 b0")).toBe(1);
});
