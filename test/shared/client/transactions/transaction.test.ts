// Transactions that compete for one key, with a slow store and simulated time.
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Atomic } from "../../../../shared/client/transactions/atomic.ts";
import { CONCURRENT } from "../../../../shared/client/requests/retries/retry-conflicts.ts";
import type { AtomicRequest } from "../../../../shared/protocol/atomic.ts";
import type { Committed } from "../../../../shared/client/requests/results.ts";
import { Entry } from "../../../../shared/client/values/entry.ts";
import { runTransaction } from "../../../../shared/client/transactions/run-transaction.ts";
import type { Transaction } from "../../../../shared/client/transactions/transaction.ts";
import { KvError } from "../../../../shared/errors.ts";
import { followFakeTime } from "../../../support/fake-time.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

beforeEach(() => {
  followFakeTime();
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"] });
  vi.spyOn(performance, "now").mockImplementation(() => Date.now());
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

/** A store with one key that counts its changes. It needs 200 to 400 ms for each answer. */
class SlowStore {
  readonly scanPage = (): never => expect.unreachable();
  readonly #random = seededRandom(SEED);
  changes = 0;

  async get(key: string): Promise<Entry> {
    await this.#wait();
    return new Entry({ key, value: "", version: `1.${this.changes}` });
  }

  atomic(): Atomic {
    return new Atomic({
      wireValue: () => "",
      message: () => expect.unreachable(),
      commit: async ({ checks }) => {
        await this.#wait();
        if (checks[0]?.version !== `1.${this.changes}`)
          throw new KvError("CONDITION_FAILED", "changed", { key: "stock" });
        return { version: `1.${++this.changes}` };
      },
    });
  }

  async #wait(): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, 200 + this.#random() * 200));
  }
}

/**
 * A store that remembers how often its keys were checked. Another client moves 10 from a to b
 * between two reads.
 */
class MovingStore {
  readonly scanPage = (): never => expect.unreachable();
  checks = 0;
  /** What the check of the reads ends with, if not with an answer. */
  failure: KvError | undefined;
  readonly #balances: Record<string, number> = { a: 50, b: 50 };
  #version = 1;
  #isMoved = false;

  async get(key: string): Promise<Entry> {
    if (key === "broken") throw new KvError("NO_QUORUM", "no quorum");
    const entry = new Entry({ key, value: String(this.#balances[key]), version: `1.${this.#version}` });
    if (!this.#isMoved) this.#move();
    return entry;
  }

  #move(): void {
    this.#isMoved = true;
    this.#version++;
    Object.assign(this.#balances, { a: 40, b: 60 });
  }

  atomic(): Atomic {
    const commit = async ({ checks }: AtomicRequest): Promise<Committed> => {
      this.checks++;
      if (this.failure) throw this.failure;
      const changed = checks.find(({ version }) => version !== `1.${this.#version}`);
      if (changed) throw new KvError("CONDITION_FAILED", "changed", { key: changed.key });
      return { version: "1.9" };
    };
    return new Atomic({ wireValue: () => "", message: () => expect.unreachable(), commit });
  }
}

/** Throws if the sum of two balances is not 100, which it always is. */
async function audit(tx: Transaction): Promise<string> {
  const sum = Number((await tx.get("a"))?.text()) + Number((await tx.get("b"))?.text());
  if (sum !== 100) throw new Error(`the sum is ${sum}`);
  return "the sum is 100";
}

test("a function that throws because of a state that did not exist runs again", async () => {
  const result = runTransaction(new MovingStore(), audit);
  await vi.runAllTimersAsync();
  expect(await result).toBe("the sum is 100");
});

test("so does one that catches its error and writes nothing", async () => {
  const result = runTransaction(new MovingStore(), (tx) => audit(tx).catch(String));
  await vi.runAllTimersAsync();
  expect(await result).toBe("the sum is 100");
});

test("an error that rests on what was there reaches the caller, and nothing is changed", async () => {
  const store = new MovingStore();
  await store.get("a");
  const refuse = async (tx: Transaction): Promise<void> => {
    tx.put("c", "1");
    await audit(tx);
    throw new Error("too little money");
  };
  await expect(runTransaction(store, refuse)).rejects.toThrow("too little money");
  expect(store.checks).toBe(1);
  store.failure = new KvError("FORBIDDEN", "this token may only read");
  await expect(runTransaction(store, refuse)).rejects.toThrow("too little money");
});

test("if the cluster fails, the caller gets its error", async () => {
  const store = new MovingStore();
  const readBroken = async (tx: Transaction): Promise<void> => {
    await Promise.all([tx.get("a"), tx.get("b"), tx.get("broken")]);
  };
  await expect(runTransaction(store, readBroken)).rejects.toMatchObject({ code: "NO_QUORUM" });
  expect(store.checks).toBe(0);
  store.failure = new KvError("TIMEOUT", "no answer");
  const untrue = async (tx: Transaction): Promise<void> => void (await audit(tx), await Promise.reject(new Error()));
  await expect(runTransaction(store, untrue)).rejects.toMatchObject({ code: "TIMEOUT" });
});

test("many transactions on one key all get through, also if each run takes long", async () => {
  const store = new SlowStore();
  const sales = Array.from({ length: 40 }, () => runTransaction(store, (tx) => tx.get("stock")));
  const results = Promise.allSettled(sales);
  await vi.runAllTimersAsync();
  expect((await results).filter(({ status }) => status === "rejected")).toEqual([]);
  expect(store.changes).toBe(40);
});

/** Runs a transaction whose function takes `workMs`, and returns its error and when that came. */
async function timed(store: SlowStore, timeoutMs: number, workMs: number, work: () => unknown = () => {}) {
  const startedAt = Date.now();
  const run = async (tx: Transaction): Promise<void> => {
    await tx.get("stock");
    await new Promise((resolve) => setTimeout(resolve, workMs));
    work();
    tx.put("stock", "");
  };
  const ended = runTransaction(store, run, { timeoutMs }).then(
    () => ({ error: undefined, tookMs: Date.now() - startedAt }),
    (error: KvError) => ({ error, tookMs: Date.now() - startedAt }),
  );
  await vi.runAllTimersAsync();
  return await ended;
}

test("timeoutMs bounds all runs together", async () => {
  const store = new SlowStore();
  const { error, tookMs } = await timed(store, 5_000, 50, () => store.changes++);
  expect(error).toMatchObject({ code: "CONDITION_FAILED", outcome: "failed" });
  expect(store.changes).toBeGreaterThan(1);
  expect(tookMs).toBeLessThanOrEqual(5_000);
});

test("a function that outlasts timeoutMs does not hold its caller, and never commits", async () => {
  const store = new SlowStore();
  expect(await timed(store, 1_000, 30_000)).toMatchObject({ error: { code: "CANCELLED" }, tookMs: 1_000 });
  expect(store.changes).toBe(0);
});

test("a run that has waited for a failover does not make the next pause longer than a second", () => {
  expect([CONCURRENT(1, 10), CONCURRENT(1, 3_000)]).toEqual([40, 1_000]);
});
