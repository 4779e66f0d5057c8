// The memory budget: who is evicted or refused when it is used up. test/cluster/memory/ has the
// real processes.
import { performance } from "node:perf_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { parsedBytes, nextAnswerBytes } from "../../../shared/net/parsed-bytes.ts";
import { type Holder, MemoryBudget, Reservation, STALLED_MS } from "../../../shared/net/memory-budget.ts";
import { followFakeTime } from "../../support/fake-time.ts";

const MIB = 1024 * 1024;

class Client implements Holder {
  readonly peer = "a client";
  readonly token: string;
  readonly #budget: MemoryBudget;
  heldBytes = 0;
  isWaiting = false;
  isEvicted = false;

  constructor(budget: MemoryBudget, token: string, mib: number) {
    this.#budget = budget;
    this.token = token;
    this.holds(mib, true);
  }

  holds(mib: number, progressed: boolean): void {
    this.heldBytes = mib * MIB;
    this.#budget.update(this, progressed);
  }

  evict(): void {
    this.heldBytes = 0;
    this.isEvicted = true;
  }
}

const budgetOf100 = (): MemoryBudget => new MemoryBudget(() => {}, 100 * MIB);
const evicted = (...clients: readonly Client[]): boolean[] => clients.map(({ isEvicted }) => isEvicted);

test("the client that has made no progress for the longest time goes first", () => {
  const budget = budgetOf100();
  const [first, second] = [new Client(budget, "shop", 40), new Client(budget, "shop", 40)];
  first.holds(30, true);
  second.holds(41, false);
  expect(evicted(first, second, new Client(budget, "shop", 40))).toEqual([false, true, false]);
  expect(budget.evicted).toBe(1);
});

test("busy clients of one token do not displace those of another, which is within its share", () => {
  const budget = budgetOf100();
  const modest = new Client(budget, "blog", 45);
  const greedy = Array.from({ length: 100 }, () => new Client(budget, "shop", 10));
  expect(modest.isEvicted).toBe(false);
  expect(greedy.filter(({ isEvicted }) => !isEvicted)).toEqual(greedy.slice(-5));
});

test("a stalled client goes before a busy one of any token, unless it waits for the server or has drained", () => {
  followFakeTime();
  const now = vi.spyOn(performance, "now").mockReturnValue(0);
  onTestFinished(() => now.mockRestore());
  const budget = budgetOf100();
  const waiting = Object.assign(new Client(budget, "blog", 10), { isWaiting: true });
  const drained = Object.assign(new Client(budget, "blog", 10), { heldBytes: 0 });
  const stalled = new Client(budget, "blog", 10);
  now.mockReturnValue(STALLED_MS + 1);
  const busy = [new Client(budget, "shop", 45), new Client(budget, "shop", 45)];
  expect(evicted(waiting, drained, stalled, ...busy)).toEqual([false, false, true, false, false]);
});

test("a client that is alone may hold twice the budget", () => {
  const client = new Client(budgetOf100(), "shop", 200);
  expect(client.isEvicted).toBe(false);
  client.holds(201, true);
  expect(client.isEvicted).toBe(true);
});

test("running requests are refused beyond their token's share, and fit again when others have ended", () => {
  const budget = budgetOf100();
  const first = new Reservation(budget, "shop");
  first.add(100 * MIB);
  expect(() => new Reservation(budget, "shop").add(MIB)).toThrow(expect.objectContaining({ code: "OVERLOADED" }));
  new Reservation(budget, "shop").add(1_000); // too small to count
  new Reservation(budget, "blog").add(40 * MIB);
  first.release();
  new Reservation(budget, "shop").add(60 * MIB);
  expect(() => first.add(MIB)).toThrow(/memory/);
});

test("a request within its share evicts the clients that exceed theirs", () => {
  const budget = budgetOf100();
  const greedy = [new Client(budget, "shop", 50), new Client(budget, "shop", 50)];
  new Reservation(budget, "blog").add(MIB);
  expect(evicted(...greedy)).toEqual([true, false]);
});

test("however many tokens there are, they get at most twice the budget", () => {
  const budget = budgetOf100();
  let mib = 0;
  for (let token = 0; token < 1_000; token++) while (budget.take(`token ${token}`, MIB)) mib++;
  expect(mib).toBe(200);
});

test("answers that share a value or a list pay for it once", () => {
  const value = "v".repeat(MIB);
  const got = { id: 1, value, version: "1.1" };
  expect(nextAnswerBytes(got, { ...got, id: 2 })).toBeLessThan(1_000);
  expect(nextAnswerBytes(got, { ...got, version: "1.2" })).toBeGreaterThan(MIB);
  const changes = [{ key: "k", value }];
  expect(nextAnswerBytes(undefined, { id: 1, changes })).toBeGreaterThan(MIB);
  expect(nextAnswerBytes(undefined, { id: 2, changes })).toBeLessThan(1_000);
});

test("the lists of a request are not remembered, so it costs the same each time", () => {
  const body = [["v".repeat(MIB)]];
  expect(parsedBytes(body)).toBeGreaterThan(MIB);
  expect(parsedBytes(body)).toBeGreaterThan(MIB);
});
