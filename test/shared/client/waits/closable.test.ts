// Every async iterator of the library ends when it is told to, also while it waits.
import { once } from "node:events";
import { Readable } from "node:stream";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { KeyvStore } from "../../../../shared/adapters/keyv.ts";
import { connect, type KvClient } from "../../../../shared/client/client.ts";
import { openSession } from "../../../../shared/client/connection/session.ts";
import { DEADLINE_MS_MAX } from "../../../../shared/limits.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";
import { FakeServer } from "../fake-server.ts";

type Items = AsyncGenerator<unknown, void>;

const DONE = { done: true, value: undefined };
const REASON = new Error("enough");

let cluster: TestCluster;
let kv: KvClient;
/** Never answers an operation. */
let silent: FakeServer;
let stalled: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
  silent = await FakeServer.start(() => {});
  stalled = await connect(silent.address, { timeoutMs: DEADLINE_MS_MAX });
});
afterAll(async () => {
  await stalled.close();
  await Promise.all([cluster.close(), silent.stop()]);
});

async function watchesAtLeader(): Promise<number> {
  const session = await openSession(cluster.addresses[0] ?? "", PATIENT);
  try {
    const { clients } = await session.call({ op: "clients" });
    return clients.reduce((sum, { watches }) => sum + watches, 0);
  } finally {
    await session.close();
  }
}

const isWatching = (): Promise<void> => soon(async () => expect(await watchesAtLeader()).toBe(1));
const isScanning = (): Promise<void> => soon(() => expect(silent.asked.splice(0)).toHaveLength(1));

describe.each<[string, () => Items, () => Promise<void>]>([
  ["a watch", () => kv.watch({ prefix: "idle:" })[Symbol.asyncIterator](), isWatching],
  ["a stream's reader", () => kv.stream("idle").read()[Symbol.asyncIterator](), isWatching],
  ["a scan", () => stalled.scan(), isScanning],
  ["Keyv's iterator", () => new KeyvStore(stalled).iterator(), isScanning],
])("%s that waits", (_name, open, isWaiting) => {
  const isFreed = (): Promise<void> => soon(async () => expect(await watchesAtLeader()).toBe(0));

  test("ends with return()", async () => {
    const items = open();
    const waiting = [items.next(), items.next()];
    await isWaiting();
    expect(await Promise.all([items.return(), ...waiting])).toEqual([DONE, DONE, DONE]);
    await isFreed();
  });

  test("ends with throw()", async () => {
    const items = open();
    const waiting = items.next();
    await isWaiting();
    await expect(items.throw(REASON)).rejects.toBe(REASON);
    expect(await waiting).toEqual(DONE);
    await isFreed();
  });

  test("ends when its Readable is destroyed", async () => {
    const readable = Readable.from(open()).resume();
    await isWaiting();
    await once(readable.destroy(), "close");
    await isFreed();
  });
});

test("return() closes a watch or reader whose loop has not begun", async () => {
  for (const open of [() => kv.watch(), () => kv.stream("idle").read()]) {
    const source = open();
    await source[Symbol.asyncIterator]().return();
    await expect(source.ready).rejects.toMatchObject({ code: "CANCELLED" });
  }
});

test("return() ends all iterators of a watch", async () => {
  const watch = kv.watch({ prefix: "idle:" });
  const [first, second] = [watch[Symbol.asyncIterator](), watch[Symbol.asyncIterator]()];
  const waiting = [first.next(), second.next()];
  expect(await Promise.all([first.return(), ...waiting])).toEqual([DONE, DONE, DONE]);
});

test("a scan's own signal fails its loop, and throw() within a page keeps its error", async () => {
  const controller = new AbortController();
  const waiting = stalled.scan({ signal: controller.signal }).next();
  await isScanning();
  controller.abort();
  await expect(waiting).rejects.toThrow("aborted");
  await expect(kv.scan({ signal: controller.signal }).next()).rejects.toThrow("aborted");

  await kv.putMany(["page~1", "page~2"].map((key) => [key, ""]));
  const keys = kv.scan({ prefix: "page~" });
  await keys.next();
  await expect(keys.throw(REASON)).rejects.toBe(REASON);
});
