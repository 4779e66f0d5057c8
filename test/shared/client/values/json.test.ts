// Values that are stored as JSON.
import { promisify } from "node:util";
import { runInNewContext } from "node:vm";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { type SessionData, SessionStore } from "../../../../shared/adapters/session.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import { PATIENT } from "../../../support/patient.ts";

interface User {
  readonly name: string;
  readonly born?: Date | string;
  readonly email?: string | undefined;
}

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

test("a value comes back as it was, with its version, also from atomic and transaction", async () => {
  const { version } = await kv.putJson<User>("ann", { name: "Änn", born: new Date(0), email: undefined });
  const ann = await kv.get("ann");
  expect(ann?.json<User>()).toEqual({ name: "Änn", born: "1970-01-01T00:00:00.000Z" });
  await kv.atomic().check("ann", version).putJson<User>("bob", { name: "Bob" }).commit();
  await kv.transaction(async (tx) => {
    const bob = (await tx.get("bob"))?.json<User>();
    tx.putJson("names", [bob?.name, null, "", 0, {}, [], Object.create(null)], { ttlMs: 60_000 });
  });
  expect((await kv.get("names"))?.json()).toEqual(["Bob", null, "", 0, {}, [], {}]);
  const replace = () => kv.putJson("ann", { name: "Eve" }, { ifVersion: version });
  await replace();
  await expect(replace()).rejects.toThrow(`to be at version ${version}`);
});

const circle: { self?: unknown } = {};
circle.self = circle;

class Cache extends Map<string, number> {
  readonly limit = 5;
}

test.for([new Cache([["a", 1]]), runInNewContext("Object.assign(new Set([1]), { limit: 5 })") as object])(
  "a collection with fields is refused, because its entries would be lost: %o",
  async (collection) => {
    await expect(kv.putJson("collection", collection)).rejects.toThrow("needs a toJSON that keeps its entries");
    expect(await kv.get("collection")).toBeNull();
  },
);

test("an iterable whose items are in its fields is stored", async () => {
  const list = { items: [1], [Symbol.iterator]: () => [1].values() };
  await kv.putJson("iterables", [list, new Cache()]);
  expect((await kv.get("iterables"))?.json()).toEqual([{ items: [1] }, { limit: 5 }]);
});

test.each([
  [undefined, "it is undefined"],
  [() => 1, "it is a function"],
  [{ a: { greet: () => "hello" } }, '"greet" is a function'],
  [{ id: 5n }, '"id" is a bigint'],
  [{ id: Symbol("id") }, '"id" is a symbol'],
  [["a", undefined], '"1" is undefined'],
  [{ price: Number.NaN }, '"price" is NaN'],
  [new Date(Number.NaN), "it is an invalid Date"],
  [{ orders: [{ placed: new Date("soon") }] }, '"placed" is an invalid Date'],
  [[runInNewContext("new Date(NaN)")], '"0" is an invalid Date'],
  [{ due: { toJSON: () => null, valueOf: () => Number.NaN } }, '"due" is an invalid Date'],
  [{ tags: new Set(["a"]) }, '"tags" is of the class Set'],
  [{ ids: new Map([["a", 1]]).keys() }, '"ids" is an iterator'],
  ["aa".matchAll(/a/g), "it is an iterator"],
  [{ names: new Headers({ a: "1" }).keys() }, '"names" is an iterator'],
  [Promise.resolve(1), "it is of the class Promise"],
  [Buffer.from("photo"), "it is of the class Buffer, which put stores as it is"],
  [circle, "TypeError: Converting circular structure to JSON"],
])("%s is refused, because JSON would lose it", async (value, reason) => {
  const message = `JSON cannot hold the value of "user:1": ${reason}; nothing was sent`;
  await expect(kv.putJson("user:1", value)).rejects.toMatchObject({ code: "BAD_REQUEST", message });
});

test("every call of the client that encodes JSON refuses an invalid Date, and stores nothing", async () => {
  const client = kv.prefix("dates:");
  const value = { visits: [{ at: new Date("soon") }] };
  const calls: (() => unknown)[] = [
    () => client.putJson("a", value),
    () => client.atomic().putJson("a", value).commit(),
    () => client.transaction((tx) => tx.putJson("a", value)),
    () => client.stream("s").add(value),
    () => client.atomic().add(client.stream("s"), value).commit(),
  ];
  for (const call of calls)
    await expect(Promise.resolve().then(call)).rejects.toThrow('"at" is an invalid Date; nothing was sent');
  expect((await client.scanPage()).keys).toEqual([]);
});

test("a null that is meant is stored", async () => {
  await kv.putJson("meant", [{ toJSON: () => null }, Object.assign(Object.create(null), { toJSON: () => null })]);
  expect((await kv.get("meant"))?.text()).toBe("[null,null]");
});

const ODD = { born: new Date(""), score: Number.NaN, greet: () => "hello", seen: new Map([[1, 2]]), gaps: [undefined] };

test.each([
  ["values that putJson refuses", { cookie: { expires: null }, ...ODD }],
  ["an invalid expiry", { cookie: { expires: new Date("") } }],
  ["no cookie", { user: "Ann" } as unknown as SessionData],
])("a session with %s is stored as JSON.stringify writes it, for a day", async (id, session) => {
  const sessions = new SessionStore(kv);
  await promisify(sessions.set.bind(sessions))(id, session);
  const entry = await kv.get(`session:${id}`);
  expect(entry?.text()).toBe(JSON.stringify(session));
  expect(Math.round(Number(entry?.ttlMs) / 3_600_000)).toBe(24);
});

test("the error for a text that is not JSON names the key, and not the value", async () => {
  await kv.put("secret", "hunter2");
  const entry = await kv.get("secret");
  expect(() => entry?.json()).toThrow(new SyntaxError('the value of "secret" is not JSON: read it with text()'));
});
