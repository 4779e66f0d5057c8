// `kv.stream`, with a real cluster in this process. The simulator tests it under faults
// (test/simulation/workloads/streams.ts).
import { setImmediate } from "node:timers/promises";
import fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { attempt, type KvClient, type Message, type ReadOptions, type Stream } from "../../../shared/client/client.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { messageKey } from "../../../shared/model/stream.ts";
import {
  ATOMIC_KEYS_MAX,
  SCANS_WAITING_MAX,
  STREAM_MESSAGE_BYTES_MAX,
  STREAM_NAME_BYTES_MAX,
  STREAM_WAITING_ADDS_MAX,
} from "../../../shared/limits.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";

let cluster: TestCluster;
let kv: KvClient;
let names = 0;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

const range = (count: number, first = 1): number[] => Array.from({ length: count }, (_, index) => first + index);

async function filled(count: number): Promise<Stream> {
  const stream = kv.stream(`stream ${++names}`);
  await Promise.all(range(count).map((number) => stream.add(number)));
  return stream;
}

async function take(messages: AsyncIterable<Message>, count = Infinity): Promise<Message[]> {
  const taken: Message[] = [];
  for await (const message of messages) if (taken.push(message) === count) break;
  return taken;
}

const existing = async (stream: Stream, options: ReadOptions = { after: 0 }): Promise<unknown[]> =>
  (await take(stream.read({ ...options, wait: false }))).map(({ value }) => value);

test("any start in any stream gives the model's messages, or an error at the first gap", async () => {
  const start = fc.oneof(fc.record({ after: fc.nat(14) }), fc.record({ last: fc.nat(14) }));
  const chunk = fc.record({ size: fc.integer({ min: 1, max: 4 }), isExpired: fc.boolean() });
  const property = fc.asyncProperty(fc.array(chunk, { maxLength: 5 }), start, async (chunks, options) => {
    const stream = await filled(0);
    const kept: number[] = [];
    let count = 0;
    for (const { size, isExpired } of chunks) {
      const ids = range(size, count + 1);
      count += size;
      await Promise.all(ids.map((id) => stream.add(id)));
      if (isExpired) await kv.delete(messageKey(stream.name, count)); // readers cannot tell this from expiry
      else kept.push(...ids);
    }
    const after = "after" in options ? options.after : count - options.last;
    const isExact = "after" in options && after > 0;
    let next = isExact ? after + 1 : (kept.find((id) => id > after) ?? count + 1);
    const expected: unknown[] = [];
    while (kept.includes(next)) expected.push(next++);
    if (next !== count + 1) expected.push("CURSOR_EXPIRED");
    const received: unknown[] = [];
    const reader = stream.read({ ...options, wait: false });
    try {
      for await (const { id, value } of reader) received.push(id === value ? id : "wrong");
    } catch (error) {
      received.push((error as { code: string }).code);
    }
    expect([received, reader.lastId]).toEqual([expected, next - 1]);
  });
  await fc.assert(property, { numRuns: LONG ? 100 : 25 });
});

test("concurrent readers of one client each get their own messages, wherever they begin and end", async () => {
  const stream = await filled(0);
  const readers: Promise<void>[] = [];
  for (const head of range(6)) {
    await stream.add(head);
    for (const after of [...range(head, 0), ...range(head, 0).toReversed()])
      readers.push(
        expect(take(stream.read({ after }), 6 - after)).resolves.toMatchObject(
          range(6 - after, after + 1).map((id) => ({ id, value: id })),
        ),
      );
  }
  await Promise.all(readers);
});

test("messages of any content and size come back as they were added", async () => {
  const large = fc
    .tuple(fc.constantFrom('"', "\u0001", "語", "😀", "x"), fc.constantFrom(0.3, 0.5, 1))
    .map(([unit, share]) => {
      const unitBytes = Buffer.byteLength(JSON.stringify(unit)) - 2;
      return unit.repeat(Math.floor((share * (STREAM_MESSAGE_BYTES_MAX - 2)) / unitBytes));
    });
  const values = fc.oneof({ arbitrary: fc.jsonValue(), weight: 6 }, fc.constant("\ud800"), large);
  const property = fc.asyncProperty(fc.array(values, { maxLength: 8 }), async (added) => {
    const stream = kv.stream(`${++names}`.padEnd(STREAM_NAME_BYTES_MAX, '"'));
    const results = await Promise.all(added.map((value) => stream.add(value)));
    expect(results).toEqual(range(added.length).map((id) => ({ id })));
    expect(JSON.stringify(await existing(stream))).toBe(JSON.stringify(added));
  });
  await fc.assert(property, { numRuns: LONG ? 30 : 8 });
});

test("contending clients all succeed in their own order, and live readers agree", async () => {
  const clients = await Promise.all(range(4).map(() => cluster.connect(PATIENT)));
  const readers = [kv, kv, ...clients].map((client) => client.stream("busy").read());
  await Promise.all(readers.map(({ ready }) => ready));
  const read = Promise.all(readers.map((reader) => take(reader, 4 * 300)));
  const add = async (client: KvClient, writer: number): Promise<void> => {
    for (const burst of range(10, 0))
      await Promise.all(range(30, 30 * burst).map((number) => client.stream("busy").add([writer, number])));
  };
  await Promise.all(clients.map(add));
  const [first = [], ...others] = await read;
  expect(first.map(({ id }) => id)).toEqual(range(1_200));
  for (const other of others) expect(other).toEqual(first);
  const values = first.map(({ value }) => value as [number, number]);
  for (const writer of range(4, 0))
    expect(values.filter(([who]) => who === writer).map(([, number]) => number)).toEqual(range(300, 0));
  expect(await existing(kv.stream("busy"))).toEqual(values);
});

test("chunks stay within a low limit for values", async () => {
  await using small = await startCluster({ valueBytesMax: 100 });
  const client = await small.connect(PATIENT);
  const stream = client.stream("s");
  const texts = range(58, 0).map((length) => "x".repeat(length));
  await texts.reduce((atomic, text) => atomic.add(stream, text), client.atomic()).commit();
  await expect(stream.add("x".repeat(58))).rejects.toMatchObject({ code: "TOO_LARGE" });
  expect(await existing(stream)).toEqual(texts);
});

test("concurrent commits share a version, unless one names a key that another changes", async () => {
  const stream = await filled(0);
  const commit = (key: string) => kv.atomic().put(key, "v").add(stream, key).commit();
  const [a, b, again] = await Promise.all([commit("a"), commit("b"), commit("a")]);
  expect([a.version === b.version, a.version === again.version]).toEqual([true, false]);
  const claim = (value: number) => kv.atomic().check("c", null).put("c", "v").add(stream, value).commit();
  const refused = kv.atomic().check("a", null).add(stream, "never").commit();
  const outcomes = await Promise.allSettled([refused, stream.add(1), claim(2), claim(3), stream.add(4)]);
  expect(outcomes.map((outcome) => ("reason" in outcome ? outcome.reason.details.key : "ok"))).toEqual([
    "a",
    "ok",
    "ok",
    "c",
    "ok",
  ]);
  expect(await existing(stream)).toEqual(["a", "b", "a", 1, 2, 4]);
});

test("commits with messages keep their place among the client's operations on their keys", async () => {
  const step = fc.record({
    kind: fc.constantFrom("get", "put", "commit", "commit", "check"),
    keys: fc.uniqueArray(fc.constantFrom("a", "b", "c"), { minLength: 1 }),
    streams: fc.subarray(["x", "y"]),
  });
  const property = fc.asyncProperty(fc.array(step, { maxLength: 12 }), async (steps) => {
    const client = kv.prefix(`order ${++names}:`);
    const model = new Map<string, string>();
    const read = async (key: string): Promise<void> => {
      const expected = model.get(key);
      expect((await client.get(key))?.text()).toBe(expected);
    };
    // Each step runs until its first await before the next one begins.
    const running = steps.map(async ({ kind, keys, streams }, index) => {
      const [first, value] = [keys[0] as string, String(index)];
      if (kind === "get") return await read(first);
      if (kind === "put") {
        model.set(first, value);
        return await client.put(first, value);
      }
      const holds = kind === "commit" || keys.every((key) => !model.has(key));
      const atomic = client.atomic();
      for (const name of streams) atomic.add(client.stream(name), index);
      for (const key of keys) {
        if (kind === "check") atomic.check(key, null);
        else atomic.put(key, value);
        if (kind === "commit") model.set(key, value);
      }
      expect((await attempt(atomic.commit())).ok).toBe(holds);
    });
    await Promise.all(running);
    await Promise.all(["a", "b", "c"].map(read));
  });
  await fc.assert(property, { numRuns: LONG ? 150 : 40 });
});

test("another writer does not rerun a transaction, and an aborted one adds nothing", async () => {
  const [stream, other] = [await filled(1), await cluster.connect(PATIENT)];
  let runs = 0;
  await kv.transaction(async (tx) => {
    runs++;
    tx.add(stream, 3);
    await other.stream(stream.name).add(2);
  });
  const failing = kv.transaction((tx) => {
    tx.add(stream, "never");
    throw new Error("no");
  });
  await expect(failing).rejects.toThrow("no");
  expect([runs, await existing(stream)]).toEqual([1, [1, 2, 3]]);
});

test("the keys are those of the documented format, and only the messages expire", async () => {
  const [day, hour] = [kv.stream("format"), kv.stream("format", { ttlMs: 3_600_000 })];
  await Promise.all([day.add({ a: 1 }), day.add("b"), hour.add(null)]);
  const { entries } = await kv.scanPage({ prefix: "format~", values: true });
  const hours = (ms: number | undefined) => ms && Math.round(ms / 3_600_000);
  expect(entries.map((entry) => [entry.key, entry.json(), hours(entry.ttlMs)])).toEqual([
    ["format~head", 3, undefined],
    ["format~msg:0000000000000002", { commit: expect.any(String), values: [{ a: 1 }, "b"] }, 24],
    ["format~msg:0000000000000003", { commit: expect.any(String), values: [null] }, 1],
  ]);
});

test("a reader behind an expired message fails at once, and says where the stream continues", async () => {
  const stream = await filled(1);
  await kv.stream(stream.name, { ttlMs: 1 }).add(2);
  await stream.add(3);
  await soon(async () => expect(await kv.get(messageKey(stream.name, 2))).toBeNull());
  const details = { id: 2, next: 3 };
  await expect(stream.read({ after: 1 }).ready).rejects.toMatchObject({ code: "CURSOR_EXPIRED", details });
});

test("a waiting reader fails when its stream is deleted", async () => {
  const stream = await filled(2);
  const reader = stream.read();
  await reader.ready;
  const ended = expect(take(reader)).rejects.toMatchObject({ code: "CURSOR_EXPIRED" });
  await kv.delete(`${stream.name}~head`);
  await ended;
});

test("after an import has set the head back, new messages follow those that it has left", async () => {
  const stream = await filled(1);
  for (const value of [2, 3]) await stream.add(value);
  await kv.put(`${stream.name}~head`, "1");
  expect(await Promise.all([4, 5, 6].map((value) => stream.add(value)))).toEqual([{ id: 4 }, { id: 5 }, { id: 6 }]);
  expect(await existing(stream)).toEqual(range(6));
});

test("a schema refuses a bad message in add, and names one that another writer has added", async () => {
  const schema: StandardSchema<number, string> = {
    "~standard": {
      version: 1,
      validate: (value) => (typeof value === "number" ? { value: `#${value}` } : { issues: [{ message: "no" }] }),
    },
  };
  const untyped = await filled(1);
  const typed = kv.stream(untyped.name, { schema });
  await expect(typed.add("2" as never)).rejects.toMatchObject({ code: "INVALID_VALUE", outcome: "failed" });
  // @ts-expect-error A value does not widen the stream's type.
  expect(() => kv.atomic().add(typed, "2" as number | string)).toThrow("does not match");
  await untyped.add("2");
  await typed.add(3);
  await expect(take(typed.read({ after: 0 }))).rejects.toMatchObject({ code: "INVALID_VALUE", details: { id: 2 } });
  expect(await take(typed.read({ after: 2 }), 1)).toEqual([{ id: 3, value: "#3" }]);
});

test("close waits for running adds, ends the readers, and refuses new ones", async () => {
  const client = await cluster.connect(PATIENT);
  const stream = client.stream("closing");
  const controller = new AbortController();
  const [idle, aborted] = [client.stream("idle").read(), client.stream("idle").read({ signal: controller.signal })];
  await idle.ready;
  const loops = [take(idle), take(aborted)];
  controller.abort();
  expect(await loops[1]).toEqual([]);
  const added = Promise.all(range(300).map((number) => stream.add(number)));
  await client.close();
  expect([await loops[0], (await added).length]).toEqual([[], 300]);
  await expect(stream.add(0)).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
  expect(() => stream.read()).toThrow("closed");
});

test("a reader that does not wait fails if its client closes before it has read everything", async () => {
  const client = await cluster.connect(PATIENT);
  const stream = client.stream("two pages");
  await Promise.all(range(4).map(() => stream.add("x".repeat(200_000))));
  const reader = stream.read({ after: 0, wait: false });
  await reader.ready;
  await client.close();
  await expect(take(reader)).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
});

test("an add that is aborted before it was sent is left out", async () => {
  const stream = await filled(0);
  const controller = new AbortController();
  const adds = Promise.allSettled([stream.add(1), stream.add("never", { signal: controller.signal }), stream.add(2)]);
  controller.abort();
  expect((await adds)[1]).toMatchObject({ reason: { code: "CANCELLED", outcome: "failed" } });
  expect(await existing(stream)).toEqual([1, 2]);
});

test("aborted adds give up their places without a request, so also during an outage", async () => {
  await using small = await startCluster();
  const client = await small.connect(PATIENT);
  await small.stopLeader();
  const controller = new AbortController();
  const add = (name: string, signal = controller.signal) => client.stream(name).add(1, { signal });
  const adds = Promise.allSettled(range(STREAM_WAITING_ADDS_MAX).map((number) => add(`s${number % 300}`)));
  controller.abort();
  await adds;
  await setImmediate();
  const next = new AbortController();
  const admitted = add("next", next.signal);
  next.abort();
  await expect(admitted).rejects.toMatchObject({ code: "CANCELLED" });
});

test("an application's token and prefixes keep streams apart, and one commit spans prefixes", async () => {
  await using admin = await openSession(cluster.addresses[0] ?? "");
  const shop = await cluster.connect({ ...PATIENT, token: (await admin.call({ op: "addapp", app: "shop" })).token });
  const stream = shop.prefix("eu:").stream("feed");
  const reader = stream.read();
  await reader.ready;
  const received = take(reader, 1);
  await shop.prefix("us:").atomic().put("k", "v").add(stream, "hi").commit();
  expect(await received).toEqual([{ id: 1, value: "hi" }]);
  expect([await existing(kv.stream("shop/eu:feed")), (await kv.get("shop/us:k"))?.text()]).toEqual([["hi"], "v"]);
  expect(() => kv.atomic().add(stream, "other client")).toThrow("of the same client");
});

test("bad arguments and excess are refused before anything is sent", async () => {
  for (const name of ["", "a~b", "a/", "\ud800", 5, "x".repeat(STREAM_NAME_BYTES_MAX + 1)])
    expect(() => kv.stream(name as string), String(name)).toThrow(/name|surrogate/);
  for (const options of [{ ttlMs: 0 }, { ttlMs: null }, { ttl: 5 }, { schema: {} }, null])
    expect(() => kv.stream("s", options as never), JSON.stringify(options)).toThrow(/ttl|schema|options/);
  const stream = await filled(0);
  for (const options of [{ after: "1" }, { after: -1 }, { last: 0.5 }, { after: 0, last: 1 }, { wait: 0 }, { from: 1 }])
    expect(() => stream.read(options as never), JSON.stringify(options)).toThrow("nothing was sent");
  await expect(stream.add(undefined)).rejects.toMatchObject({ code: "BAD_REQUEST" });
  await expect(stream.add("x".repeat(STREAM_MESSAGE_BYTES_MAX - 1))).rejects.toMatchObject({ code: "TOO_LARGE" });
  const commit = (count: number) =>
    range(count)
      .reduce((all, number) => all.add(stream, number), kv.atomic())
      .commit();
  await expect(commit(ATOMIC_KEYS_MAX - 1)).rejects.toMatchObject({ code: "TOO_LARGE" });
  await commit(ATOMIC_KEYS_MAX - 2);
  const meddling = kv.atomic().check(`${stream.name}~head`, null).add(stream, 0);
  await expect(meddling.commit()).rejects.toThrow("belongs to a stream");
  await kv.put("taken~head", "mine");
  await expect(kv.stream("taken").add(1)).rejects.toMatchObject({ code: "NOT_A_NUMBER" });

  const controller = new AbortController();
  const { signal } = controller;
  const adds = Promise.allSettled(range(STREAM_WAITING_ADDS_MAX).map((number) => stream.add(number, { signal })));
  const excess = expect(stream.add(0)).rejects.toMatchObject({ code: "OVERLOADED" });
  controller.abort();
  await Promise.all([adds, excess]);
  expect(await existing(stream)).toEqual(range(ATOMIC_KEYS_MAX - 2));
});

test("a client adds to and reads more streams at once than scans may wait at the leader", async () => {
  await using small = await startCluster();
  const client = await small.connect(PATIENT);
  const streams = range(2.5 * SCANS_WAITING_MAX).map((number) => client.stream(`inbox ${number}`));
  const addTwo = (stream: Stream): Promise<unknown> => client.atomic().add(stream, 1).add(stream, 2).commit();
  await Promise.all(streams.map(addTwo));
  expect(await Promise.all(streams.map((stream) => existing(stream)))).toEqual(streams.map(() => [1, 2]));
});

test("during an outage, a long queue of adds fails within a few timeouts, and not as unknown", async () => {
  await using small = await startCluster();
  const client = await small.connect(PATIENT);
  await small.stopLeader();
  const adds = range(2_000).map((number) => client.stream("s").add(number, { timeoutMs: 200 }));
  const reasons = (await Promise.allSettled(adds)).map((outcome) => ("reason" in outcome ? outcome.reason : {}));
  expect(new Set(reasons.map(({ outcome }) => outcome))).toEqual(new Set(["failed"]));
  expect(reasons.at(-1).message).toContain("earlier adds to this stream have failed");
});

test("a commit that waits for an earlier operation on its key keeps its own timeout", async () => {
  await using small = await startCluster({ nodes: 1 });
  const client = await small.connect(PATIENT);
  await small.stopNode("A");
  const earlier = attempt(client.put("key", "earlier", { timeoutMs: 60_000 }));
  const commit = client.atomic().put("key", "later").add(client.stream("events"), 1).commit({ timeoutMs: 20 });
  await expect(commit).rejects.toMatchObject({ code: "OVERLOADED", outcome: "failed" });
  await small.startNode("A");
  await earlier;
});
