// A stream whose keys an operator has deleted or put back, beneath its readers and writers.
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { startCluster, type TestCluster } from "../support/test-cluster.ts";
import type { Entry, KvClient, Stream } from "../../shared/client/client.ts";
import type { ReadOptions } from "../../shared/client/values/options.ts";
import { StreamSource } from "../../shared/client/streams/source.ts";
import { PATIENT } from "../support/patient.ts";

const REPLACED = { code: "CURSOR_EXPIRED", message: expect.stringContaining("deleted or restored") };

let cluster: TestCluster;
let kv: KvClient;
let streams = 0;
let chat: Stream<string>;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());
beforeEach(() => void (chat = kv.stream<string>(`chat${++streams}`)));

/** @param sizes Of each commit. */
async function add(label: string, sizes: readonly number[]): Promise<void> {
  for (const size of sizes) await Promise.all(Array.from({ length: size }, () => chat.add(label)));
}

/** @returns what it has deleted */
async function deleteKeys(part = ""): Promise<[key: string, value: string][]> {
  const keys: [string, string][] = [];
  for await (const entry of kv.scan({ prefix: `${chat.name}~${part}`, values: true }))
    keys.push([entry.key, entry.text()]);
  await kv.deleteMany(keys.map(([key]) => key));
  return keys;
}

/** @returns a function that takes the next message */
async function readerOf(options: ReadOptions): Promise<() => Promise<unknown>> {
  const reader = chat.read(options);
  onTestFinished(() => reader.close());
  await reader.ready;
  return async () => (await reader[Symbol.asyncIterator]().next()).value?.value;
}

test.each([
  ["past it", [1, 1, 1, 1]],
  ["past it, in one chunk", [4]],
  ["to the same length", [1, 1]],
])("a busy reader fails if the stream was deleted, and has grown %s", async (_how, sizes) => {
  await add("old", [1, 1]);
  const [next, notBegun] = [await readerOf({ after: 0 }), await readerOf({})];
  expect([await next(), await next()]).toEqual(["old", "old"]);
  await deleteKeys();
  await add("new", sizes);
  await expect(next()).rejects.toMatchObject(REPLACED);
  await expect(notBegun()).rejects.toMatchObject(REPLACED);
});

test("a busy reader fails if the stream was restored to an earlier time, and has grown again", async () => {
  await add("kept", [1, 1]);
  const next = await readerOf({ after: 1 });
  await next();
  await deleteKeys("msg:0000000000000002");
  await kv.put(`${chat.name}~head`, "1");
  await add("new", [1, 1]);
  await expect(next()).rejects.toMatchObject(REPLACED);
});

test.each([
  ["are put back", true],
  ["are gone", false],
])("a busy reader continues if the messages that it has received %s", async (_what, isPutBack) => {
  await add("old", [1]);
  const next = await readerOf({ after: 0 });
  await next();
  const deleted = await deleteKeys(isPutBack ? "" : "msg:");
  if (isPutBack) await kv.putMany(deleted);
  await (await cluster.connect(PATIENT)).stream(chat.name).add("new");
  expect(await next()).toBe("new");
});

test("old chunks that are restored in the way of a writer do not replace its messages", async () => {
  await add("old", [1]);
  const deleted = await deleteKeys();
  await add("new", [2]);
  // The same keys as if the restore came between two commits of a busy stream.
  await kv.putMany(deleted.filter(([key]) => key.includes("~msg:")));
  await kv.putMany(await deleteKeys("msg:0000000000000002"));
  const next = await readerOf({ after: 0 });
  expect([await next(), await next()]).toEqual(["new", "new"]);
});

test("nor do old chunks that are restored afterwards, where their keys are absent", async () => {
  await add("old", [3]);
  const old = (await kv.get(`${chat.name}~msg:0000000000000003`)) as Entry;
  await deleteKeys();
  await add("new", [1, 1]);
  await kv.put(old.key, old.text(), { ifAbsent: true, expiresAt: old.expiresAt });
  await sleep(1_000); // until then, the leader takes the head for the end
  await chat.add("last");
  const next = await readerOf({ after: 0 });
  expect([await next(), await next(), await next(), await next()]).toEqual(["new", "new", "old", "last"]);
});

test("a reader checks its last message only where the series of commits changes", async () => {
  const chunk = (commit: string): string => JSON.stringify({ commit, values: [commit] });
  const next = await readerOf({});
  const reads = vi.spyOn(StreamSource.prototype, "readPage");
  onTestFinished(() => reads.mockRestore());
  for (const [index, commit] of ["series-A-first", "series-A-second", "series-B-first"].entries()) {
    const [id, key] = [String(index + 1), `${chat.name}~msg:000000000000000${index + 1}`];
    await kv.atomic().put(key, chunk(commit)).put(`${chat.name}~head`, id).commit();
    expect(await next()).toBe(commit);
  }
  expect(reads.mock.calls.map(([, head]) => head)).toEqual([1, 2, 3, 2]);
});

test.each([
  ["that never expires", "0123456789abcdef", undefined],
  ["with another value", "of another program", 50_000],
])("add refuses a stream whose lock is a key %s, and leaves that key alone", async (_what, value, ttlMs) => {
  const key = `${chat.name}~turn`;
  await kv.put(key, value, { ttlMs });
  await expect(chat.add("hi")).rejects.toMatchObject({ code: "BAD_REQUEST", outcome: "failed", details: { key } });
  expect((await kv.get(key))?.text()).toBe(value);
});
