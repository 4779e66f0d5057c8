// The store for express-session without a cluster. test/clients/ has it in real applications.
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { SessionStore } from "../../../../shared/client/adapters/session.ts";
import type { KvClient, PutOptions } from "../../../../shared/client/client.ts";
import { KvError } from "../../../../shared/errors.ts";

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
