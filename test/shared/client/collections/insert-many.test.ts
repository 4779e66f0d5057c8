// `insertMany`: its batches, and what its errors say about the stored records.
import { getEventListeners } from "node:events";
import { PassThrough } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import { Atomic } from "../../../../shared/client/transactions/atomic.ts";
import { KvError } from "../../../../shared/errors.ts";
import type { Fields } from "../../../../shared/json.ts";
import { ATOMIC_BATCH_KEYS } from "../../../../shared/limits.ts";
import { PATIENT } from "../../../support/patient.ts";
import { toArray } from "../../../support/to-array.ts";
import { aroundCommits, declared, names, prepared, UNIQUE, type Users, useStore } from "./users.ts";

useStore();

const people = (count: number): Fields[] => names(count).map((id) => ({ id, email: id }));
const errorOf = async (call: Promise<unknown>): Promise<KvError> =>
  (await call.catch((error: unknown) => error)) as KvError;

async function storedIn(users: Users): Promise<string[]> {
  return (await toArray(users.all())).map(({ id }) => String(id)).sort();
}

function reportedBy({ details }: KvError): string[] {
  return [...names(Number(details["inserted"])), ...(details["storedIds"] as string[])];
}

test("it stores and indexes all records, reads only a little ahead, and leaves no listener", async () => {
  const users = await prepared(UNIQUE);
  const { signal } = new AbortController();
  let [progress, aheadMax] = [0, 0];
  function* reusing(): Generator<Fields> {
    const record = { email: "" };
    for (const [at, email] of names(600).entries()) {
      aheadMax = Math.max(aheadMax, at - progress);
      yield Object.assign(record, { email });
    }
  }
  const acme = users.tenant("acme");
  const result = await acme.insertMany(reusing(), { signal, onProgress: ({ records }) => (progress = records) });
  expect([result, progress, await acme.count("rank", { rank: 3 })]).toEqual([{ inserted: 600 }, 600, 600]);
  expect(aheadMax).toBeLessThan(400);
  expect([await users.insertMany([]), getEventListeners(signal, "abort")]).toEqual([{ inserted: 0 }, []]);
});

test("commits are bounded in bytes, and in keys also with arrays in undeclared indexes", async () => {
  const tagged = await prepared({ indexes: { tags: { by: ["tags"] } } });
  const put = vi.spyOn(Atomic.prototype, "put");
  onTestFinished(() => put.mockRestore());
  await declared({}).insertMany(names(7).map(() => ({ tags: names(50) })));
  const { contexts } = put.mock;
  const sizes = [...new Set(contexts)].map((commit) => contexts.filter((one) => one === commit).length);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(ATOMIC_BATCH_KEYS);
  await tagged.insertMany(names(3).map(() => ({ text: "語".repeat(300_000) })));
  expect([await tagged.count(), await tagged.count("tags", { tags: "n0049" })]).toEqual([10, 7]);
});

test.each([
  ["CONDITION_FAILED", { id: "late", email: "N0049" }],
  ["CONDITION_FAILED", { id: "n0000", email: "other" }],
  ["INVALID_VALUE", { id: "late" }],
  ["TOO_LARGE", { id: "x".repeat(2_000), email: "other" }],
])("it stops at %s, and names exactly the stored records", async (code, refused) => {
  const users = await prepared(UNIQUE);
  const error = await errorOf(users.insertMany(people(130).with(50, refused)));
  expect(error).toMatchObject({ code, details: { id: refused.id, inserted: 50, unknownIds: [] } });
  expect(error.message).toContain("has stored the first 50 of");
  expect(await storedIn(users)).toEqual(reportedBy(error));
});

test("a commit with an unknown outcome decides the error, and names its records", async () => {
  const users = await prepared(UNIQUE);
  let commits = 0;
  let onThird = (): void => {};
  const third = new Promise<void>((resolve) => (onThird = resolve));
  const client = aroundCommits(async (commit) => {
    const number = ++commits;
    if (number === 3) onThird();
    await third;
    if (number === 1) throw new KvError("DISK_FULL", "full");
    const committed = await commit();
    if (number === 2) throw new KvError("LOST", "lost");
    return committed;
  });
  const error = await errorOf(declared(UNIQUE, client).insertMany(people(3 * 42)));
  const unknown = error.details["unknownIds"] as string[];
  expect([error.code, unknown.length, reportedBy(error).length]).toEqual(["LOST", 42, 42]);
  expect(await storedIn(users)).toEqual([...unknown, ...reportedBy(error)].sort());
});

test("if the source throws, all that it has yielded is stored", async () => {
  const users = await prepared(UNIQUE);
  const broken = new SyntaxError("line 51");
  async function* lines(): AsyncGenerator<Fields> {
    yield* people(50);
    throw broken;
  }
  expect(await errorOf(users.insertMany(lines()))).toBe(broken);
  expect(await storedIn(users)).toEqual(names(50));
});

test("the records of a silent source are stored, and a signal ends the wait for more", async () => {
  const users = await prepared(UNIQUE);
  const source = new PassThrough({ objectMode: true });
  source.write({ email: "ann" });
  const stop = new AbortController();
  const error = await errorOf(users.insertMany(source, { signal: stop.signal, onProgress: () => stop.abort() }));
  expect(error).toMatchObject({ code: "CANCELLED", details: { aborted: true, inserted: 1 } });
});

test("close waits for an array, and stops an endless stream", async () => {
  const client = await open(":memory:", PATIENT);
  const users = await prepared(UNIQUE, client);
  async function* endless(): AsyncGenerator<Fields> {
    for (let at = 0; ; at++) yield { email: `${at}` };
  }
  const calls = Promise.allSettled([users.insertMany(people(100)), users.insertMany(endless())]);
  await client.close();
  const stopped = { code: "SHUTTING_DOWN", details: { inserted: 0 } };
  expect(await calls).toMatchObject([{ value: { inserted: 100 } }, { reason: stopped }]);
});

test("it refuses what is no iterable of records, a tx, and an unprepared collection", async () => {
  const users = declared({});
  for (const source of [undefined, "ab", { id: "a" }, Promise.resolve([]), [null]])
    await expect(users.insertMany(source)).rejects.toMatchObject({ code: "BAD_REQUEST" });
  await expect(users.insertMany([], { tx: {} } as object)).rejects.toThrow('cannot have "tx"');
  await expect(users.insertMany([{}])).rejects.toMatchObject({ code: "NOT_READY", details: { inserted: 0 } });
});

test("its error does not say that nothing was changed", async () => {
  const users = await prepared({});
  await expect(users.insertMany([{ id: "a" }, { id: "a" }])).rejects.toThrow(/first 1 of .* which is unique$/);
});
