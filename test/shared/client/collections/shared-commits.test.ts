// Writes that assume their reads, and concurrent writes of one record that share a commit.
import { AsyncLocalStorage } from "node:async_hooks";
import fc from "fast-check";
import { expect, test, vi } from "vitest";
import { DEFINITION_COPIES, definitionKey, rootOf } from "../../../../shared/client/collections/model/format.ts";
import { type ErrorCode, KvError } from "../../../../shared/errors.ts";
import type { Fields } from "../../../../shared/json.ts";
import { LONG } from "../../../support/long.ts";
import {
  aroundCommits,
  declared,
  EMAIL,
  fill,
  kv,
  names,
  prepared,
  stored,
  UNIQUE,
  type Users,
  useStore,
} from "./users.ts";

useStore();

const COPIES = Array.from({ length: DEFINITION_COPIES }, (_, copy) => definitionKey(rootOf("users"), copy));
const bump = ({ runs = 0 }: Fields): Fields => ({ runs: Number(runs) + 1 });
const endOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => (error as KvError).code);

/** A collection with the record `a`, whose first commits fail with the codes. */
async function counting(...codes: ErrorCode[]): Promise<{ users: Users; commits: () => number }> {
  await (await prepared({})).insert({ id: "a" });
  let commits = 0;
  const client = aroundCommits(async (commit) => {
    const code = codes[commits++];
    if (code === undefined) return await commit();
    if (code === "LOST") await commit();
    throw new KvError(code, "planted");
  });
  return { users: declared({}, client), commits: () => commits };
}

test("an insert reads nothing, and one insert pays for a changed definition", async () => {
  const users = await prepared(UNIQUE);
  const get = vi.spyOn(kv, "get");
  for (const email of names(33)) await users.insert({ email });
  expect(get).not.toHaveBeenCalled();
  const later = await prepared({ indexes: { all: {} } });
  await users.insert({ email: "first" });
  get.mockClear();
  await users.insert({ email: "second" });
  expect(get).not.toHaveBeenCalled();
  expect(await later.count("all", {})).toBe(35);
});

/** As a restore or an import does: each copy keeps its text, and gets a version of its own. */
async function restoreDefinition(): Promise<void> {
  for (const key of COPIES) await kv.put(key, (await kv.get(key))!.text());
}

/** How many updates run twice, if each copy of the definition is used three times. */
async function repeatedRuns(users: Users, writers = 1): Promise<number> {
  let repeated = 0;
  const update = async (id: string): Promise<void> => {
    let runs = 0;
    await users.update(id, ({ rank }: Fields) => {
      runs++;
      return { rank: Number(rank) + 1 };
    });
    repeated += runs - 1;
  };
  for (let done = 0; done < 3 * COPIES.length; done += writers) await Promise.all(names(writers).map(update));
  return repeated;
}

test.each([1, 4])("%d writers learn the versions of a restored definition, and prepare at once", async (writers) => {
  const running = await prepared(UNIQUE);
  await fill(running, names(writers));
  await restoreDefinition();
  for (const users of [running, declared(UNIQUE)]) {
    expect(await repeatedRuns(users, writers)).toBeLessThanOrEqual(2 * writers);
    expect(await repeatedRuns(users, writers)).toBe(0);
  }
  expect(await repeatedRuns(await prepared(UNIQUE), writers)).toBe(0);
});

test("one write pays for a definition that a commit has replaced with the same text", async () => {
  await fill(await prepared(UNIQUE), names(1));
  const users = await prepared(UNIQUE);
  expect(await repeatedRuns(users)).toBe(0);
  const commit = kv.atomic();
  for (const key of COPIES) commit.put(key, (await kv.get(key))!.text());
  await commit.commit();
  expect(await repeatedRuns(users)).toBe(1);
});

test("a write is not refused for a definition that it has only remembered", async () => {
  await prepared({});
  const users = declared(UNIQUE);
  const upsert = () => users.upsert("email", { email: "a" }, { insert: { email: "a" }, update: {} });
  expect(await endOf(upsert())).toBe("NOT_READY");
  await prepared(UNIQUE);
  expect(await upsert()).toMatchObject({ email: "a" });
});

test("concurrent writes of one record end as if each had awaited the one before", async () => {
  const users = await prepared({ unique: EMAIL, indexes: { tags: { by: ["tags"], sort: ["runs"] } } });
  const writes: ((records: ReturnType<Users["tenant"]>) => Promise<unknown>)[] = [
    (records) => records.insert({ id: "a", email: "new" }),
    (records) => records.put({ id: "a", tags: names(49) }),
    (records) => records.put({ id: "a", email: "gone" }, { expiresAt: new Date(1) }),
    (records) => records.update("a", bump),
    (records) => records.update("a", { email: "taken" }),
    (records) => records.update("a", { email: "free" }),
    (records) => records.update("a", () => ({ runs: Number.NaN })),
    (records) => records.update("a", bump, { signal: AbortSignal.abort() }),
    (records) => records.delete("a"),
  ];
  let tenants = 0;
  const run = async (program: typeof writes, awaitsEach: boolean): Promise<unknown> => {
    const name = `t${tenants++}`;
    await users.tenant(name).insert({ id: "b", email: "taken" });
    const ends: Promise<unknown>[] = [];
    for (const write of program) {
      ends.push(endOf(write(users.tenant(name))));
      if (awaitsEach) await ends.at(-1);
    }
    const results = await Promise.all(ends);
    return [results, JSON.parse(JSON.stringify(await stored(`users:${name}:`)).replaceAll(`:${name}:`, ""))];
  };
  const programs = fc.array(fc.constantFrom(...writes), { minLength: 6 });
  const property = fc.asyncProperty(programs, async (program) => {
    expect(await run(program, false)).toEqual(await run(program, true));
  });
  await fc.assert(property, { numRuns: LONG ? 500 : 15 });
});

test("fifty updates share one commit, each in its caller's asynchronous context", async () => {
  const { users, commits } = await counting();
  const request = new AsyncLocalStorage<string>();
  const update = () => users.update("a", () => ({ by: request.getStore() }));
  const records = await Promise.all(names(50).map((name) => request.run(name, update)));
  request.disable();
  expect([records, commits()]).toEqual([names(50).map((by) => ({ id: "a", by })), 1]);
});

test.each([{ timeoutMs: 60_000 }, { signal: new AbortController().signal }, { ttlMs: 86_400_000 }])(
  "a write with %o has a commit of its own, in its place",
  async (own) => {
    const { users, commits } = await counting();
    const records = await Promise.all([{}, {}, own, {}, {}].map((options) => users.update("a", bump, options)));
    expect([records.map((record) => record?.["runs"]), commits()]).toEqual([[1, 2, 3, 4, 5], 3]);
  },
);

test("an unknown outcome reaches all writes of that commit, and no later one", async () => {
  const { users } = await counting("LOST");
  const ends = await Promise.all(names(65).map(() => endOf(users.update("a", bump))));
  expect(ends).toEqual([...names(64).fill("LOST"), { id: "a", runs: 65 }]);
});

test("after a refused commit, each write gets its own answer", async () => {
  const { users } = await counting("DISK_FULL", "DISK_FULL");
  const ends = await Promise.all([users.update("a", bump), users.delete("a")].map(endOf));
  expect(ends).toEqual(["DISK_FULL", { found: true }]);
});

test("clear has not failed if a delete's answer was lost, and its retry is refused", async () => {
  const { users } = await counting("LOST", "FORBIDDEN");
  await expect(users.clear()).rejects.toMatchObject({ outcome: "unknown" });
  expect(await users.get("a")).toBeNull();
});

test("prepare has not failed if its commit has timed out, and the retry is refused", async () => {
  const { users } = await counting("TIMEOUT", "FORBIDDEN");
  await kv.delete("users:definition~01");
  await expect(users.prepare()).rejects.toMatchObject({ outcome: "unknown" });
});
