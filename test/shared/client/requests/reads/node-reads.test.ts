// Reads from storage nodes, with a fake leader and fake nodes.
import { afterEach, expect, test, vi } from "vitest";
import { tableText } from "../../../../../shared/model/cluster-state.ts";
import { connect, type KvClient } from "../../../../../shared/client/client.ts";
import { knowing, KnownText } from "../../../../../shared/client/requests/reads/known-text.ts";
import { CLUSTER, FakeServer, type Script } from "../../fake-server.ts";
import { followFakeTime } from "../../../../support/fake-time.ts";
import { until } from "../../../../support/polling.ts";

const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0).toReversed()) await close();
});

async function node(name: string, script: Script): Promise<FakeServer> {
  const server = await FakeServer.start(script);
  server.hello = { role: "node", cluster: CLUSTER, node: name, incarnation: `i-${name}`, fence: 3 };
  closing.push(() => server.stop());
  return server;
}

/** A leader whose cluster has these nodes, each with all slots, and a client that knows it. */
async function leaderOf(nodes: FakeServer[]): Promise<{ leader: FakeServer; kv: KvClient }> {
  const members = nodes.map(({ hello, address }) => ({
    id: hello["node"],
    incarnation: hello["incarnation"],
    address,
  }));
  const placements = [[3, 1, ...members.keys()]];
  const table = tableText(Array.from({ length: 4096 }, () => 0));
  const leader = await FakeServer.start(({ message, answer }) => {
    if (message.op === "holders") answer({ at: "3.1", seed: 7, members, placements, table });
    else answer({ value: "from the leader", version: "3.9" });
  });
  closing.push(() => leader.stop());
  const kv = await connect(leader.address);
  closing.push(() => kv.close());
  await kv.get("other");
  await until("the client asks who holds the slots", () => leader.of("holders").length === 1);
  await kv.get("other"); // also connects to the nodes
  await until("the client connects to all nodes", () => nodes.every(({ lines }) => lines.length > 0));
  return { leader, kv };
}

/** Answers all reads of a line with this value, at version 3.1. */
const holds =
  (value: string): Script =>
  ({ message, answer }) => {
    const count = ((message["reads"] as unknown[] | undefined)?.length ?? 0) / 5;
    if (message.op === "reads") answer({ found: Array.from({ length: count }, () => [3, 1, value, "", 0]).flat() });
    else answer({ value, version: [3, 1] });
  };
/**
 * The value is too large for an answer to several reads. Its version is `known`, and then
 * `version`.
 */
const holdsLarge =
  (value: string, version: readonly [number, number], known = version): Script =>
  ({ message, answer }) => {
    const refusal = { status: "error", code: "TOO_LARGE", message: "large", found: { version: known, expiresAt: 0 } };
    if (message.op === "reads") answer({ results: [refusal] });
    else answer({ value, version });
  };

async function textOf(kv: KvClient, consistency: "one" | "quorum"): Promise<string | undefined> {
  return (await kv.get("apple", { consistency }))?.text();
}

test("at level one, one replica answers, and the value may be stale", async () => {
  const [a, b] = [await node("A", holds("1")), await node("B", holds("1"))];
  const { leader, kv } = await leaderOf([a, b]);
  await expect.poll(() => textOf(kv, "one")).toBe("1");
  const asked = (): number => a.of("reads").length + b.of("reads").length;
  const [before, { length }] = [asked(), leader.of("get")];
  const entry = await kv.get("apple", { consistency: "one" });
  expect([entry?.version, entry?.stale, asked() - before, leader.of("get").length]).toEqual(["3.1", true, 1, length]);
  for (let n = 0; n < 4; n++) await textOf(kv, "one");
  expect([a.of("reads").length > 0, b.of("reads").length > 0]).toEqual([true, true]); // they take turns
});

test("at level one, a key that expires has a TTL, also if the client had to wait for the node", async () => {
  const a = await node("A", ({ message, answer }) => {
    if (message.op === "read") answer({ value: "1", version: [3, 1], expiresAt: 5_000, time: 2_000.5 });
    else answer({ results: [{ status: "error", code: "NOT_OWNER" }] }); // the client then asks for this key alone
  });
  const { kv } = await leaderOf([a]);
  await expect.poll(() => textOf(kv, "one")).toBe("1");
  const entry = await kv.get("apple", { consistency: "one" });
  expect([entry?.ttlMs, entry?.expiresAt]).toEqual([2_999, new Date(5_000)]);
});

test("Q1: if a node refuses, the leader answers, and the client asks again who holds the slots", async () => {
  const a = await node("A", ({ message, answer, refuse }) => {
    if (message.op === "read") return refuse("NOT_OWNER");
    const refusal = { status: "error", code: "NOT_OWNER", message: "not here" };
    answer({ results: Array.from({ length: (message["reads"] as unknown[]).length / 5 }, () => refusal) });
  });
  const { leader, kv } = await leaderOf([a]);
  for (const level of ["one", "quorum"] as const) expect(await textOf(kv, level)).toBe("from the leader");
  await expect
    .poll(async () => [await textOf(kv, "quorum"), leader.of("holders").length > 1])
    .toEqual(["from the leader", true]);
});

test("a silent node delays one read, and gets no others for a while", async () => {
  const a = await node("A", () => {});
  const { leader, kv } = await leaderOf([a]);
  await expect.poll(async () => (await textOf(kv, "one"), a.of("reads").length)).toBe(1);
  followFakeTime();
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now()); // however long the reads take
  for (let n = 0; n < 10; n++) expect(await textOf(kv, "quorum")).toBe("from the leader");
  clock.mockRestore();
  expect([a.of("reads").length, leader.of("get").length >= 10]).toEqual([1, true]);
});

test("a node that stays silent delays no further reads, and gets them again when it answers", async () => {
  const a = await node("A", () => {});
  const { hello } = a;
  const { kv } = await leaderOf([a]);
  await expect.poll(async () => (await textOf(kv, "quorum"), a.of("reads").length)).toBe(1);
  a.hello = { id: "none" }; // it does not even answer that
  const hellos = (): number => a.lines.filter(({ op }) => op === "hello").length;
  await expect.poll(async () => [await textOf(kv, "quorum"), hellos() >= 3]).toEqual(["from the leader", true]);
  expect(a.of("reads")).toHaveLength(1);
  a.hello = hello;
  a.script = holds("1");
  await expect.poll(() => textOf(kv, "quorum")).toBe("1");
});

test("a node that answers late gets reads again at once", async () => {
  const a = await node("A", holds("1"));
  const { kv } = await leaderOf([a]);
  await expect.poll(() => textOf(kv, "quorum")).toBe("1");
  const { script } = a;
  a.script = () => {};
  expect(await textOf(kv, "quorum")).toBe("from the leader");
  const late = a.asked.at(-1);
  a.script = script;
  expect(await textOf(kv, "quorum")).toBe("from the leader");
  // Without the answer, the client would avoid the node until some time has passed.
  followFakeTime();
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now());
  if (late) script(late);
  await expect.poll(() => textOf(kv, "quorum")).toBe("1");
  clock.mockRestore();
});

test("a read that was sent can be aborted, and its answer is ignored", async () => {
  const a = await node("A", holds("1"));
  const { kv } = await leaderOf([a]);
  await expect.poll(() => textOf(kv, "quorum")).toBe("1");
  const { script } = a;
  a.script = () => {};
  const abort = new AbortController();
  const read = kv.get("apple", { signal: abort.signal });
  await until("the read arrives", () => a.asked.at(-1)?.message.op === "reads");
  abort.abort();
  await expect(read).rejects.toMatchObject({ code: "TIMEOUT", details: { aborted: true } });
  const late = a.asked.at(-1);
  if (late) script(late);
  a.script = script;
  expect(await textOf(kv, "one")).toBe("1");
});

test("a node with another incarnation at the same address is not used", async () => {
  const a = await node("A", holds("1"));
  const { hello } = a;
  const { kv } = await leaderOf([a]);
  await expect.poll(() => textOf(kv, "one")).toBe("1");
  a.hello = { ...hello, incarnation: "i-other" };
  a.cutAll();
  const { length } = a.of("reads");
  await expect.poll(async () => [await textOf(kv, "one"), a.connections > 1]).toEqual(["from the leader", true]);
  expect([await textOf(kv, "one"), a.of("reads").length]).toEqual(["from the leader", length]);
});

test("a large value comes from a node that still has the version of the quorum, and otherwise from the leader", async () => {
  const a = await node("A", holdsLarge("newer", [3, 10], [3, 9]));
  const b = await node("B", holdsLarge("agreed", [3, 9]));
  const { leader, kv } = await leaderOf([a, b]);
  await expect.poll(() => textOf(kv, "quorum")).toBe("agreed");
  const { length } = leader.of("get");
  for (let n = 0; n < 4; n++) expect(await textOf(kv, "quorum")).toBe("agreed");
  expect(leader.of("get")).toHaveLength(length);
  b.script = holdsLarge("newer", [3, 10], [3, 9]);
  expect(await textOf(kv, "quorum")).toBe("from the leader");
  expect(await textOf(kv, "one")).toBe("newer"); // any version will do
  await Promise.all([a.stop(), b.stop()]);
  expect(await textOf(kv, "quorum")).toBe("from the leader");
});

/** A node with a large value at version 3.1, whose two kinds of answers can be of different writes. */
async function nodeWithWrite(write: { value: string; listed: string; fetched: string }) {
  const a = await node("A", ({ message, answer }) => {
    const found = { version: [3, 1], expiresAt: 0, operation: write.listed };
    const count = ((message["reads"] as unknown[] | undefined)?.length ?? 0) / 5;
    const results = Array.from({ length: count }, () => ({ status: "error", code: "TOO_LARGE", message: "", found }));
    answer(message.op === "reads" ? { results } : { value: write.value, version: [3, 1], operation: write.fetched });
  });
  const { kv } = await leaderOf([a]);
  const known = new KnownText("first");
  const get = async (): Promise<string | undefined> => (await kv.get("apple", knowing({}, known)))?.text();
  await until("the text is fetched", async () => (await get()) === "first");
  return { get, fetches: (): number => a.of("read").length };
}

test("Q8: a known text is not fetched again, until another write has its version", async () => {
  const write = { value: "first", listed: "one#1", fetched: "one#1" };
  const { get, fetches } = await nodeWithWrite(write);
  const before = fetches();
  await until("the node answers", async () => (await get()) === "first");
  expect(fetches()).toBe(before);
  Object.assign(write, { value: "second", listed: "two#1", fetched: "two#1" });
  expect(await get()).not.toBe("first");
});

test("Q8: a text belongs to the write that came with it, and not to the one that the quorum named before", async () => {
  const write = { value: "first", listed: "two#1", fetched: "one#1" };
  const { get } = await nodeWithWrite(write);
  Object.assign(write, { value: "second", fetched: "two#1" });
  expect(await get()).not.toBe("first");
});

test("callers that know the text get it one after the other, so their memory does not add up", async () => {
  const { get } = await nodeWithWrite({ value: "first", listed: "one#1", fetched: "one#1" });
  let working = 0;
  const work = async (): Promise<number | undefined> => {
    if ((await get()) !== "first") return undefined; // the node was slow
    const concurrent = ++working;
    await Promise.resolve();
    working--;
    return concurrent;
  };
  const counts = await until("the node answers", async () => {
    const all = await Promise.all([work(), work(), work()]);
    return all.includes(undefined) ? undefined : all;
  });
  expect(counts).toEqual([1, 1, 1]);
});
