// Copies that follow a cluster, with real clusters in this process.
import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { FOLLOW_KEY } from "../../../coordinator/backup/checkpoint.ts";
import { ClusterSink } from "../../../coordinator/backup/cluster-sink.ts";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { type Sink, Follower } from "../../../coordinator/backup/follower.ts";
import { stateAt } from "../../../coordinator/backup/folder/point-in-time.ts";
import { FolderReader } from "../../../coordinator/backup/folder/reader.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { finderAt } from "../../../shared/client/connection/discovery.ts";
import type { WatchedChange } from "../../../shared/protocol/client-messages.ts";
import { commitPairs, digestOf, largestPairs } from "../../support/large-transactions.ts";
import { longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";

let cluster: TestCluster;
let kv: KvClient;
let folder = "";

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
  folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-follow-"));
});
afterAll(async () => {
  await cluster.close();
  rmSync(folder, { recursive: true, force: true });
});

/** Follows until `done` is true. */
async function followUntil(sink: Sink, done: () => Promise<void> | void): Promise<void> {
  const finder = finderAt(cluster.addresses, {});
  const stopping = new AbortController();
  const follower = new Follower(finder, sink, "test", () => undefined);
  let isOver = false;
  const ended = follower.run(stopping.signal).finally(() => (isOver = true));
  try {
    // The wait must not outlive this call: it would turn the fake clock of the next test.
    await Promise.race([ended, soon(async () => void (isOver || (await done())))]);
  } finally {
    stopping.abort();
    await ended.catch(() => undefined);
    await sink.close();
    await finder.close();
  }
}

/** All lines, from the full backup on. */
const saved = (): string =>
  readdirSync(folder)
    .filter((name) => name.endsWith(".ndjson"))
    .toSorted()
    .toReversed()
    .map((name) => readFileSync(path.join(folder, name), "utf8"))
    .join("");
const now = (): number => Date.now();

test("a folder resumes from its last mark, and half a line of a killed process does no harm", async () => {
  await kv.put("apple", "1");
  await kv.put("short", "1", { ttlMs: 3_600_000 });
  const sink = (): FolderSink => new FolderSink(folder, Infinity, () => undefined);
  await followUntil(sink(), () => expect(saved()).toMatch(/"apple".*\n(?:.*\n)*\{"at"/));
  const first = now();
  const files = await new FolderReader(folder).files();
  expect(files.map(({ kind }) => kind)).toEqual(["changes", "whole"]);
  appendFileSync(path.join(folder, files[0]?.name ?? ""), '{"key":"lost","value":"1"}\n{"key":"ha');
  await new Promise((resolve) => setTimeout(resolve, 5));
  await kv.delete("apple");
  await kv.put("pear", "2");
  await followUntil(sink(), () => expect(saved()).toMatch(/"pear".*\n(?:.*\n)*\{"at"/));
  expect(await new FolderReader(folder).files()).toEqual(files);
  const keysAt = async (at: number): Promise<string[]> => {
    const keys: string[] = [];
    for await (const { key } of (await stateAt(folder, at, at)).entries()) keys.push(key);
    return keys.toSorted();
  };
  expect(await keysAt(first)).toEqual(["apple", "short"]);
  expect(await keysAt(now())).toEqual(["pear", "short"]);
  expect(await keysAt(now() + 3_600_000)).toEqual(["pear"]);
  await expect(stateAt(folder, 0, 0)).rejects.toThrow("does not go back so far: it begins at 20");
});

longTest("a folder and another cluster get the largest transaction", async () => {
  await using second = await startCluster();
  const [other, own] = [await second.connect(PATIENT), path.join(folder, "large")];
  await using patient = await cluster.connect(PATIENT);
  const pairs = largestPairs("large~", "quotes");
  const wanted = pairs.map(([, value]) => digestOf(value));
  const sinks = [
    new FolderSink(own, Infinity, () => {}),
    new ClusterSink(await second.connect(PATIENT), () => {}),
  ] as const;
  const copied = async (): Promise<void> => {
    const entries = await Promise.all(pairs.map(([key]) => other.get(key)));
    expect(entries.map((entry) => entry && digestOf(entry.text()))).toEqual(wanted);
  };
  const backedUp = async (): Promise<void> => {
    const found: string[] = [];
    for await (const { key, value } of (await stateAt(own, now(), now())).entries())
      if (key.startsWith("large~")) found.push(digestOf(value as string));
    expect(found.toSorted()).toEqual(wanted.toSorted());
  };
  const commitLive = async (): Promise<void> => {
    await soon(async () => expect((await other.get(FOLLOW_KEY))?.text()).toMatch(/^\d/));
    await commitPairs(patient, pairs);
  };
  await Promise.all([followUntil(sinks[0], backedUp), followUntil(sinks[1], copied), commitLive()]);
  await Promise.all(pairs.map(([key]) => kv.delete(key)));
});

test("another cluster gets every change, and one with other data is refused", async () => {
  await using second = await startCluster();
  const other = await second.connect(PATIENT);
  const sink = async (): Promise<ClusterSink> => new ClusterSink(await second.connect(PATIENT), () => undefined);
  await kv.put("bytes", new Uint8Array([1, 255]));
  await followUntil(await sink(), async () => expect((await other.get(FOLLOW_KEY))?.text()).toMatch(/^\d/));
  expect((await other.get("bytes"))?.bytes).toEqual(new Uint8Array([1, 255]));
  expect((await other.get("short"))?.expiresAt).toEqual((await kv.get("short"))?.expiresAt);
  await kv.delete("bytes");
  await kv.put("later", "1");
  await followUntil(await sink(), async () => expect((await other.get("later"))?.text()).toBe("1"));
  expect(await other.get("bytes")).toBeNull();
  await other.delete(FOLLOW_KEY);
  await expect(followUntil(await sink(), () => expect(true).toBe(false))).rejects.toThrow("has data of its own");
});

test("another cluster never has the head of a stream before its messages", async () => {
  await using second = await startCluster();
  const other = await second.connect(PATIENT);
  const missing: number[] = [];
  /** Passes on one change at a time, heads first, and reads the stream after each. */
  class ReadingSink extends ClusterSink {
    override async write(changes: readonly WatchedChange[]): Promise<void> {
      for (const change of changes.toSorted((one, next) => one.key.localeCompare(next.key))) {
        await super.write([change]);
        const head = Number((await other.get("chat~head"))?.text() ?? 0);
        const { count } = await other.count({ prefix: "chat~msg:" });
        if (count < head) missing.push(count + 1);
      }
    }
  }
  // A full sync, and then a catch-up.
  for (const last of [3, 6]) {
    for (let id = last - 2; id <= last; id++) await kv.stream("chat").add(id);
    const sink = new ReadingSink(await second.connect(PATIENT), () => {});
    await followUntil(sink, async () => {
      expect((await other.get("chat~head"))?.text()).toBe(String(last));
      expect((await other.get(FOLLOW_KEY))?.text()).toMatch(/^\d/);
    });
    expect(missing).toEqual([]);
  }
});

test("files that are older than --keep become one full backup, and later points in time stay restorable", async () => {
  const HOUR_MS = 3_600_000;
  const begin = Date.parse("2026-12-01T00:30:00Z");
  const old = mkdtempSync(path.join(os.tmpdir(), "holdfast-follow-"));
  const problems: string[] = [];
  const sink = new FolderSink(old, 10 * HOUR_MS, (text) => void problems.push(text));
  vi.useFakeTimers({ toFake: ["Date"], now: begin });
  try {
    await sink.open();
    await sink.begin();
    for (let hour = 0; hour <= 40; hour++) {
      vi.setSystemTime(begin + hour * HOUR_MS);
      const deleted = hour === 0 ? [] : [{ key: `hour ${hour - 1}`, value: null, version: "" }];
      await sink.write([{ key: `hour ${hour}`, value: "x", version: "" }, ...deleted]);
      await sink.mark(`1.${hour}-x`);
    }
    await soon(async () => expect((await new FolderReader(old).files()).length).toBeLessThan(41));
    const keysAt = async (hour: number): Promise<string[]> => {
      const keys: string[] = [];
      const at = begin + hour * HOUR_MS;
      for await (const { key } of (await stateAt(old, at, at)).entries()) keys.push(key);
      return keys;
    };
    for (const hour of [30, 35, 40]) expect(await keysAt(hour)).toEqual([`hour ${hour}`]);
    await expect(keysAt(1)).rejects.toThrow("does not go back so far");
    expect(problems).toEqual([]);
  } finally {
    vi.useRealTimers();
    await sink.close();
    rmSync(old, { recursive: true, force: true });
  }
});
