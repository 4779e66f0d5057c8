// What Keyv 5 and 6 do differently with our store: keys, multi-key calls, and errors.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { TestCluster } from "../../../coordinator/testing/cluster.ts";
import { KeyvStore } from "../../../shared/adapters/keyv.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { HAS_PACKAGES, load } from "../packages.ts";
import { startSmallCluster } from "../small-cluster.ts";

interface Keyv {
  get(key: string): Promise<unknown>;
  set(key: string, value: unknown): Promise<boolean>;
  getMany(keys: readonly string[]): Promise<unknown[]>;
  hasMany(keys: readonly string[]): Promise<boolean[]>;
  setMany(entries: readonly object[]): Promise<boolean[]>;
  deleteMany(keys: readonly string[]): Promise<boolean | boolean[]>;
  clear(): Promise<void>;
  on(event: "error", listener: (error: unknown) => void): void;
}

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startSmallCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

function keyvOf(name: string, options: object): Keyv {
  return new (load<{ readonly Keyv: new (options: object) => Keyv }>(name).Keyv)(options);
}

/** Notes the most calls that were in flight together. */
class CountingStore extends KeyvStore {
  most = 0;
  #running = 0;

  override get(key: string): Promise<string | undefined> {
    return this.#count(super.get(key));
  }

  override set(key: string, value: string, ttlMs?: number): Promise<void> {
    return this.#count(super.set(key, value, ttlMs));
  }

  override delete(key: string): Promise<boolean> {
    return this.#count(super.delete(key));
  }

  #count<Result>(call: Promise<Result>): Promise<Result> {
    this.most = Math.max(this.most, ++this.#running);
    return call.finally(() => this.#running--);
  }
}

async function closedStore(): Promise<KeyvStore> {
  const client = await cluster.connect();
  await client.close();
  return new KeyvStore(client);
}

const VERSIONS = [
  { name: "keyv5", stored: ["cache:keyv::keyv:a", "cache:users::users:a"], deleted: false },
  { name: "keyv6", stored: ["cache:a", "cache:users::a"], deleted: [true, false] },
];

describe.skipIf(!HAS_PACKAGES).each(VERSIONS)("$name (test/clients/install brings it)", ({ name, stored, deleted }) => {
  test("its keys are those that earlier releases have stored", async () => {
    const client = kv.prefix(`${name}-keys:`);
    const [plain, users] = [{}, { namespace: "users" }].map((more) =>
      keyvOf(name, { store: new KeyvStore(client), ...more }),
    ) as [Keyv, Keyv];
    await plain.set("a", 1);
    await users.setMany([{ key: "a", value: 2 }]);
    expect((await client.scanPage()).keys.toSorted()).toEqual(stored);
    await users.clear();
    expect([await plain.getMany(["a"]), await users.getMany(["a"])]).toEqual([[1], [undefined]]);
  });

  test("multi-key calls have the results of this version, and the last write of a key wins", async () => {
    const client = kv.prefix(`${name}-results:`);
    const keyv = keyvOf(name, { store: new KeyvStore(client), checkExpired: false });
    const entries = [1, 2, 3].map((value) => ({ key: "a", value, ttl: 3_600_000 }));
    expect(await keyv.setMany(entries)).toEqual([true, true, true]);
    expect((await client.get(String(stored[0])))?.ttlMs).toBeGreaterThan(3_000_000);
    expect(await keyv.getMany(["b", "a"])).toEqual([undefined, 3]);
    expect(await keyv.hasMany(["b", "a"])).toEqual([false, true]);
    expect(await keyv.deleteMany(["a", "b"])).toEqual(deleted);
  });

  test("multi-key calls do not wait for one key at a time", async () => {
    const store = new CountingStore(kv.prefix(`${name}-many:`));
    const keyv = keyvOf(name, { store });
    const keys = Array.from({ length: 600 }, (_, index) => String(index));
    const calls = [
      () => keyv.setMany(keys.map((key) => ({ key, value: key }))),
      async () => expect(await keyv.getMany(keys)).toEqual(keys),
      () => keyv.deleteMany(keys),
    ];
    for (const call of calls) {
      store.most = 0;
      await call();
      expect(store.most).toBeGreaterThan(100);
    }
    expect(new Set(await keyv.getMany(keys))).toEqual(new Set([undefined]));
  });

  test("two namespaces that share a store keep their own values", async () => {
    const store = new KeyvStore(kv.prefix(`${name}-shared:`));
    const both = ["users", "orders"].map((namespace) => keyvOf(name, { store, namespace }));
    for (const [index, keyv] of both.entries()) await keyv.set("a", index);
    expect(await Promise.all(both.map((keyv) => keyv.get("a")))).toEqual([0, 1]);
  });
});

describe.skipIf(!HAS_PACKAGES)("when the store fails (test/clients/install brings Keyv)", () => {
  test("Keyv 5 is an empty cache, and throwOnErrors does not apply to getMany", async () => {
    expect(await keyvOf("keyv5", { store: await closedStore() }).get("a")).toBeUndefined();
    const strict = keyvOf("keyv5", { store: await closedStore(), throwOnErrors: true });
    await expect(strict.get("a")).rejects.toThrow("closed");
    expect(await strict.getMany(["a"])).toEqual([undefined]);
  });

  test("Keyv 6 throws, and is an empty cache once it has a listener", async () => {
    const keyv = keyvOf("keyv6", { store: await closedStore() });
    await expect(keyv.get("a")).rejects.toThrow("closed");
    await expect(keyv.getMany(["a"])).rejects.toThrow("closed");
    const errors: unknown[] = [];
    keyv.on("error", (error) => errors.push(error));
    expect([await keyv.get("a"), await keyv.getMany(["a"])]).toEqual([undefined, [undefined]]);
    expect(errors).toHaveLength(2);
  });
});
