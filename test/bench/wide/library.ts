// The rows of the client library, beside etcd's gRPC.
import type { KvClient } from "../../../shared/client/client.ts";
import { toArray } from "../../support/to-array.ts";
import {
  checkAnswer,
  checkSet,
  countText,
  type DataSet,
  FEW,
  keysOf,
  LARGE_BYTES,
  type Pair,
  pairsOf,
  valueFor,
} from "./data.ts";
import { type Job, type Sides, type Task, task } from "./task.ts";

/** What REST offers, too. */
export interface Keys {
  put(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<string | undefined>;
  scan(prefix: string): Promise<string[]>;
}

export interface Library extends Keys {
  putMany(pairs: readonly Pair[]): Promise<unknown>;
  /** Starts a watch, and ends it once it has the existing keys. @returns those */
  watch(prefix: string, existing: number): Promise<string[]>;
  /** @returns how many keys it has deleted */
  deletePrefix(prefix: string): Promise<number>;
}

/** A watch that lacks a key would wait for ever. */
const WATCH_MS_MAX = 60_000;

export function libraryOfHoldfast(kv: KvClient): Library {
  return {
    put: (key, value) => kv.put(key, value),
    get: async (key) => (await kv.get(key))?.text(),
    scan: (prefix) => toArray(kv.scan({ prefix })),
    putMany: (pairs) => kv.putMany(pairs),
    deletePrefix: (prefix) => kv.deletePrefix(prefix),
    watch: async (prefix, existing) => {
      const keys: string[] = [];
      for await (const { key } of kv.watch({ prefix, signal: AbortSignal.timeout(WATCH_MS_MAX) }))
        if (keys.push(key) === existing) break;
      return keys;
    },
  };
}

export function libraryTasks(sides: Sides<Library>, data: DataSet): Task[] {
  return [
    task(`library: scan ${FEW} keys by prefix`, sides, (client) => listingUsers(data, (prefix) => client.scan(prefix))),
    task(`library: scan ${FEW} keys of a partition`, sides, async (client) => {
      const keys = keysOf("cart~", FEW);
      await client.putMany(pairsOf(keys));
      return { call: async () => checkSet(await client.scan("cart~"), keys) };
    }),
    task(`library: scan ${countText(data.orders.length)} keys`, sides, (client) => {
      let keys: string[] = [];
      return {
        call: async () => checkAnswer((keys = await client.scan("order:")).length, data.orders.length),
        check: () => checkSet(keys, data.orders),
      };
    }),
    task(`library: start watching ${FEW} keys`, sides, (client) =>
      listingUsers(data, (prefix) => client.watch(prefix, FEW)),
    ),
    ...[FEW, data.orders.length / 2].map((count) =>
      task(`library: \`deletePrefix\`, ${countText(count)} keys`, sides, (client) => deleting(client, count)),
    ),
    task("library: put 100 kB", sides, (client) => putting(client, LARGE_BYTES)),
    task("library: get 100 kB", sides, (client) => getting(client, LARGE_BYTES)),
  ];
}

export function listingUsers(data: DataSet, list: (prefix: string) => Promise<string[]>): Job {
  return {
    call: async () => {
      const prefix = data.nextPrefix();
      checkSet(await list(prefix), keysOf(prefix, FEW));
    },
  };
}

export function putting(client: Keys, bytes: number): Job {
  let puts = 0;
  return {
    call: async () => void (await client.put("written", valueFor(`put.${++puts}`, bytes))),
    check: async () => checkAnswer(await client.get("written"), valueFor(`put.${puts}`, bytes)),
  };
}

export async function getting(client: Keys, bytes: number): Promise<Job> {
  const value = valueFor("read", bytes);
  await client.put("read", value);
  return { call: async () => checkAnswer(await client.get("read"), value) };
}

/** Each call has a new prefix, which has no tombstones yet. */
function deleting(client: Library, count: number): Job {
  let calls = 0;
  const prefix = (): string => `old:${count}:${calls}:`;
  return {
    before: async () => {
      calls++;
      await client.putMany(pairsOf(keysOf(prefix(), count)));
    },
    call: async () => checkAnswer(await client.deletePrefix(prefix()), count),
    check: async () => checkSet(await client.scan(prefix()), []),
  };
}
