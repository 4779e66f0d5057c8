// A transaction's function that calls `tx.commit()` itself.
import { expect, test } from "vitest";
import { KvError, type Transaction } from "../../../../shared/client/client.ts";
import { aroundCommits, kv, prepared, stored, useStore } from "../collections/users.ts";

useStore();

const COMMITS = Object.entries<(tx: Transaction) => unknown>({
  awaited: (tx) => tx.commit(),
  caught: (tx) => tx.commit().catch(() => {}),
  "not awaited": (tx) => void tx.commit(),
  repeated: (tx) => Promise.all([tx.commit(), tx.commit()]).then(() => tx.commit()),
});

test.for(COMMITS)("a commit that is %s applies once, and the function has the last word", async ([, commit]) => {
  const run = (end: () => unknown): Promise<unknown> =>
    kv.transaction(async (tx) => {
      await Promise.all([tx.get("count"), tx.get("other")]);
      tx.increment("count");
      await commit(tx);
      return end();
    });
  expect(await run(() => "result")).toBe("result");
  for (const error of [new Error("no mail"), new KvError("CONDITION_FAILED", "taken", { key: "count" })])
    await expect(run(() => Promise.reject(error))).rejects.toBe(error);
  expect(await stored("")).toEqual({ count: "3" });
});

test.for(COMMITS)("a conflict in a commit that is %s runs the function again", async ([, commit]) => {
  let runs = 0;
  const client = aroundCommits((send) => (runs === 1 ? kv.put("count", "10").then(send) : send()));
  await client.transaction(async (tx) => {
    runs++;
    await tx.get("count");
    tx.increment("count");
    await commit(tx);
  });
  expect([runs, await stored("")]).toEqual([2, { count: "11" }]);
});

test.for(COMMITS)("any other error of a commit that is %s rejects the transaction", async ([, commit]) => {
  const count = async (tx: Transaction): Promise<void> => {
    tx.increment("count", 1, { max: 1 });
    await commit(tx);
  };
  const losing = aroundCommits((send) => send().then(() => Promise.reject(new KvError("LOST", "no answer"))));
  await expect(losing.transaction(count)).rejects.toMatchObject({ code: "LOST" });
  await expect(kv.transaction(count)).rejects.toMatchObject({ code: "OUT_OF_BOUNDS" });
  expect(await stored("")).toEqual({ count: "1" });
});

test("a write after the commit is refused, but the transaction has not failed", async () => {
  const users = await prepared({});
  await users.insert({ id: "taken" });
  const writes: ((tx: Transaction) => unknown)[] = [
    (tx) => tx.put("count", "0"),
    (tx) => tx.add(kv.stream("count"), 1),
    (tx) => users.insert({ id: "taken" }, { tx }),
  ];
  for (const write of writes) {
    const late = kv.transaction(async (tx) => {
      tx.increment("count");
      await tx.commit();
      await write(tx);
    });
    await expect(late).rejects.toMatchObject({ code: "PARTIAL", outcome: "unknown" });
  }
  expect(await stored("count")).toEqual({ count: "3" });
});

test("a read after the commit finds what is stored", async () => {
  const entry = await kv.transaction(async (tx) => {
    tx.increment("count");
    await tx.commit();
    return await tx.get("count");
  });
  expect(entry?.text()).toBe("1");
});

test("a transaction that has failed cannot be committed afterwards", async () => {
  let kept: Transaction | undefined;
  const failing = kv.transaction((tx) => {
    kept = tx;
    tx.put("count", "1");
    throw new Error("no funds");
  });
  await expect(failing).rejects.toThrow("no funds");
  await expect(kept?.commit()).rejects.toMatchObject({ outcome: "failed" });
  expect(await stored("")).toEqual({});
});
