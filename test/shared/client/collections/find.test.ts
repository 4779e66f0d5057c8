// When `find` reads the definition (I5), and how records are compared with a query (I4).
import fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { DEFINITION_TRUSTED_MS } from "../../../../shared/limits.ts";
import { timeSource } from "../../../../shared/process/time-source.ts";
import { afterGets, declared, EMAIL, fill, kv, prepared, useStore } from "./users.ts";

useStore();

const ANN = ["email", { email: "ann" }] as const;

afterEach(() => vi.restoreAllMocks());

/**
 * It has just confirmed the definition. `readsOf` names the kinds of keys that a call gets.
 * @param clock Stops the time, at its `nowMs`.
 */
async function afterFirstFind(clock?: { nowMs: number }) {
  await fill(await prepared({ unique: EMAIL }), ["ann"]);
  if (clock) {
    clock.nowMs = Math.ceil(timeSource.monotonicMs());
    vi.spyOn(timeSource, "monotonicMs").mockImplementation(() => clock.nowMs);
  }
  const kinds: string[] = [];
  const client = afterGets(async (key) => kinds.push(/definition|email|record/.exec(key)?.[0] ?? key));
  const users = declared({ unique: EMAIL }, client);
  await users.find(...ANN);
  const readsOf = async (call: () => Promise<unknown>) => {
    kinds.length = 0;
    await call();
    return kinds.toSorted().join(" ");
  };
  return { client, users, readsOf };
}

test("hits read the definition once a second", async () => {
  const clock = { nowMs: 0 };
  const { users, readsOf } = await afterFirstFind(clock);
  const reads = [];
  for (const ms of [0, DEFINITION_TRUSTED_MS - 1, 1, 0]) {
    clock.nowMs += ms;
    reads.push(await readsOf(() => users.find(...ANN)));
  }
  expect(reads).toEqual(["email record", "email record", "definition email record", "email record"]);
});

test("a miss and a transaction always read the definition", async () => {
  const { client, users, readsOf } = await afterFirstFind({ nowMs: 0 });
  expect(await readsOf(() => users.find("email", { email: "bob" }))).toBe("definition email");
  const inTransaction = () => client.transaction((tx) => users.find(...ANN, { tx }));
  expect(await readsOf(inTransaction)).toBe("definition email record");
});

test("a transaction conflicts with the drop of the index that its find has used", async () => {
  const { client, users } = await afterFirstFind();
  const transaction = client.transaction(async (tx) => {
    await users.find(...ANN, { tx });
    await client.outside(() => declared({}).prune());
    tx.put("login", "ann");
  });
  await expect(transaction).rejects.toMatchObject({ code: "NOT_READY" });
});

test("within that second, find notices an index that is dropped, or built again", async () => {
  const { users } = await afterFirstFind();
  await declared({}).prune();
  await expect(users.find(...ANN)).rejects.toMatchObject({ code: "NOT_READY" });
  await prepared({ unique: EMAIL });
  expect(await users.find(...ANN)).toMatchObject({ id: "ann" });
});

test.each([{ timeoutMs: 50_000 }, { signal: new AbortController().signal }, {}])(
  "each read of a find is at quorum, with the caller's limits %o",
  async (limits) => {
    const { client, users } = await afterFirstFind();
    const get = vi.spyOn(client, "get");
    await users.find(...ANN, limits);
    expect(get.mock.calls.length).toBeGreaterThanOrEqual(2);
    for (const [, options] of get.mock.calls) expect(options).toEqual({ consistency: "quorum", ...limits });
  },
);

test("records that were changed behind their entries count only if they still have the values", async () => {
  const by = [{ field: "city", ignoreCase: true }, "zip"];
  const users = await prepared({ unique: { own: [...by, "own"] }, indexes: { place: { by } } });
  const ids = ["a", "b", "c"];
  const wanted = { city: "Rome", zip: 1 };
  await users.insertMany(ids.map((id) => ({ id, own: id, ...wanted })));
  const place = fc.record({
    city: fc.constantFrom("Rome", "Rome", "ROME", "Oslo", ["Oslo", "rome"], null, undefined),
    zip: fc.constantFrom(1, 1, "1", 2, [1], [2]),
  });
  const property = fc.asyncProperty(fc.tuple(place, place, place), async (places) => {
    const records = places.map((fields, at) => ({ id: ids[at], own: ids[at], ...fields }));
    for (const record of records) await kv.putJson(`users::record:${record.id}`, record);
    const members = records.filter(({ city, zip }) => /rome/i.test(String(city)) && [zip].flat().includes(1));
    const found = await Promise.all(ids.map((own) => users.find("own", { ...wanted, own })));
    expect(found.filter(Boolean)).toEqual(members);
    expect((await users.list("place", wanted)).items).toEqual(members);
  });
  await fc.assert(property, { numRuns: 60 });
});
