// A transaction meets its limit of checked keys while it reads, and commits up to that limit.
import { expect, test } from "vitest";
import type { KvError, Transaction } from "../../../../shared/client/client.ts";
import { ATOMIC_CHECKED_KEYS_MAX as MAX } from "../../../../shared/limits.ts";
import { toArray } from "../../../support/to-array.ts";
import { kv, names, prepared, schemaOf, useStore } from "../collections/users.ts";

useStore();

/** Yields once for each key or record that it has read. */
type Reader = (tx: Transaction, count: number) => AsyncIterable<unknown>;

interface Kind {
  /** The most that commits, as in release 0.9.0. */
  readonly most: number;
  readonly code: string;
  readonly setUp: () => Promise<Reader>;
}

const KEYS = names(2 * MAX).map((name) => `p~${name}`);
const PAGE_KEYS = 100;

function oneByOne(read: (tx: Transaction, key: string) => Promise<unknown>): Reader {
  return async function* (tx, count) {
    for (const key of KEYS.slice(0, count)) yield await read(tx, key);
  };
}

async function scanning(options: { readonly values: boolean; readonly pageKeys: number }): Promise<Reader> {
  await kv.putMany(KEYS.map((key) => [key, "v"]));
  return (tx, limit) => tx.scan({ prefix: "p~", limit, pageKeys: options.pageKeys, values: options.values as false });
}

const KINDS: Readonly<Record<string, Kind>> = {
  gets: { most: MAX, code: "BAD_REQUEST", setUp: () => Promise.resolve(oneByOne((tx, key) => tx.get(key))) },
  values: { most: MAX - 10, code: "TOO_LARGE", setUp: () => scanning({ values: true, pageKeys: PAGE_KEYS }) },
  pages: { most: MAX, code: "TOO_LARGE", setUp: () => scanning({ values: false, pageKeys: 1 }) },
  "records of an index": {
    most: MAX - 12,
    code: "TOO_LARGE",
    async setUp() {
      const users = await prepared({ indexes: { all: {} } });
      await users.insertMany(names(2 * MAX).map((id) => ({ id })));
      return async function* (tx, count) {
        let after: string | undefined;
        for (let left = count; left > 0; left -= PAGE_KEYS) {
          const page = await users.list("all", {}, { tx, after, limit: Math.min(left, PAGE_KEYS) });
          yield* page.items;
          after = page.next;
        }
      };
    },
  },
  // Each also guesses the spelling that the schema would store.
  "lookups with guesses": {
    most: MAX - 1,
    code: "BAD_REQUEST",
    async setUp() {
      const schema = schemaOf((value) => ({ ...value, email: String(value["email"]).toLowerCase() }));
      const users = await prepared({ schema, unique: { email: ["email"] } });
      return oneByOne((tx, key) => users.find("email", { email: key.toUpperCase() }, { tx }));
    },
  },
};

test.for(Object.entries(KINDS))("%s commit up to the limit, and no further", async ([, { most, code, setUp }]) => {
  const read = await setUp();
  const commit = (count: number): Promise<string> =>
    kv
      .transaction(async (tx) => {
        await toArray(read(tx, count)).catch(() => {});
        tx.increment("commits");
        return "ok";
      })
      .catch((error: KvError) => error.code);
  expect([await commit(most), await commit(most + 1), await commit(2 * MAX)]).toEqual(["ok", code, code]);
  expect((await kv.get("commits"))?.text()).toBe("1");
});

test.for(Object.entries(KINDS))("%s are refused soon after the limit", async ([, { code, setUp }]) => {
  const read = await setUp();
  const held: unknown[] = [];
  const reading = kv.transaction(async (tx) => {
    for await (const item of read(tx, 2 * MAX)) held.push(item);
  });
  await expect(reading).rejects.toMatchObject({ code, outcome: "failed" });
  expect(held.length).toBeLessThanOrEqual(MAX + 1);
});
