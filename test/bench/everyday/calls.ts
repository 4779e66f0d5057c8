// The everyday calls of an application, on `open` and on SQLite. They run in the load process, one
// at a time, and check their answers.
//
// Beside the values, there are sorted lists with a key for each value, as in a secondary index.
import assert from "node:assert/strict";
import { seededRandom } from "../../support/random.ts";
import type { EverydayOrder, Measured } from "../load/load-process.ts";
import { KEYS, keyOf, VALUE_BYTES } from "../load/workload.ts";
import type { Pair } from "../systems/sqlite-driver.ts";
import { type Notify, repeat } from "./repeat.ts";
import { type EverydayStore, openEverydayStore } from "./stores.ts";

const LIST_KEYS = 1_000;
const LISTS = KEYS / LIST_KEYS;
const PAGE_KEYS = 20;
const ORDERS_BY_TIME = "orders:all~";

const random = seededRandom(1);
let writes = 0;

export const below = (count: number): number => Math.floor(random() * count);
const listOf = (number: number): string => `list:${number}~`;
const placeOf = (number: number): string => String(number).padStart(9, "0");
/** SQLite skips the sync if no byte changes. */
const newValue = (): string => String(++writes).padEnd(VALUE_BYTES, "v");

function* firstPairs(): Iterable<Pair> {
  for (let number = 0; number < KEYS; number++) {
    yield [keyOf(number), newValue()];
    yield [`${listOf(number % LISTS)}${placeOf(Math.floor(number / LISTS))}/${keyOf(number)}`, ""];
  }
}

/** An order, and its keys in three indexes. */
function newOrder(): readonly [Pair, Pair, Pair, Pair] {
  const id = placeOf(writes);
  return [
    [`order:${id}`, newValue()],
    [ORDERS_BY_TIME + id, ""],
    [`orders:user ${below(1_000)}~${id}`, ""],
    [`orders:state ${below(4)}~${id}`, ""],
  ];
}

function scanOfPage(store: EverydayStore): ReturnType<EverydayStore["scan"]> {
  return store.scan(listOf(below(LISTS)), placeOf(below(LIST_KEYS - PAGE_KEYS)), PAGE_KEYS);
}

/** By the name of their row. The reads come first, while all keys are in the table. */
export const CALLS = {
  get: async (store) => assert.equal((await store.get(keyOf(below(KEYS))))?.length, VALUE_BYTES),
  "scan of 20": async (store) => assert.equal((await scanOfPage(store)).length, PAGE_KEYS),
  "scan of 1,000": async (store) =>
    assert.equal((await store.scan(listOf(below(LISTS)), "", 2 * LIST_KEYS)).length, LIST_KEYS),
  "scan of 20, then getMany": async (store) => {
    const keys = (await scanOfPage(store)).map((key) => key.slice(key.indexOf("/") + 1));
    assert.equal((await store.getMany(keys))[PAGE_KEYS - 1]?.length, VALUE_BYTES);
  },
  "count of 1,000": async (store) => assert.equal(await store.count(listOf(below(LISTS))), LIST_KEYS),
  put: async (store) => await store.put(keyOf(below(KEYS)), newValue()),
  "read-modify-write in a transaction": async (store) => await store.replace(keyOf(below(KEYS)), newValue()),
  "commit of four keys": async (store) => await store.commit(newOrder()),
  "commit of four keys, then a get and a scan": async (store) => {
    const order = newOrder();
    const [[key, value], [keyByTime]] = order;
    await store.commit(order);
    assert.equal(await store.get(key), value);
    assert.equal((await store.scanBack(ORDERS_BY_TIME, PAGE_KEYS))[0], keyByTime);
  },
} satisfies Record<string, (store: EverydayStore) => Promise<unknown>>;

export type Call = keyof typeof CALLS;

/** A load process has one. */
let filled: EverydayStore | undefined;

/** The first order fills the store. */
export async function measureCall({ target, call, ms }: EverydayOrder, notify: Notify): Promise<Measured> {
  if (!filled) {
    filled = await openEverydayStore(target);
    await filled.fill(firstPairs());
  }
  const store = filled;
  return await repeat(() => CALLS[call as Call](store), ms, notify);
}
