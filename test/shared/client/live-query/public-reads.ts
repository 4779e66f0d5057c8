// Every public method of a client, a collection, a stream and a live map, as the function of a
// transaction or live query might call it. context/missing-tx.slow.test.ts fails if a method is in
// no table.
import type { KvClient, LiveMap, Stream, Transaction } from "../../../../shared/client/client.ts";
import type { Fields } from "../../../../shared/json.ts";
import { firstOf } from "../../../support/first-of.ts";
import { toArray } from "../../../support/to-array.ts";
import { prepared, type Users } from "../collections/users.ts";

export interface Site {
  readonly kv: KvClient;
  readonly users: Users;
  readonly stream: Stream;
  readonly map: LiveMap;
}

const INDEXES = { indexes: { city: { by: ["city"] } }, unique: { email: ["email"] } };
const ROWS = { prefix: "rows~" };
const ROME = { city: "Rome" };

/** Close its `map`. */
export async function siteOf(kv: KvClient): Promise<Site> {
  const users = await prepared(INDEXES, kv);
  await users.insertMany(["ann", "bob", "cy", "di", "ed", "flo"].map((id) => ({ id, email: id, ...ROME })));
  await kv.putMany(["key", "rows~1"].map((key) => [key, "old"]));
  await kv.stream("log").add("old");
  return { kv, users, stream: kv.stream("log"), map: await kv.live({ prefix: "key" }) };
}

/** One commit that changes the result of every read. */
export async function changeAll({ kv, users, stream }: Site): Promise<void> {
  await kv.transaction(async (tx) => {
    tx.put("key", "new");
    tx.put("rows~2", "new");
    tx.add(stream, "new");
    await users.update("ann", { note: "new" }, { tx });
    await users.insert({ id: "zoe", email: "zoe", ...ROME }, { tx });
    await users.tenant("new").insert({ email: "ann" }, { tx });
  });
}

export type Read = (site: Site, tx?: Transaction) => unknown;

const textOf = async (read: ReturnType<KvClient["get"]>): Promise<unknown> => (await read)?.text();

/** Those that can have a `tx`. The text after a name tells variants apart. */
export const FOLLOWED_READS: Readonly<Record<string, Read>> = {
  "kv.get": ({ kv }, tx) => textOf((tx ?? kv).get("key")),
  "kv.scan": ({ kv }, tx) => toArray(tx ? tx.scan({ ...ROWS, pageKeys: 1 }) : kv.scan(ROWS)),
  "kv.transaction": ({ kv }, tx) => kv.transaction((own) => textOf(own.get("key")), { tx }),
  "kv.transaction that scans": ({ kv }, tx) => kv.transaction((own) => toArray(own.scan(ROWS)), { tx }),
  "users.get": ({ users }, tx) => users.get("ann", { tx }),
  "users.getMany": ({ users }, tx) => users.getMany(["ann", "zoe"], { tx }),
  "users.find": ({ users }, tx) => users.find("email", { email: "zoe" }, { tx }),
  "users.list": async ({ users }, tx) => (await users.list("city", ROME, { tx })).items,
  "users.list with a filter": async ({ users }, tx) =>
    (await users.list("city", ROME, { tx, limit: 1, filter: ({ id }) => id === "zoe" })).items,
  "users.iterate": ({ users }, tx) => toArray(users.iterate("city", ROME, { tx })),
  "users.count": ({ users }, tx) => users.count("city", ROME, { tx }),
};

export const OTHER_READS: Readonly<Record<string, Read>> = {
  "kv.getMany": ({ kv }) => kv.getMany(["key"]),
  "kv.scanPage": ({ kv }) => kv.scanPage(ROWS),
  "kv.count": ({ kv }) => kv.count(ROWS),
  "kv.count of all keys": ({ kv }) => kv.count().catch(() => "refused with a prefix"),
  "kv.atomic that checks": ({ kv }) => kv.atomic().check("absent", null).commit(),
  "users.count without an index": ({ users }) => users.count(),
  "users.all": ({ users }) => toArray(users.all()),
  "users.tenants": ({ users }) => toArray(users.tenants()),
  "users.check": ({ users }) => users.check(),
  "stream.read": ({ stream }) => toArray(stream.read({ after: 0, wait: false })),
};

/** They run outside of a transaction, and a live query refuses them. */
export const SUBSCRIPTIONS: Readonly<Record<string, Read>> = {
  "kv.watchQuery": ({ kv }) => firstOf(kv.watchQuery((own) => textOf(own.get("key")))),
  "kv.watch": ({ kv }) => firstOf(kv.watch({ prefix: "key" })),
  "kv.live": async ({ kv }) => {
    using map = await kv.live({ prefix: "key" });
    return map.get("key")?.text();
  },
  "users.watch": ({ users }) => firstOf(users.watch("city", ROME)),
  "map.get": ({ map }) => map.get("key")?.text(),
  "map.has": ({ map }) => map.has("key"),
  "map.size": ({ map }) => map.size,
  "map.keys": ({ map }) => [...map.keys()],
  "map.values": ({ map }) => [...map.values()],
  "map.entries": ({ map }) => [...map.entries()],
  "map.forEach": ({ map }) => map.forEach(() => {}),
};

/** Those that can have a `tx`. Each changes what `stateOf` returns. */
export const JOINING_WRITES: Readonly<Record<string, Read>> = {
  "kv.put": ({ kv }, tx) => (tx ?? kv).put("key", "put"),
  "kv.putJson": ({ kv }, tx) => (tx ?? kv).putJson("rows~3", 1),
  "kv.increment": ({ kv }, tx) => (tx ?? kv).increment("count"),
  "kv.delete": ({ kv }, tx) => (tx ?? kv).delete("rows~1"),
  "kv.transaction that writes": ({ kv }, tx) => kv.transaction((own) => own.increment("count", 10), { tx }),
  "users.insert": ({ users }, tx) => users.insert({ id: "gus", email: "gus", ...ROME }, { tx }),
  "users.put": ({ users }, tx) => users.put({ id: "ann", email: "put", ...ROME }, { tx }),
  "users.update": ({ users }, tx) =>
    users.update("bob", ({ visits = 0 }: Fields) => ({ visits: Number(visits) + 1 }), { tx }),
  "users.upsert": ({ users }, tx) =>
    users.upsert("email", { email: "cy" }, { insert: { id: "cy", email: "cy" }, update: { note: "cy" } }, { tx }),
  "users.delete": ({ users }, tx) => users.delete("di", { tx }),
  "stream.add": ({ stream }, tx) => (tx ? tx.add(stream, 1) : stream.add(1)),
};

export const OTHER_WRITES: Readonly<Record<string, Read>> = {
  "kv.putMany": ({ kv }) => kv.putMany([["key", "many"]]),
  "kv.append": ({ kv }) => kv.append("key", "er"),
  "kv.expire": ({ kv }) => kv.expire("key", { expiresAt: new Date(1) }),
  "kv.deleteMany": ({ kv }) => kv.deleteMany(["key"]),
  "kv.deletePrefix": ({ kv }) => kv.deletePrefix("rows~"),
  "kv.atomic": ({ kv }) => kv.atomic().increment("count", 100).commit(),
  "users.insertMany": ({ users }) => users.insertMany([{ id: "hal", email: "hal", ...ROME }]),
  "users.clear": ({ users }) => users.clear(),
  "users.prune": ({ users }) => users.prune(),
  "users.rewrite": ({ users }) => users.rewrite(),
  "users.repair": ({ users }) => users.repair(),
  "stream.delete": ({ stream }) => stream.delete(),
};

/** They send requests, but are never part of a transaction or live query. */
export const SPARED_CALLS: Readonly<Record<string, Read>> = {
  "kv.outside": ({ kv }) => kv.outside(() => kv.increment("count")),
  "kv.lock": async ({ kv }) => (await kv.lock("lock")).release(),
  "users.prepare": ({ kv }) => prepared({ ...INDEXES, indexes: { all: {} } }, kv),
  "users.prepare again": ({ kv }) => prepared(INDEXES, kv),
  "map.waitFor": async ({ kv, map }) => map.waitFor(await kv.outside(() => kv.put("other", "1"))),
};

/** They send no read and no write. */
export const LOCAL_METHODS = [
  "kv.prefix",
  "kv.collection",
  "kv.stream",
  "kv.isReachable",
  "kv.close",
  "users.tenant",
  "stream.name",
  "map.onChange",
  "map.ageMs",
  "map.error",
  "map.close",
];

/** What the writes can change, without versions and random ids. */
export async function stateOf({ kv, users, stream }: Site): Promise<unknown> {
  return {
    values: await Promise.all(["key", "count"].map((key) => textOf(kv.get(key)))),
    rows: await toArray(kv.scan(ROWS)),
    users: await toArray(users.iterate("city", ROME)),
    messages: (await toArray(stream.read({ last: 100, wait: false }))).map(({ value }) => value),
  };
}
