// Every public method of a client, a collection, a stream and a live map, as the function of a live
// query might call it. unfollowed-reads.slow.test.ts fails if a method is in no table.
import type { KvClient, LiveMap, Stream, Transaction } from "../../../../shared/client/client.ts";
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

type Read = (site: Site, tx?: Transaction) => unknown;

const textOf = async (read: ReturnType<KvClient["get"]>): Promise<unknown> => (await read)?.text();

/** Those that can have a `tx`. The text after a name tells variants apart. */
export const FOLLOWED_READS: Readonly<Record<string, Read>> = {
  "kv.get": ({ kv }, tx) => textOf((tx ?? kv).get("key")),
  "kv.scan": ({ kv }, tx) => toArray(tx ? tx.scan({ ...ROWS, pageKeys: 1 }) : kv.scan(ROWS)),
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
  "kv.atomic": ({ kv }) => kv.atomic().check("absent", null).commit(),
  "kv.transaction": ({ kv }) => kv.transaction((own) => textOf(own.get("key"))),
  "kv.transaction that scans": ({ kv }) => kv.transaction((own) => toArray(own.scan(ROWS))),
  "kv.watchQuery": ({ kv }) => firstOf(kv.watchQuery((own) => textOf(own.get("key")))),
  "kv.watch": ({ kv }) => firstOf(kv.watch({ prefix: "key" })),
  "kv.live": async ({ kv }) => {
    using map = await kv.live({ prefix: "key" });
    return map.get("key")?.text();
  },
  "users.count without an index": ({ users }) => users.count(),
  "users.all": ({ users }) => toArray(users.all()),
  "users.tenants": ({ users }) => toArray(users.tenants()),
  "users.watch": ({ users }) => firstOf(users.watch("city", ROME)),
  "users.check": ({ users }) => users.check(),
  "stream.read": ({ stream }) => toArray(stream.read({ after: 0, wait: false })),
  "map.get": ({ map }) => map.get("key")?.text(),
  "map.has": ({ map }) => map.has("key"),
  "map.size": ({ map }) => map.size,
  "map.keys": ({ map }) => [...map.keys()],
  "map.values": ({ map }) => [...map.values()],
  "map.entries": ({ map }) => [...map.entries()],
  "map.forEach": ({ map }) => map.forEach(() => {}),
};

/** The library may read for them, but the function gets no stored data to show. */
export const OTHER_CALLS: Readonly<Record<string, Read>> = {
  "kv.put": ({ kv }) => kv.put("other", "1"),
  "kv.putJson": ({ kv }) => kv.putJson("other", 1),
  "kv.putMany": ({ kv }) => kv.putMany([["other", "1"]]),
  "kv.append": ({ kv }) => kv.append("other", "1"),
  "kv.increment": ({ kv }) => kv.increment("other"),
  "kv.expire": ({ kv }) => kv.expire("other", { ttlMs: null }),
  "kv.delete": ({ kv }) => kv.delete("other", { ifVersion: null }),
  "kv.deleteMany": ({ kv }) => kv.deleteMany(["other"]),
  "kv.deletePrefix": ({ kv }) => kv.deletePrefix("rows~"),
  "kv.transaction that only writes": ({ kv }) => kv.transaction((own) => own.put("other", "1")),
  "kv.lock": async ({ kv }) => (await kv.lock("lock")).release(),
  "users.insert": ({ users }) => users.insert({ email: "new" }),
  "users.insertMany": ({ users }) => users.insertMany([{ email: "new" }]),
  "users.put": ({ users }) => users.put({ id: "ann", email: "new" }),
  "users.update": ({ users }) => users.update("ann", { email: "new" }),
  "users.upsert": ({ users }) => users.upsert("email", { email: "ann" }, { insert: { email: "ann" }, update: {} }),
  "users.delete": ({ users }) => users.delete("ann"),
  "users.clear": ({ users }) => users.clear(),
  "users.prepare": ({ kv }) => prepared({ ...INDEXES, indexes: { all: {} } }, kv),
  "users.prune": ({ users }) => users.prune(),
  "users.rewrite": ({ users }) => users.rewrite(),
  "users.repair": ({ users }) => users.repair(),
  "stream.add": ({ stream }) => stream.add(1),
  "stream.delete": ({ stream }) => stream.delete(),
};

/** They send no read. */
export const LOCAL_METHODS = [
  "kv.prefix",
  "kv.collection",
  "kv.stream",
  "kv.isReachable",
  "kv.close",
  "users.tenant",
  "stream.name",
  "map.onChange",
  "map.waitFor",
  "map.ageMs",
  "map.error",
  "map.close",
];
