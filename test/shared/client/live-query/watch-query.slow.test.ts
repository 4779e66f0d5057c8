// `kv.watchQuery` on real stores. The simulator has its races and faults (W16, W17).
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { KvClient, StandardSchema, Transaction } from "../../../../shared/client/client.ts";
import { Session } from "../../../../shared/client/connection/session.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_RANGE_KEYS_MAX, LIVE_QUERY_BYTES_MAX } from "../../../../shared/limits.ts";
import { READER, TeamCluster } from "../../../applications/team-cluster.ts";
import { soon } from "../../../support/polling.ts";
import { toArray } from "../../../support/to-array.ts";
import { numbers, STORES, useStore } from "../transactions/stores.ts";

interface Ticket {
  readonly id: string;
  readonly owner: string;
}

const schema: StandardSchema<Ticket> = {
  "~standard": { version: 1, validate: (value) => ({ value: value as Ticket }) },
};
const LARGE = "x".repeat(512 * 1024);

function watching<Result>(kv: KvClient, query: (tx: Transaction) => Promise<Result> | Result) {
  const seen = { results: [] as Result[], runs: 0 };
  const results = kv.watchQuery((tx) => (seen.runs++, query(tx)));
  const ended = (async () => {
    for await (const result of results) seen.results.push(result);
  })();
  onTestFinished(async () => void (await Promise.all([results.return(), ended])));
  return { seen, ended, shows: (result: unknown) => soon(() => expect(seen.results.at(-1)).toEqual(result)) };
}

async function textOf(tx: Transaction, key: string): Promise<string | undefined> {
  return (await tx.get(key))?.text();
}

describe.each(STORES)("on %s", (kind) => {
  const client = useStore(kind);

  test("a page of a record, a list and a count follows each kind of write", async () => {
    const kv = client();
    const tickets = kv.collection("tickets", { schema, indexes: { owner: { by: ["owner"] } } });
    await tickets.prepare();
    const { shows } = watching(kv, async (tx) => {
      const owner = (await tickets.get("1", { tx }))?.owner ?? "nobody";
      const { items } = await tickets.list("owner", { owner }, { tx, limit: 1, reverse: true });
      return [owner, items[0]?.id, await tickets.count("owner", { owner }, { tx })];
    });
    await shows(["nobody", undefined, 0]);
    await tickets.insertMany(["ann", "ann", "bob"].map((owner, at) => ({ id: `${at + 1}`, owner })));
    await shows(["ann", "2", 2]);
    await tickets.update("1", { owner: "bob" });
    await shows(["bob", "3", 2]);
    await tickets.update("3", {}, { ttlMs: 50 });
    await shows(["bob", "1", 1]);
    await tickets.delete("1");
    await shows(["nobody", undefined, 0]);
  });

  test("a function may catch the error of a Promise.all, which a transaction may not", async () => {
    const kv = client();
    const tickets = kv.collection("tickets", { schema, indexes: { all: {} } });
    await tickets.prepare();
    await tickets.insertMany(numbers(20).map((at) => ({ id: `${at}`, owner: "ann" })));
    const page = (tx: Transaction): Promise<string> =>
      Promise.all([
        tickets.get("1", { tx }).then((ticket) => ticket?.owner ?? Promise.reject(new Error("not found"))),
        tickets.list("all", {}, { tx, limit: 1, filter: ({ owner }) => owner === "bob" }),
        tickets.count("all", {}, { tx }),
      ]).then(
        ([owner]) => owner,
        () => "withdrawn",
      );
    const { shows } = watching(kv, page);
    await shows("ann");
    await tickets.delete("1");
    await shows("withdrawn");
    await expect(kv.transaction(page)).rejects.toThrow(/still running.*Promise\.all .*Promise\.allSettled/);
  });

  test("no result shows half of a transfer, and results arrive while transfers continue", async () => {
    const kv = client();
    const accounts = numbers(6).map((number) => `account:${number}`);
    await kv.putMany(accounts.map((key) => [key, "100"]));
    const { seen } = watching(kv, async (tx) => {
      const balances: number[] = [];
      for (const key of accounts) balances.push(Number(await textOf(tx, key)));
      return balances;
    });
    const transfer = async (to: string, at: number): Promise<void> => {
      while (seen.results.length < 8) await kv.atomic().increment(accounts[at]!, -1).increment(to, 1).commit();
    };
    await Promise.all(accounts.slice(1).map(transfer));
    expect(new Set(seen.results.map((balances) => balances.reduce((sum, one) => sum + one)))).toEqual(new Set([600]));
  });
});

describe("on open", () => {
  const client = useStore("open");
  const errorOf = (kv: KvClient, query: (tx: Transaction) => unknown): Promise<unknown> =>
    kv
      .watchQuery(query)
      .next()
      .catch((error: unknown) => error);

  test("only a change of what it has read causes a run, and a run on its copy sends nothing", async () => {
    const kv = client();
    await kv.putMany(["a:1", "rows~1", "rows~2"].map((key) => [key, "old"]));
    const { seen, shows } = watching(kv, async (tx) => [
      await textOf(tx, "a:1"),
      ...(await toArray(tx.scan({ prefix: "rows~", limit: 1 }))),
    ]);
    await shows(["old", "rows~1"]);
    const runs = seen.runs;
    using calls = vi.spyOn(Session.prototype, "call");
    for (const key of ["a:2", "a:10", "rows~1", "rows~2", "rows~3", "other"]) await kv.put(key, "unrelated");
    await kv.put("a:1", "new");
    await shows(["new", "rows~1"]);
    expect([seen.runs - runs, calls.mock.calls]).toEqual([1, []]);
  });

  test("a client whose prefix has the partition key scans all its keys", async () => {
    const cart = client().prefix("cart~");
    const { shows } = watching(cart, (tx) => toArray(tx.scan({ reverse: true })));
    await shows([]);
    await cart.putMany(["tea:1", "cup"].map((key) => [key, "1"]));
    await shows(["tea:1", "cup"]);
  });

  test("a result is compared with the last as it was yielded, and only if it is plain data", async () => {
    const kv = client();
    let runs = 0;
    const results = kv.watchQuery(async (tx) => (runs++, { length: (await textOf(tx, "key"))?.length }));
    const instances = watching(kv, async (tx) => new Map([["length", (await textOf(tx, "key"))?.length]]));
    await kv.put("key", "a");
    await instances.shows(new Map([["length", 1]]));
    Object.assign((await results.next()).value!, { length: 2 });
    const [next, runsBefore, yielded] = [results.next(), runs, instances.seen.results.length];
    await kv.put("key", "b");
    await soon(() => expect([runs, instances.seen.results.length]).toEqual([runsBefore + 1, yielded + 1]));
    await kv.put("key", "cc");
    expect(await next).toEqual({ done: false, value: { length: 2 } });
    await results.return();
  });

  test("every write is refused, and is a type error", async () => {
    const kv = client();
    const tickets = kv.collection("tickets", { schema });
    await tickets.prepare();
    await tickets.put({ id: "1", owner: "ann" });
    const loops = [
      // @ts-expect-error: it writes
      kv.watchQuery((tx): unknown => tx.put("key", "1")),
      // @ts-expect-error: it writes
      kv.watchQuery((tx): unknown => tx.delete("key")),
      // @ts-expect-error: it writes
      kv.watchQuery((tx): unknown => tx.increment("key")),
      // @ts-expect-error: it writes
      kv.watchQuery((tx): unknown => tx.add(kv.stream("log"), 1)),
      // @ts-expect-error: it writes
      kv.watchQuery((tx) => tickets.update("1", { owner: "bob" }, { tx })),
      // @ts-expect-error: it writes
      kv.watchQuery((tx) => tickets.delete("1", { tx })),
    ];
    for (const loop of loops) await expect(loop.next()).rejects.toThrow("can only read");
    expect([await kv.get("key"), await tickets.get("1")]).toEqual([null, { id: "1", owner: "ann" }]);
  });

  test("it gets 1,001 keys, or 1,000 keys and pages, and its errors do not speak of transactions", async () => {
    const reading = (gets: number, scans: number) => async (tx: Transaction) => {
      await Promise.all(numbers(gets).map((at) => tx.get(`key:${at}`)));
      await Promise.all(numbers(scans).map((at) => toArray(tx.scan({ prefix: `rows:${at}~` }))));
    };
    const message = expect.stringMatching(/^the function of watchQuery (?!.*(transaction|changed))/) as string;
    const [kv, max] = [client(), ATOMIC_CHECKED_KEYS_MAX];
    expect(await errorOf(kv, reading(max + 1, 0))).toMatchObject({ done: false });
    expect(await errorOf(kv, reading(max + 2, 0))).toMatchObject({ code: "BAD_REQUEST", message });
    expect(await errorOf(kv, reading(max - 1, 1))).toMatchObject({ done: false });
    expect(await errorOf(kv, reading(max, 1))).toMatchObject({ code: "TOO_LARGE", message });
    await kv.putMany(numbers(ATOMIC_RANGE_KEYS_MAX).map((at) => [`rows~${at}`, ""]));
    const scan = (tx: Transaction) => toArray(tx.scan({ prefix: "rows~" }));
    expect(await errorOf(kv, scan)).toMatchObject({ done: false });
    await kv.put("rows~more", "");
    expect(await errorOf(kv, scan)).toMatchObject({ code: "TOO_LARGE", message });
  });

  test("values beyond its memory are an error, but their keys are not, nor are changes that wait", async () => {
    const kv = client();
    const keys = numbers(LIVE_QUERY_BYTES_MAX / LARGE.length + 1).map((at) => `files~${at}`);
    const results = kv.watchQuery(async (tx) => (await toArray(tx.scan({ prefix: "files~" }))).length);
    expect((await results.next()).value).toBe(0);
    for (const key of keys) await kv.put(key, LARGE);
    await soon(async () => expect((await results.next()).value).toBe(keys.length));
    await results.return();
    const error = await errorOf(kv, (tx) => toArray(tx.scan({ prefix: "files~", values: true })));
    expect(error).toMatchObject({ code: "TOO_LARGE", message: expect.stringContaining("32 MiB") });
  });

  test.each(["abort", "return", "close"] as const)("%s ends the loop, although its function hangs", async (way) => {
    const [kv, stop] = [client(), new AbortController()];
    let hasRead = false;
    const hang = (tx: Transaction) => tx.get("key").then(() => new Promise(() => (hasRead = true)));
    const results = kv.watchQuery(hang, { signal: stop.signal });
    const next = results.next();
    await soon(() => expect(hasRead).toBe(true));
    await { abort: async () => stop.abort(), return: () => results.return(), close: () => kv.close() }[way]();
    expect(await next).toEqual({ done: true, value: undefined });
  });

  test("wrong arguments are refused at the call", () => {
    expect(() => client().watchQuery("key" as never)).toThrow("needs a function");
    expect(() => client().watchQuery(() => 1, { timeoutMs: 1 } as never)).toThrow("has no option timeoutMs");
  });
});

test("an application that adds a prefix of several segments itself can watch", async () => {
  const cluster = await TeamCluster.start(["A"]);
  onTestFinished(() => cluster.close());
  const kv = await cluster.connect(await cluster.addApp("news", "team:news:"));
  const results = kv.watchQuery((tx) => textOf(tx, "team:news:key"));
  await results.next();
  await kv.put("team:news:key", "new");
  expect((await results.next()).value).toBe("new");
});

test("read-only tokens can watch, and a revoked one ends the loop", async () => {
  const cluster = await TeamCluster.start(["A"]);
  onTestFinished(() => cluster.close());
  const writer = await cluster.connect(await cluster.addApp("shop"));
  const { token } = await cluster.call({ op: "addtoken", app: "shop", name: "viewer", readOnly: true });
  await cluster.atEveryNode(token);
  const operator = watching(await cluster.connect(READER), (tx) => textOf(tx, "shop/key"));
  const results = (await cluster.connect(token)).watchQuery((tx) => textOf(tx, "key"));
  await results.next();
  await writer.put("key", "new");
  await operator.shows("new");
  expect((await results.next()).value).toBe("new");
  await cluster.call({ op: "revoketoken", app: "shop", name: "viewer" });
  await expect(results.next()).rejects.toMatchObject({ code: "UNAUTHORIZED" });
});
