// Sorted scans and counts of `open` call the node's core, and ask the leader at any doubt (Q4).
import { expect, test, vi } from "vitest";
import { LeaderScans } from "../../../coordinator/core/requests/scans.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { BulkRunner } from "../../../shared/client/requests/bulk/bulk.ts";
import { EMPTY_DIGEST } from "../../../shared/model/hash.ts";
import { DirectReads } from "../../../storage-node/core/direct-reads.ts";
import { DiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { RegisterStore } from "../../../storage-node/engine/register-store.ts";
import { opened, useDataDirectories } from "./folders.ts";
import { toArray } from "../../support/to-array.ts";

useDataDirectories();

const prefix = "list~";
const KEYS = Array.from({ length: 300 }, (_, number) => prefix + String(number).padStart(3, "0"));

async function filled(keys = KEYS): Promise<KvClient> {
  const kv = await opened();
  await kv.putMany(keys.map((key) => [key, key] as const));
  return kv;
}

test("scans, counts and a short getMany send no request, and the leader has the same pages", async () => {
  const kv = await filled();
  const [pages, bulks] = [vi.spyOn(LeaderScans.prototype, "page"), vi.spyOn(BulkRunner.prototype, "run")];
  expect(await toArray(kv.scan({ prefix }))).toEqual(KEYS);
  expect(await kv.count({ prefix })).toEqual({ count: KEYS.length });
  expect(await kv.getMany(["list~007", "absent"])).toMatchObject([{ value: { key: "list~007" } }, { value: null }]);
  const options = { prefix, reverse: true, values: true };
  const { cursor } = await kv.scanPage(options);
  const second = await kv.scanPage({ ...options, cursor });
  expect([pages.mock.calls.length, bulks.mock.calls.length]).toEqual([0, 0]);

  vi.spyOn(DirectReads.prototype, "scanAlone").mockReturnValue(undefined);
  expect(await kv.scanPage({ ...options, cursor })).toStrictEqual(second);
  await kv.close();
  await expect(kv.scan({ prefix }).next()).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
  expect(await kv.getMany(["absent"])).toMatchObject([{ reason: { code: "SHUTTING_DOWN" } }]);
});

test("a count computes no digests, even through the leader, and reads no key twice", async () => {
  const keys = Array.from({ length: 3_000 }, (_, number) => prefix + number);
  const kv = await filled(keys);
  const [counts, walks] = [vi.spyOn(DiskEngine.prototype, "countRange"), vi.spyOn(RegisterStore.prototype, "walk")];
  expect(await kv.count({ prefix })).toEqual({ count: keys.length });
  walks.mockClear();
  vi.spyOn(DirectReads.prototype, "countAlone").mockReturnValue(undefined);
  expect(await kv.count({ prefix })).toEqual({ count: keys.length });
  expect(walks.mock.calls.length).toBe(0);
  for (const part of counts.mock.results.flatMap(({ value }) => value)) expect(part.digest).toEqual(EMPTY_DIGEST);
});

test("a scan and a count have the keys of a commit of any size, as soon as it is confirmed", async () => {
  const kv = await opened();
  for (const [place, key] of KEYS.slice(0, 14).entries()) {
    await kv
      .atomic()
      .put(key, "")
      .put("other", "v".repeat(place * 10_000))
      .commit();
    const found = await Promise.all([toArray(kv.scan({ prefix })), kv.count({ prefix })]);
    expect(found).toEqual([KEYS.slice(0, place + 1), { count: place + 1 }]);
  }
});

test("a scan answers overlapping calls in order, and ends like a generator", async () => {
  const kv = await filled(KEYS.slice(0, 5));
  const end = { value: undefined, done: true };
  const scan = kv.scan({ prefix, pageKeys: 2 });
  const steps = await Promise.all(Array.from({ length: 7 }, () => scan.next()));
  expect(steps).toEqual([...KEYS.slice(0, 5).map((value) => ({ value, done: false })), end, end]);
  expect(Object.prototype.toString.call(scan)).toBe("[object AsyncGenerator]");

  const thrown = kv.scan({ prefix });
  await thrown.next();
  await expect(thrown.throw(new Error("enough"))).rejects.toThrow("enough");
  const invalid = kv.scan({ prefix, limit: 0 });
  await expect(invalid.next()).rejects.toMatchObject({ code: "BAD_REQUEST" });
  const waiting = kv.scan();
  expect(await Promise.all([thrown.next(), invalid.next(), waiting.next(), waiting.return()])).toEqual([
    end,
    end,
    end,
    end,
  ]);
});

test("a loop of scans, counts or getMany lets timers run", async () => {
  const kv = await filled();
  for (const read of [() => kv.scan({ prefix }).next(), () => kv.count({ prefix }), () => kv.getMany(["absent"])]) {
    const timer = AbortSignal.timeout(1);
    while (!timer.aborted) expect(await read()).toBeDefined();
  }
});
