// What the everyday calls need of a store, written as a user of `open` or of SQLite would.
import assert from "node:assert/strict";
import type { KvClient } from "../../../shared/client/client.ts";
import { endOfPrefix } from "../../../shared/model/record.ts";
import { openClient, type Target } from "../systems/driver.ts";
import { type Database, databaseOf, type Pair, SELECT, UPSERT } from "../systems/sqlite-driver.ts";

/** SQLite answers synchronously. */
export type Answer<Result> = Result | Promise<Result>;

export interface EverydayStore {
  fill(pairs: Iterable<Pair>): unknown;
  get(key: string): Answer<string | undefined>;
  getMany(keys: readonly string[]): Answer<(string | undefined)[]>;
  scan(prefix: string, from: string, limit: number): Answer<string[]>;
  scanBack(prefix: string, limit: number): Answer<string[]>;
  count(prefix: string): Answer<number>;
  put(key: string, value: string): unknown;
  /** Reads and writes the key in one transaction. */
  replace(key: string, value: string): unknown;
  commit(pairs: readonly Pair[]): unknown;
}

export async function openEverydayStore(target: Target): Promise<EverydayStore> {
  return target.store === "sqlite" ? onSqlite(databaseOf(target)) : onHoldfast(await openClient(target));
}

function onHoldfast(kv: KvClient): EverydayStore {
  const collect = async (scan: AsyncIterable<string>): Promise<string[]> => {
    const keys = [];
    for await (const key of scan) keys.push(key);
    return keys;
  };
  return {
    fill: (pairs) => kv.putMany(pairs),
    get: async (key) => (await kv.get(key))?.text(),
    getMany: async (keys) =>
      (await kv.getMany(keys)).map((result) => (result.status === "fulfilled" ? result.value?.text() : undefined)),
    scan: (prefix, from, limit) => collect(kv.scan({ prefix, from, limit })),
    scanBack: (prefix, limit) => collect(kv.scan({ prefix, reverse: true, limit })),
    count: async (prefix) => (await kv.count({ prefix })).count,
    put: (key, value) => kv.put(key, value),
    replace: (key, value) =>
      kv.transaction(async (tx) => {
        assert.ok((await tx.get(key))?.text());
        tx.put(key, value);
      }),
    commit: (pairs) => commitPairs(kv, pairs),
  };
}

export function commitPairs(kv: KvClient, pairs: readonly Pair[]): Promise<unknown> {
  return pairs.reduce((atomic, [key, value]) => atomic.put(key, value), kv.atomic()).commit();
}

function onSqlite(database: Database): EverydayStore {
  const range = "FROM kv WHERE key >= ? AND key < ?";
  const select = database.prepare(SELECT).pluck();
  const upsert = database.prepare(UPSERT);
  // A bare parameter as the limit would make SQLite plan the statement again for each call.
  const forwards = database.prepare(`SELECT key ${range} ORDER BY key LIMIT +?`).pluck();
  const backwards = database.prepare(`SELECT key ${range} ORDER BY key DESC LIMIT +?`).pluck();
  const count = database.prepare(`SELECT count(*) ${range}`).pluck();
  const get = (key: string): string | undefined => select.get(key) as string | undefined;
  const commit = database.transaction((pairs: Iterable<Pair>) => {
    for (const [key, value] of pairs) upsert.run(key, value);
  });
  return {
    fill: commit,
    get,
    getMany: database.transaction((keys: readonly string[]) => keys.map(get)),
    scan: (prefix, from, limit) => forwards.all(prefix + from, endOfPrefix(prefix), limit),
    scanBack: (prefix, limit) => backwards.all(prefix, endOfPrefix(prefix), limit),
    count: (prefix) => count.get(prefix, endOfPrefix(prefix)) as number,
    put: (key, value) => upsert.run(key, value),
    replace: database.transaction((key: string, value: string) => {
      assert.ok(get(key));
      upsert.run(key, value);
    }),
    commit,
  };
}
