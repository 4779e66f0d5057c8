// Zero, false, null and the empty text are values like any other, also as options. Only the empty
// key does not exist, although a store may have a key that equals a client's prefix.
import { describe, expect, test } from "vitest";
import type { Entry, KvClient, KvError, Transaction } from "../../../../shared/client/client.ts";
import { firstOf } from "../../../support/first-of.ts";
import { toArray } from "../../../support/to-array.ts";
import { idsOf, prepared } from "../collections/users.ts";
import { useStore } from "../transactions/stores.ts";

const FALSY = [0, false, "", null];

/** Each gives all entries of a client whose prefix ends in `~`. */
const LISTINGS: Record<string, (kv: KvClient) => Promise<readonly (Entry | null)[] | undefined>> = {
  scan: (kv) => toArray(kv.scan({ values: true })),
  "scan with a limit": (kv) => toArray(kv.scan({ values: true, limit: 1, pageKeys: 1 })),
  "scan in reverse": (kv) => toArray(kv.scan({ values: true, reverse: true, pageKeys: 1 })),
  scanPage: async (kv) => (await kv.scanPage({ values: true })).entries,
  "tx.scan": (kv) => kv.transaction((tx) => toArray(tx.scan({ values: true, pageKeys: 1 }))),
  "tx.scan in reverse": (kv) => kv.transaction((tx) => toArray(tx.scan({ values: true, reverse: true }))),
  watchQuery: (kv) => firstOf(kv.watchQuery((tx) => toArray(tx.scan({ values: true })))),
  watch: async (kv) => [(await firstOf(kv.watch())).entry],
  async live(kv) {
    using copy = await kv.live();
    return [...copy.values()];
  },
};

describe.each(["open", "an application's token"] as const)("on %s", (kind) => {
  const fresh = useStore(kind);

  test("every listing has a key of one character with an empty value, and not the prefix itself", async () => {
    const outer = fresh();
    const kv = outer.prefix("p~");
    for (const key of ["p", "p~", "p~\0", "q"]) await outer.put(key, "");
    for (const [name, list] of Object.entries(LISTINGS)) {
      const pairs = (await list(kv))?.map((entry) => [entry?.key, entry?.text()]);
      expect.soft(pairs, name).toEqual([["\0", ""]]);
    }
    expect(await toArray(kv.scan())).toEqual(["\0"]);
    expect(await kv.count({ prefix: "" })).toEqual({ count: 1 });
    expect([await kv.count({ prefix: "", to: "" }), await toArray(kv.scan({ to: "" }))]).toEqual([{ count: 0 }, []]);
  });

  test("a later change of the prefix itself is not delivered, and an empty value is no delete", async () => {
    const outer = fresh();
    const kv = outer.prefix("p~");
    using copy = await kv.live();
    using watch = kv.watch({ since: "now" });
    const results = kv.watchQuery((tx) => toArray(tx.scan()));
    await Promise.all([watch.ready, results.next()]);
    await outer.put("p~", "1");
    await copy.waitFor(await kv.put("a", ""));
    const change = await firstOf(watch);
    expect([change.key, change.entry?.text()]).toEqual(["a", ""]);
    expect([[...copy.keys()], await firstOf(results)]).toEqual([["a"], ["a"]]);
  });

  test("an empty value and a zero count as conditions, bounds and steps", async () => {
    const kv = fresh();
    await kv.put("n", "0");
    const withoutEffect = [
      () => kv.put("n", "1", { ifValue: "" }),
      () => kv.delete("n", { ifValue: "" }),
      () => kv.atomic().put("n", "1", { ifValue: "" }).commit(),
      () => kv.transaction((tx) => tx.put("n", "1", { ifValue: "" })),
      () => kv.increment("n", 0),
      () => kv.increment("n", 1, { max: 0 }),
      () => kv.increment("n", -1n, { min: 0n }),
      () => kv.atomic().increment("n", 0).commit(),
      () => kv.atomic().increment("n", 1, { max: 0 }).commit(),
      () => kv.transaction((tx) => tx.increment("n", 0)),
      () => kv.transaction((tx) => tx.increment("n", -1, { min: 0 })),
    ];
    for (const call of withoutEffect) {
      await call().catch(({ code }: KvError) => expect(code).toMatch(/CONDITION_FAILED|OUT_OF_BOUNDS/));
      expect((await kv.get("n"))?.text(), String(call)).toBe("0");
    }
    await kv.put("n", "");
    expect((await kv.put("n", "1", { ifValue: "", previous: true })).previous).toBe("");
  });

  test("falsy JSON passes through keys, transactions and streams", async () => {
    const kv = fresh();
    const stream = kv.stream("log");
    for (const value of FALSY) {
      await Promise.all([kv.putJson("key", value), stream.add(value)]);
      const copy = async (tx: Transaction): Promise<unknown> => {
        tx.putJson("copy", (await tx.get("key"))?.json());
        tx.add(stream, value);
        return (await tx.get("copy"))?.json();
      };
      expect(await kv.transaction(copy)).toBe(value);
      expect(await firstOf(kv.watchQuery(async (tx) => (await tx.get("copy"))?.json()))).toBe(value);
    }
    const messages = await toArray(stream.read({ after: 0, wait: false }));
    expect(messages.map(({ value }) => value)).toEqual(FALSY.flatMap((value) => [value, value]));
    expect(await toArray(stream.read({ last: 0, wait: false }))).toEqual([]);
  });
});

describe("in a collection", () => {
  const fresh = useStore("open");

  test.each(FALSY)("every write can set a field to %j, and its indexes find the record", async (value) => {
    const kv = fresh();
    const users = await prepared({ indexes: { field: { by: ["field"] } }, unique: { email: ["email"] } }, kv);
    const old = { id: "a", email: "a", field: "old" };
    const patch = { field: value };
    const writes = [
      (options: object) => users.update("a", patch, options),
      (options: object) => users.update("a", () => patch, options),
      (options: object) => users.update("a", (record: object) => ({ ...record, ...patch }), options),
      (options: object) => users.upsert("email", { email: "a" }, { insert: old, update: patch }, options),
      (options: object) => kv.transaction((tx) => users.update("a", patch, { ...options, tx })),
    ];
    await users.insertMany(FALSY.filter((other) => other !== value).map((field) => ({ field })));
    for (const write of writes)
      for (const ignoreUndefined of [undefined, false, true]) {
        await users.put(old);
        expect(await write({ ignoreUndefined })).toEqual({ ...old, ...patch });
        expect((await users.list("field", patch)).items).toEqual([{ ...old, ...patch }]);
      }
  });

  test.each([0, false, ""])("%j is a default, a bound and a unique value", async (value) => {
    const users = await prepared(
      {
        indexes: { own: { sort: ["own"] }, lacking: { by: [{ field: "no", default: value }] } },
        unique: { key: ["own"] },
      },
      fresh(),
    );
    await users.insertMany([
      { id: "a", own: value },
      { id: "b", own: null },
    ]);
    expect(idsOf(await users.list("lacking", { no: value }))).toEqual(["a", "b"]);
    expect(idsOf(await users.list("own", {}, { from: value }))).toEqual(["a"]);
    expect(idsOf(await users.list("own", {}, { to: value }))).toEqual([]);
    expect(await users.find("key", { own: value })).toMatchObject({ id: "a" });
    await expect(users.insert({ own: value })).rejects.toMatchObject({ code: "CONDITION_FAILED" });
  });
});
