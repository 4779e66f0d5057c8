// `kv.atomic` and `kv.transaction`, with a real cluster in this process.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import type { Atomic } from "../../../../shared/client/transactions/atomic.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import type { OperationOptions } from "../../../../shared/client/values/options.ts";
import { openSession } from "../../../../shared/client/connection/session.ts";
import { runTransaction } from "../../../../shared/client/transactions/run-transaction.ts";
import type { Transaction } from "../../../../shared/client/transactions/transaction.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_KEYS_MAX } from "../../../../shared/limits.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster({ nodes: 3, replicas: 1 });
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

const textOf = async (key: string): Promise<string | undefined> => (await kv.get(key))?.text();
const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

const LATE_WRITES: readonly ((changes: Atomic | Transaction) => unknown)[] = [
  (changes) => changes.put("late", "1"),
  (changes) => changes.putJson("late", 1),
  (changes) => changes.delete("late"),
  (changes) => changes.increment("late"),
  (changes) => changes.add(kv.stream("late"), 1),
];

describe("kv.atomic", () => {
  test("updates several keys atomically, in their order, and gives them one version", async () => {
    const old = await kv.put("old", "1");
    const { version } = await kv
      .atomic()
      .check("old", old)
      .check("new", null)
      .put("new", "1", { ttlMs: 60_000 })
      .put("counter", "10")
      .increment("counter", -3)
      .delete("old")
      .delete("never there")
      .commit({ timeoutMs: 5_000 });
    const entry = await kv.get("new");
    expect([entry?.version, (await kv.get("counter"))?.version]).toEqual([version, version]);
    expect(entry?.ttlMs).toBeGreaterThan(0);
    expect([await textOf("counter"), await textOf("old")]).toEqual(["7", undefined]);
  });

  test("checks 1,000 keys and changes 512 others, unless the last check fails", async () => {
    const checked = numbers(ATOMIC_CHECKED_KEYS_MAX).map((index) => `checked "${index}"`.padEnd(110, "é"));
    const changed = numbers(ATOMIC_KEYS_MAX).map((index) => `changed ${index}`);
    const putAll = (value: string): Atomic => {
      const atomic = kv.atomic();
      for (const key of checked) atomic.check(key, null);
      for (const key of changed) atomic.put(key, value);
      return atomic;
    };
    await putAll("first").commit();
    const key = checked.at(-1) ?? "";
    await kv.put(key, "taken");
    await expect(putAll("second").commit()).rejects.toMatchObject({ code: "CONDITION_FAILED", details: { key } });
    expect(new Set(await Promise.all(changed.map(textOf)))).toEqual(new Set(["first"]));
  });

  test("only one of many can take a name", async () => {
    const taking = numbers(20).map((user) =>
      kv.atomic().check("name:ann", null).put("name:ann", String(user)).put(`user:${user}`, "ann").commit(),
    );
    const results = await Promise.allSettled(taking);
    const winners = results.flatMap(({ status }, user) => (status === "fulfilled" ? [String(user)] : []));
    expect(winners).toEqual([await textOf("name:ann")]);
    const users = (await kv.getMany(numbers(20).map((user) => `user:${user}`))).filter(
      (one) => one.status === "fulfilled" && one.value !== null,
    );
    expect(users).toHaveLength(1);
  });
});

describe("bad input gets one clear sentence, and nothing changes", () => {
  const base = (): Atomic => kv.atomic().put("a", "1");
  const twoValues = () =>
    base()
      .put("b", "x".repeat(1024 * 1024))
      .put("c", "x".repeat(1024 * 1024));
  const sentence = (text: string): unknown => expect.stringMatching(new RegExp(text));

  test.each([
    ["no change and no check", () => kv.atomic(), "BAD_REQUEST", "at least one check or change"],
    [
      "513 changed keys",
      () => numbers(ATOMIC_KEYS_MAX).reduce((atomic, index) => atomic.put(`a${index}`, "1"), base()),
      "BAD_REQUEST",
      "can change at most 512 keys, this one changes 513",
    ],
    [
      "1,001 checked keys",
      () => numbers(ATOMIC_CHECKED_KEYS_MAX + 1).reduce((atomic, index) => atomic.check(`a${index}`, null), base()),
      "BAD_REQUEST",
      "can check at most 1000 keys, this one checks 1001",
    ],
    [
      "two values of 1 MiB, and 1,000 checked keys of 1,024 bytes",
      () => numbers(1_000).reduce((atomic, index) => atomic.check(String(index).padEnd(1_024, "k"), null), twoValues()),
      "TOO_LARGE",
      "at most 2304 KiB .* has 3049",
    ],
    [
      "checked keys that grow beyond a line when they are escaped",
      () => numbers(1_000).reduce((atomic, index) => atomic.check(String(index).padEnd(1_024, "\u0001"), null), base()),
      "TOO_LARGE",
      "when it is encoded",
    ],
    ["2,305 KiB", () => twoValues().put("d", "x".repeat(256 * 1024)), "TOO_LARGE", "at most 2304 KiB .* has 2305"],
    [
      "more than the leader would read",
      () => numbers(6).reduce((atomic, index) => atomic.put(`a${index}`, "x".repeat(1_000_000)), base()),
      "TOO_LARGE",
      "at most 2304 KiB",
    ],
    [
      "two different checks of one key",
      () => base().check("c", null).check("c", "1.1"),
      "BAD_REQUEST",
      '"c" cannot have two versions at once',
    ],
    ["a malformed version", () => base().check("c", "latest"), "BAD_REQUEST", '"latest" is not a version'],
  ])("%s", async (_name, build, code, words) => {
    await expect(build().commit()).rejects.toMatchObject({ code, outcome: "failed", message: sentence(words) });
    expect(await kv.get("a")).toBeNull();
  });

  test("increment of a text", async () => {
    await kv.put("name", "Ann");
    await expect(base().increment("name").commit()).rejects.toMatchObject({
      code: "NOT_A_NUMBER",
      outcome: "failed",
      details: { key: "name" },
    });
    expect(await kv.get("a")).toBeNull();
  });

  test("a check that does not hold, which says what is there", async () => {
    const { version } = await kv.put("taken", "1");
    await expect(base().check("taken", null).commit()).rejects.toMatchObject({
      code: "CONDITION_FAILED",
      message: `expected "taken" to be absent, but it is at version ${version}; nothing was changed`,
      details: { key: "taken", version },
    });
    expect(await kv.get("a")).toBeNull();
  });

  test("a second commit", async () => {
    const atomic = kv.atomic().increment("commits");
    await atomic.commit();
    const second = { code: "BAD_REQUEST", message: sentence("commit was called before") };
    await expect(atomic.commit()).rejects.toMatchObject(second);
    expect(await textOf("commits")).toBe("1");
  });

  test("a check or change after the commit has begun", async () => {
    const atomic = kv.atomic().put("in time", "1");
    const committed = atomic.commit();
    expect(() => atomic.check("in time", "0.1")).toThrow("commit was called before");
    for (const write of LATE_WRITES) expect(() => write(atomic)).toThrow("commit was called before");
    await committed;
    expect([await textOf("in time"), await textOf("late")]).toEqual(["1", undefined]);
  });

  test.each<[string, (tx: Transaction) => unknown]>([
    ["done nothing", () => {}],
    ["read", (tx) => tx.get("in time")],
    ["written", (tx) => tx.put("in time", "2")],
  ])("a write on a transaction that has %s and ended", async (_, work) => {
    const ended = await kv.transaction(async (tx) => (await work(tx), tx));
    for (const write of LATE_WRITES) expect(() => write(ended)).toThrow("the transaction has ended");
  });

  test("arguments that are refused before anything is sent", () => {
    expect(() => kv.atomic().put("", "1")).toThrow("at least one character");
    expect(() => kv.atomic().increment("a", 0.5)).toThrow("whole number");
    expect(() => kv.atomic().check("a", undefined as unknown as null)).toThrow("check needs a version");
    expect(() => kv.atomic().put("a", "1", { previous: true } as object)).toThrow("no option previous");
  });
});

describe("kv.transaction", () => {
  test("runs again if another client has changed what it read, so no change is lost", async () => {
    await kv.put("balance", "0");
    const add = (amount: number): Promise<number> =>
      kv.transaction(async (tx) => {
        const balance = Number((await tx.get("balance"))?.text()) + amount;
        tx.put("balance", String(balance));
        tx.put(`receipt:${amount}`, "paid");
        return balance;
      });
    const balances = await Promise.all(numbers(6).map((index) => add(index + 1)));
    expect([Math.max(...balances), await textOf("balance")]).toEqual([21, "21"]);
  });

  test("of several that read 200 places and take the first free one, each gets its own", async () => {
    const places = numbers(200).map((index) => `place ${index}`);
    const take = (): Promise<number> =>
      kv.transaction(async (tx) => {
        const free = (await Promise.all(places.map((place) => tx.get(place)))).indexOf(null);
        tx.put(`place ${free}`, "taken");
        return free;
      });
    expect(new Set(await Promise.all(numbers(3).map(take)))).toEqual(new Set(numbers(3)));
  });

  test("what the function throws ends it, and nothing changes", async () => {
    const work = kv.transaction((tx) => {
      tx.put("thrown", "1");
      throw new Error("too little money");
    });
    await expect(work).rejects.toThrow("too little money");
    expect(await kv.get("thrown")).toBeNull();
  });

  test("a key cannot be read after it was written, and one without keys does nothing", async () => {
    const work = kv.transaction(async (tx) => {
      tx.increment("late");
      return await tx.get("late");
    });
    await expect(work).rejects.toMatchObject({
      code: "BAD_REQUEST",
      message: expect.stringContaining("late") as string,
    });
    expect(await kv.transaction(() => "done")).toBe("done");
  });

  test("an aborted transaction does not run again", async () => {
    const controller = new AbortController();
    let runs = 0;
    const work = kv.transaction(
      async (tx) => {
        runs++;
        await tx.get("busy");
        await kv.outside(() => kv.increment("busy"));
        if (runs === 2) controller.abort();
      },
      { signal: controller.signal },
    );
    await expect(work).rejects.toMatchObject({ outcome: "failed", details: { aborted: true } });
    expect(runs).toBe(2);
  });

  test("gives up after 20 runs, and names the key that others change", async () => {
    let runs = 0;
    const work = kv.transaction(async (tx) => {
      runs++;
      await tx.get("busy");
      await kv.outside(() => kv.increment("busy"));
      tx.put("quiet", "1");
    });
    await expect(work).rejects.toMatchObject({
      code: "CONDITION_FAILED",
      message: expect.stringContaining('conflict on "busy" in all 20 attempts') as string,
    });
    expect([runs, await kv.get("quiet")]).toEqual([20, null]);
  });

  test("reads the latest values, also if the client's default is level one", async () => {
    const levels: unknown[] = [];
    const store = {
      atomic: () => kv.atomic(),
      scanPage: () => expect.unreachable(),
      get: async (key: string, options: OperationOptions) => {
        levels.push(options.consistency);
        return await kv.get(key, options);
      },
    };
    await runTransaction(store, async (tx) => tx.get("a"));
    expect(levels).toEqual(["quorum"]);
  });
});

test("T10: a first attempt that arrives after its refused retry is never applied", async () => {
  const session = await openSession(cluster.addresses[0] ?? "");
  const attempt = {
    op: "atomic",
    checks: [{ key: "late:guard", version: null }],
    changes: [{ op: "put", key: "late:value", value: "1" }],
    operation: "late-client:1",
  } as const;
  await kv.put("late:guard", "1");
  await expect(session.call({ ...attempt, firstEpoch: 1 })).rejects.toMatchObject({ code: "CONDITION_FAILED" });
  await kv.delete("late:guard");
  await expect(session.call(attempt)).rejects.toMatchObject({ code: "TIMEOUT" });
  expect(await kv.get("late:value")).toBeNull();
  await session.close();
});

test("if one slot has no quorum nothing changes, and it works again when the node is back", async () => {
  const keys = numbers(40).map((index) => `part:${index}`); // some of them are on each node
  const putAll = (value: string): Atomic => keys.reduce((atomic, key) => atomic.put(key, value), kv.atomic());
  await putAll("old").commit();
  await cluster.stopNode("C");
  await soon(async () => {
    const refused = expect(putAll("new").commit({ timeoutMs: 1_000 })).rejects;
    await refused.toMatchObject({ code: "NO_QUORUM", outcome: "failed" });
  });
  await cluster.startNode("C");
  const values = await soon(() => Promise.all(keys.map(textOf)));
  expect(new Set(values)).toEqual(new Set(["old"]));
  await putAll("newer").commit();
  expect(await textOf("part:0")).toBe("newer");
});
