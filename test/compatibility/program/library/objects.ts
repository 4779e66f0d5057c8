// The objects that a client returns: transactions, locks, watches, live maps and streams.
import { setTimeout as sleep } from "node:timers/promises";
import type { Atomic, Change, KvClient, Watch } from "../../../../shared/client/client.ts";
import { all, ask, askOdd, askOddOptions, eventually, FAR_FUTURE, NON_ASCII, outcomeOf, TTL_MS } from "../answers.ts";
import { BYTES, checkingFailures, NUMBER, TIME_LIMITS, stored } from "./client.ts";
import { track } from "./tracking.ts";

export async function useObjects(kv: KvClient): Promise<void> {
  await checkingFailures(kv.prefix("atomic:"), useAtomic);
  await checkingFailures(kv.prefix("transactions:"), useTransactions);
  await checkingFailures(kv.prefix("locks:"), useLocks);
  await useWatches(kv.prefix("watches:"));
  await useLiveMaps(kv.prefix("live:"));
  await checkingFailures(kv.prefix("streams:"), useStreams);
}

async function useAtomic(kv: KvClient): Promise<void> {
  await ask("atomic", async () => {
    const [old, log] = [await kv.put("old", "1"), kv.stream("log")];
    const changes = kv.atomic().check("old", old).check("a", null).delete("old").add(log, 1);
    changes.put("a", BYTES, { ttlMs: TTL_MS }).putJson("b", [1], { expiresAt: FAR_FUTURE });
    const result = await changes.increment("c", 2n, { min: 0, max: 5 }).commit(TIME_LIMITS);
    const keys = await Promise.all(["old", "a", "b", "c"].map((key) => stored(kv, key)));
    return [result, keys, await all(log.read({ after: 0, wait: false })), await outcomeOf(() => changes.commit())];
  });
  await ask("atomic of nothing", () => kv.atomic().commit());
  await ask("atomic with a failed check", (key) => kv.atomic().check("a", null).put(key, "1").commit());
  await ask("atomic beyond a bound", (key) => kv.atomic().put(key, "1").increment("c", 9, { max: 5 }).commit());
  await ask("atomic with a key twice", (key) => kv.atomic().put(key, "1").increment(key).commit());
  const changes: Record<string, (atomic: Atomic, key: string) => Atomic> = {
    "put with keepTtl": (atomic, key) => atomic.put(key, "6", { keepTtl: true }),
    "put with ifAbsent": (atomic, key) => atomic.put(key, "6", { ifAbsent: true }),
    "put with ifPresent": (atomic, key) => atomic.put(key, "6", { ifPresent: true }),
    "put with ifValue": (atomic, key) => atomic.put(key, "6", { ifValue: "5" }),
    "put with ifVersion": (atomic, key) => atomic.put(key, "6", { ifVersion: "1.99999" }),
    "delete with ifValue": (atomic, key) => atomic.delete(key, { ifValue: "6" }),
    "delete with ifVersion": (atomic, key) => atomic.delete(key, { ifVersion: "1.99999" }),
    "delete with another option": (atomic, key) => atomic.delete(key, { found: false } as object),
    "increment with ttlMs": (atomic, key) => atomic.delete(key).increment(key, 1, { ttlMs: TTL_MS }),
  };
  for (const [name, change] of Object.entries(changes))
    await ask(`atomic.${name}`, async (key) => {
      await kv.put(key, "5", { expiresAt: FAR_FUTURE });
      return [await outcomeOf(() => change(kv.atomic(), key).commit()), await stored(kv, key)];
    });
  await askOdd("atomic.check of a version", (odd, key) => kv.atomic().check(key, odd).commit());
  await askOdd("atomic.delete of a key", (odd) => kv.atomic().delete(odd).commit());
  await askOdd("atomic.add to a stream", (odd) => kv.atomic().add(odd, 1).commit());
  for (const method of ["put", "putJson", "increment"] as const)
    await askOdd(`atomic.${method} of a value`, (odd, key) =>
      kv
        .atomic()
        [method](key, odd)
        .commit()
        .then(() => stored(kv, key)),
    );
  await askOddOptions("atomic.put", "ttlMs expiresAt", (odd, key) => kv.atomic().put(key, "1", odd).commit());
  await askOddOptions("atomic.increment", "min max", (odd, key) => kv.atomic().increment(key, 1, odd).commit());
  await askOddOptions("atomic.commit", "timeoutMs signal", (odd, key) => kv.atomic().delete(key).commit(odd));
}

async function useTransactions(kv: KvClient): Promise<void> {
  await ask("transaction", async () => {
    await kv.put("old", "1");
    const result = await kv.transaction(async (tx) => {
      const old = await track(tx).get("old");
      tx.put("a", "1", { ttlMs: TTL_MS });
      tx.putJson("b", { b: 1 });
      tx.delete("old");
      tx.increment("c", 2, { max: 5 });
      tx.add(kv.stream("log"), NON_ASCII);
      return [old, await outcomeOf(() => tx.get("c"))];
    }, TIME_LIMITS);
    return [result, await Promise.all(["old", "a", "b", "c"].map((key) => stored(kv, key)))];
  });
  await ask("transaction that reads its own write", (key) =>
    kv.transaction((tx) => {
      tx.put(key, "1", { ttlMs: TTL_MS });
      return tx.get(key);
    }),
  );
  await ask("tx.scan", async (key) => {
    await kv.putMany(["a", "b", "c"].map((name) => [`${key}~${name}`, name]));
    const options = {
      prefix: `${key}~`,
      from: "a",
      to: "c",
      reverse: true,
      limit: 5,
      pageKeys: 1,
      values: true,
    } as const;
    return await kv.transaction((tx) => track(tx).scan(options).next());
  });
  await ask("transaction with a conflict", async (key) => {
    let runs = 0;
    await kv.transaction(async (tx) => {
      await tx.get(key);
      if (++runs === 1) await kv.put(key, "rival");
      tx.put(key, "mine");
    });
    return [runs, await stored(kv, key)];
  });
  await ask("transaction that throws", async (key) => {
    const failing = kv.transaction((tx) => {
      tx.put(key, "1");
      throw new RangeError("no funds");
    });
    return [await outcomeOf(() => failing), await stored(kv, key)];
  });
  await ask("transaction that outlasts its timeoutMs", (key) =>
    kv.transaction((tx) => sleep(1_100).then(() => tx.put(key, "1")), { timeoutMs: 1_000 }),
  );
  await ask("transaction that commits itself", (key) =>
    kv.transaction((tx) => {
      tx.put(key, "1");
      return tx.commit();
    }),
  );
  await askOdd("transaction of a function", (odd) => kv.transaction(odd));
  await askOdd("tx.get of a key", (odd) => kv.transaction((tx) => tx.get(odd)));
  await askOdd("tx.putJson of a field", (odd, key) => kv.transaction((tx) => tx.putJson(key, { odd })));
  await askOddOptions("transaction", "timeoutMs signal", (odd, key) => kv.transaction((tx) => tx.delete(key), odd));
}

async function useLocks(kv: KvClient): Promise<void> {
  await ask("lock", async (name) => {
    const lock = await kv.lock(name, { ttlMs: TTL_MS, waitMs: 0, signal: TIME_LIMITS.signal });
    const held = [lock, lock.signal.aborted, await outcomeOf(() => kv.lock(name, { waitMs: 0 }))];
    await lock.release();
    const next = await kv.lock(name, { ttlMs: TTL_MS });
    await next[Symbol.asyncDispose]();
    return [held, lock.signal.aborted, next.fencingToken > lock.fencingToken, await outcomeOf(() => lock.release())];
  });
  await askOdd("lock of a name", async (odd) => (await kv.lock(odd)).release());
  await askOddOptions("lock", "ttlMs waitMs signal", async (odd, name) => (await kv.lock(name, odd)).release());
}

/** The changes up to that of the key `last`. */
async function changesOf(watch: Watch, last: string): Promise<Change[]> {
  const changes: Change[] = [];
  for await (const change of watch) {
    changes.push(change);
    if (change.key === last) break;
  }
  return changes;
}

async function useWatches(kv: KvClient): Promise<void> {
  // Whether a change has a cursor depends on how the leader has batched it.
  const plain = (changes: Change[]): object[] => changes.map((change) => ({ ...change, cursor: "cursor" in change }));
  await kv.put("a:old", BYTES, { ttlMs: TTL_MS });
  await ask("watch", async () => {
    const watch = kv.watch({ prefix: "a:", signal: TIME_LIMITS.signal });
    const changes: Change[] = [];
    const loop = (async () => {
      for await (const change of watch) changes.push(change);
    })();
    await watch.ready;
    const whenReady = changes.length;
    await kv.delete("a:old");
    await eventually(() => changes.length === 2);
    const since = await eventually(() => watch.cursor);
    watch.close();
    await loop;
    await kv.put("a:new", NON_ASCII);
    const resumed = await changesOf(kv.watch({ prefix: "a:", since }), "a:new");
    return [whenReady, plain(changes), plain(resumed.slice(-1))];
  });
  await ask("watch.ready, awaited before the loop", async () => {
    const watch = kv.watch({ prefix: "b:", since: "now" });
    await watch.ready;
    await kv.put("b:1", "1");
    return plain(await changesOf(watch, "b:1"));
  });
  await ask("watch.ready, with a loop that begins later", async () => {
    await kv.put("c:1", "1");
    let handled = 0;
    const watch = kv.watch({ prefix: "c:" });
    const whenReady = watch.ready.then(() => handled);
    // The start-up work of the application. It outlasts the listing, because it is a later one.
    for (let round = 0; round < 3; round++) (await kv.live({ prefix: "c:" })).close();
    const loop = (async () => {
      for await (const _change of watch) handled++;
    })();
    const result = { handled: await whenReady };
    watch[Symbol.dispose]();
    await loop;
    return result;
  });
  await ask("watch, aborted", () => all(kv.watch({ signal: AbortSignal.abort() })));
  await askOddOptions("watch", "prefix since signal", (odd) => kv.watch(odd).close());
}

async function useLiveMaps(kv: KvClient): Promise<void> {
  await kv.put("n:1", "1");
  await ask("live", async () => {
    const map = await kv.live({ prefix: "n:" });
    const visited: unknown[] = [];
    map.forEach((entry, key) => visited.push(key, entry));
    const lists = [[...map.keys()], [...map.values()], [...map.entries()], [...map[Symbol.iterator]()], visited];
    const changed: string[] = [];
    const stop = map.onChange((key) => changed.push(key));
    await map.waitFor(await kv.put("n:2", "2"), TIME_LIMITS);
    stop();
    const now = [map.size, map.has("n:2"), map.get("n:2"), map.get("n:3"), typeof map.ageMs, map.error];
    map.close();
    return [lists, changed, now, map.size];
  });
  await ask("live with parse and with schema", async () => {
    const maps = [await kv.live({ parse: (entry) => entry.text() }), await kv.live({ schema: NUMBER })];
    const values = maps.map((map) => map.get("n:1"));
    for (const map of maps) map[Symbol.dispose]();
    return values;
  });
  await ask("watchQuery", async () => {
    const results = kv.watchQuery(async (tx) => (await tx.get("n:1"))?.text(), { signal: undefined });
    return [await results.next(), await results.return()];
  });
  await ask("watchQuery with everyMs", async () => {
    let runs = 0;
    const results = kv.watchQuery(() => ++runs, { everyMs: 50 });
    return [await results.next(), await results.next(), await results.return()];
  });
  await askOddOptions("live", "prefix parse schema", async (odd) => (await kv.live(odd)).close());
  const map = await kv.live({ prefix: "n:" });
  await askOdd("live.waitFor", (odd) => map.waitFor(odd));
  await askOdd("live.get", (odd) => map.get(odd));
  map.close();
}

async function useStreams(kv: KvClient): Promise<void> {
  const stream = kv.stream("numbers", { ttlMs: TTL_MS, schema: NUMBER });
  await ask("stream.add", async () => [stream.name, await stream.add(1), await stream.add(2, TIME_LIMITS)]);
  await ask("stream.add against the schema", () => stream.add("three"));
  for (const options of [{ after: 0 }, { after: 1 }, { after: 99 }, { last: 1 }, {}])
    await ask(`stream.read with ${JSON.stringify(options)}`, () => all(stream.read({ ...options, wait: false })));
  await ask("stream.read of new messages", async () => {
    const reader = stream.read({ signal: TIME_LIMITS.signal });
    await reader.ready;
    const before = reader.lastId;
    await stream.add(3);
    const messages = reader[Symbol.asyncIterator]();
    const first = await messages.next();
    reader.close();
    reader[Symbol.dispose]();
    return [before, first, reader.lastId, await messages.next()];
  });
  await askOdd("stream of a name", (odd) => kv.stream(odd).name);
  await askOddOptions("stream", "ttlMs schema", (odd, name) => kv.stream(name, odd).add(1));
  await askOdd("stream.add of a field", async (odd, name) => {
    await kv.stream(name).add({ odd });
    return await all(kv.stream(name).read({ after: 0, wait: false }));
  });
  await askOddOptions("stream.add", "timeoutMs signal", (odd, name) => kv.stream(name).add(1, odd));
  for (const option of ["after", "last", "signal", "unknown"])
    await askOdd(`stream.read with ${option}`, (odd) => all(stream.read({ wait: false, [option]: odd })));
  await askOdd("stream.read with wait", (wait) => stream.read({ wait }).close());
  await ask("stream.delete", () => stream.delete(TIME_LIMITS));
}
