// `kv.transaction(work, { tx })`: one service function works alone, and inside another.
import { AsyncLocalStorage } from "node:async_hooks";
import { expect, test } from "vitest";
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import { opened, useDataDirectories } from "../../../coordinator/embedded/folders.ts";
import { firstOf } from "../../../support/first-of.ts";
import { kv, otherClient, prepared, stored, UNIQUE, useStore } from "../collections/users.ts";

const REFUSED = new Error("over the quota");

useStore();
useDataDirectories();

function deposit(amount: number, tx?: Transaction): Promise<number> {
  const work = async (own: Transaction): Promise<number> => {
    const balance = Number((await own.get("balance"))?.text() ?? 0) + amount;
    own.put("balance", String(balance));
    return balance;
  };
  return kv.transaction(work, { tx });
}

/** A transaction that catches the error of a joined function, and then writes. */
function catching(work: (tx: Transaction) => unknown): Promise<void> {
  return kv.transaction(async (tx) => {
    await kv.transaction(work, { tx }).catch(() => {});
    tx.put("after", "1");
  });
}

test("a service commits by itself without tx, and with the outer transaction otherwise", async () => {
  expect(await deposit(1)).toBe(1);
  expect(await kv.transaction(async (tx) => [await deposit(2, tx), await deposit(3, tx)])).toEqual([3, 6]);
  const aborted = kv.transaction((tx) => deposit(4, tx).then(() => Promise.reject(REFUSED)));
  await expect(aborted).rejects.toBe(REFUSED);
  expect(await stored("")).toEqual({ balance: "6" });
});

test("joins in a Promise.all run one after another, also nested ones, so none loses an update", async () => {
  const twice = (tx: Transaction): Promise<unknown> =>
    kv.transaction((own) => Promise.all([deposit(10, own), deposit(20, own)]), { tx });
  const results = await kv.transaction((tx) => Promise.all([deposit(1, tx), twice(tx), deposit(2, tx)]));
  expect(results).toEqual([1, [11, 31], 33]);
  expect(await stored("")).toEqual({ balance: "33" });
});

test("so do joins from kv.outside, and from a queue that other transactions share", async () => {
  const twice = (tx: Transaction): Promise<unknown> =>
    kv.transaction((own) => Promise.all([1, 2].map((amount) => kv.outside(() => deposit(amount, own)))), { tx });
  const inOtherContext = AsyncLocalStorage.snapshot();
  await kv.transaction((tx) =>
    Promise.all([deposit(10, tx), kv.outside(() => twice(tx)), inOtherContext(() => twice(tx))]),
  );
  expect(await stored("")).toEqual({ balance: "16" });
});

test("a conflict on its reads runs the outer function again", async () => {
  await Promise.all(Array.from({ length: 10 }, () => kv.transaction((tx) => deposit(1, tx))));
  expect(await stored("")).toEqual({ balance: "10" });
});

test.for<[string, (tx: Transaction) => unknown]>([
  ["a key", (tx) => tx.put("half", "1")],
  ["a message", (tx) => tx.add(kv.stream("log"), 1)],
  ["a key in a further join", (tx) => deposit(1, tx)],
])("if it throws after it has written %s, the whole transaction fails", async ([, write]) => {
  const failing = catching(async (tx) => {
    await write(tx);
    throw REFUSED;
  });
  await expect(failing).rejects.toBe(REFUSED);
  expect(await stored("")).toEqual({});
});

test("that includes a write which its Promise.all has left running", async () => {
  const users = await prepared(UNIQUE);
  const failing = kv.transaction(async (tx) => {
    const signUp = (): Promise<unknown> => Promise.all([users.insert({ email: "a" }, { tx }), Promise.reject(REFUSED)]);
    await kv.transaction(signUp, { tx }).catch(() => {});
    await users.get("other", { tx }); // the insert has ended by then
  });
  await expect(failing).rejects.toBe(REFUSED);
  expect(await users.count()).toBe(0);
});

test("if it throws before it has written, the outer function may continue", async () => {
  const users = await prepared(UNIQUE);
  await users.insert({ email: "ann" });
  await kv.transaction(async (tx) => {
    tx.put("own:before", "1");
    const duplicate = kv.transaction(() => users.insert({ email: "ann" }, { tx }), { tx });
    await expect(duplicate).rejects.toMatchObject({ code: "CONDITION_FAILED" });
    tx.put("own:after", "1");
  });
  expect(await stored("own:")).toEqual({ "own:before": "1", "own:after": "1" });
});

test("a join that is not awaited fails the transaction", async () => {
  let joined: Promise<unknown> | undefined;
  const work = async (tx: Transaction): Promise<void> => {
    tx.put("half", "1");
    await deposit(1, tx);
  };
  const failing = kv.transaction((tx) => void (joined = kv.transaction(work, { tx })));
  await expect(failing).rejects.toThrow("is still running: await it");
  await joined;
  expect(await stored("")).toEqual({});
});

test("its calls need tx, even if it is called in kv.outside", async () => {
  const failing = kv.transaction((tx) => kv.outside(() => kv.transaction(() => kv.put("key", "1"), { tx })));
  await expect(failing).rejects.toThrow("uses kv.put without its tx");
});

test("a live query follows its reads, and refuses its writes", async () => {
  const balance = (tx: Transaction): Promise<unknown> =>
    kv.transaction(async (own) => (await own.get("balance"))?.text(), { tx });
  const seen: unknown[] = [];
  for await (const result of kv.watchQuery(balance)) {
    if (seen.push(result) === 2) break;
    await deposit(5);
  }
  expect(seen).toEqual([undefined, "5"]);
  await expect(firstOf(kv.watchQuery((tx) => deposit(1, tx)))).rejects.toThrow("can only read");
});

test("it refuses the tx of another client or prefix, and takes that of an equal prefix", async () => {
  const joinOn = (outer: KvClient, inner: KvClient): Promise<void> =>
    outer.transaction((tx) => inner.transaction((own) => own.put("key", "1"), { tx }));
  await expect(joinOn(await opened(), await opened())).rejects.toThrow("tx belongs to another client");
  await expect(joinOn(kv, kv.prefix("inner:"))).rejects.toThrow("tx has another prefix");
  await joinOn(kv, otherClient());
  expect(await stored("")).toEqual({ key: "1" });
});

test("it refuses what is no running transaction, and limits of its own", async () => {
  for (const tx of [null, {}, kv.atomic()]) await expect(deposit(1, tx as never)).rejects.toThrow("tx must come from");
  const ended: Transaction[] = [];
  await kv.transaction((tx) => ended.push(tx));
  await expect(kv.transaction((tx) => (ended.push(tx), Promise.reject(REFUSED)))).rejects.toBe(REFUSED);
  for (const tx of ended) await expect(deposit(1, tx)).rejects.toThrow("the transaction has ended");
  for (const limits of [{ timeoutMs: 60_000 }, { signal: new AbortController().signal }])
    await expect(kv.transaction((tx) => kv.transaction(() => {}, { tx, ...limits }))).rejects.toThrow("outer one");
});
