// Options that a call cannot use are refused before it does anything.
import { expect, test, vi } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import { KeyvStore } from "../../../../shared/adapters/keyv.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import { toArray } from "../../../support/to-array.ts";
import { useStore } from "../transactions/stores.ts";

const fresh = useStore("open");
const REFUSED = { code: "BAD_REQUEST", outcome: "failed" };

const CALLS: Record<string, (kv: KvClient, options: never) => unknown> = {
  put: (kv, options) => kv.put("b", "", options),
  putMany: (kv, options) => kv.putMany([["b", ""]], options),
  get: (kv, options) => kv.get("a", options),
  delete: (kv, options) => kv.delete("a", options),
  deleteMany: (kv, options) => kv.deleteMany(["a"], options),
  deletePrefix: (kv, options) => kv.deletePrefix("a", options),
  increment: (kv, options) => kv.increment("b", 1, options),
  append: (kv, options) => kv.append("b", "", options),
  scan: (kv, options) => toArray(kv.scan(options)),
  scanPage: (kv, options) => kv.scanPage(options),
  count: (kv, options) => kv.count(options),
  watch: (kv, options) => kv.watch(options).close(),
  watchQuery: (kv, options) => kv.watchQuery(() => 1, options).next(),
  live: async (kv, options) => (await kv.live(options)).close(),
  lock: async (kv, options) => await (await kv.lock("b", options)).release(),
  "atomic.put": (kv, options) => kv.atomic().put("b", "", options).commit(),
  "atomic.commit": (kv, options) => kv.atomic().put("b", "").commit(options),
  transaction: (kv, options) => kv.transaction(() => {}, options),
  "tx.delete": (kv, options) => kv.transaction((tx) => tx.delete("a", options)),
  stream: (kv, options) => kv.stream("b", options).add(1),
  "stream.add": (kv, options) => kv.stream("b").add(1, options),
  "stream.read": (kv, options) => kv.stream("b").read(options).close(),
  "stream.delete": (kv, options) => kv.stream("b").delete(options),
  open: async (_, options) => await (await open(":memory:", options)).close(),
};

const UNUSABLE = {
  "a Map": new Map([["timeoutMs", 1]]),
  URLSearchParams: new URLSearchParams("prefix=a"),
  "a Date": new Date(),
  "a promise": Promise.resolve({}),
  "a misspelt name": { timeout: 1 },
  "a controller as the signal": { signal: new AbortController() },
};

test.each(Object.entries(CALLS))("%s refuses options that it cannot use", async (_, call) => {
  const kv = fresh();
  await kv.put("a", "");
  for (const [name, options] of Object.entries(UNUSABLE))
    await expect((async () => await call(kv, options as never))(), name).rejects.toMatchObject(REFUSED);
  expect(await toArray(kv.scan())).toEqual(["a"]);
});

test("a transaction refuses an unknown option before its function runs, also with tx", async () => {
  const [kv, work] = [fresh(), vi.fn()];
  const message = "transaction has no option timeout, only timeoutMs, signal, tx; nothing was sent";
  await expect(kv.transaction(work, { timeout: 1 } as never)).rejects.toMatchObject({ message });
  await expect(kv.transaction((tx) => kv.transaction(work, { tx, timeout: 1 } as never))).rejects.toMatchObject({
    message,
  });
  expect(work).not.toHaveBeenCalled();
});

test("an adapter refuses a Map, and null is no signal", async () => {
  const kv = fresh();
  expect(() => new KeyvStore(kv, new Map([["prefix", "a"]]) as never)).toThrow("must be a plain object");
  expect(await kv.get("a", { signal: null as never })).toBeNull();
});
