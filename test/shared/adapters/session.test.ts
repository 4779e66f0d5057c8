// The store for express-session without a cluster. test/clients/ has it in real applications.
import { promisify } from "node:util";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { type SessionData, SessionStore } from "../../../shared/adapters/session.ts";
import type { KvClient, PutOptions } from "../../../shared/client/client.ts";
import { Entry } from "../../../shared/client/values/entry.ts";
import { KvError } from "../../../shared/errors.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("a session whose write is retried does not outlive its cookie", async () => {
  const ends: number[] = [];
  const kv = {
    increment: () => {},
    put: async (_key: string, _value: string, { ttlMs = 0 }: PutOptions) => {
      ends.push(Date.now() + ttlMs);
      vi.setSystemTime(Date.now() + 5_000); // the answer is lost
      if (ends.length === 1) throw new KvError("TIMEOUT", "no answer");
    },
  };
  const expires = new Date(Date.now() + 60_000);
  const store = new SessionStore(kv as unknown as KvClient);
  await new Promise((resolve) => store.set("id", { cookie: { expires } }, resolve));
  expect(ends).toEqual([expires.getTime(), expires.getTime()]);
});

test.each([
  ["a touch has extended it, also beyond its stored expiry", -5_000, 60_000, 60_000],
  ["only the latency of the write has extended it", 60_000, 60_020, 60_000],
  ["its cookie ends with the browser", null, 60_000, null],
])("a session is read with its true expiry if %s", async (_case, storedInMs, ttlMs, readInMs) => {
  const inMs = (ms: number | null) => (ms === null ? null : new Date(Date.now() + ms).toISOString());
  const value = JSON.stringify({ cookie: { expires: inMs(storedInMs) } });
  const kv = { increment: () => {}, get: async (key: string) => new Entry({ key, version: "1.1", value, ttlMs }) };
  const store = new SessionStore(kv as unknown as KvClient);
  expect(await promisify(store.get.bind(store)<SessionData>)("id")).toEqual({ cookie: { expires: inMs(readInMs) } });
});
