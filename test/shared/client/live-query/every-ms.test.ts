// The option `everyMs` of `watchQuery`.
import { expect, test, vi } from "vitest";
import type { Transaction } from "../../../../shared/client/client.ts";
import { monotonicMs } from "../../../../shared/process/clock.ts";
import { sleep } from "../../../../shared/process/timers.ts";
import { toArray } from "../../../support/to-array.ts";
import { kv, prepared, useStore } from "../collections/users.ts";

const EVERY = { everyMs: 50 };
const DAY_MS = 86_400_000;

useStore();

test("a list up to now shows the records whose time has come, without a write", async () => {
  const posts = await prepared({ indexes: { time: { sort: ["at"] } } });
  let now = 1;
  await posts.insertMany([0, 1, 2].map((at) => ({ id: `post ${at}`, at })));
  const shown: unknown[] = [];
  const latest = (tx: Transaction) => posts.list("time", {}, { to: now, reverse: true, limit: 2, tx });
  for await (const { items } of kv.watchQuery(latest, EVERY)) {
    shown.push(items.map(({ at }) => at));
    if (++now === 4) break;
  }
  expect(shown).toEqual([[0], [1, 0], [2, 1]]);
});

test("slow runs never overlap, each waits after the last, and an equal result is skipped", async () => {
  const pausesMs: number[] = [];
  let endedAtMs = -Infinity;
  const slow = async (): Promise<boolean> => {
    pausesMs.push(monotonicMs() - endedAtMs);
    endedAtMs = Infinity;
    await sleep(150);
    endedAtMs = monotonicMs();
    return pausesMs.length === 4;
  };
  const shown: boolean[] = [];
  for await (const isLast of kv.watchQuery(slow, { everyMs: 100 })) if (shown.push(isLast) === 2) break;
  expect(shown).toEqual([false, true]);
  expect(Math.min(...pausesMs)).toBeGreaterThan(75); // a timer may fire early by the loop's cached time
});

test.for([
  { reverse: false, later: { from: "2", to: "7" }, fetched: { from: "5", to: "7" } },
  { reverse: true, later: { from: "2", to: "7" }, fetched: { from: "5", to: "7" } },
  { reverse: false, later: { from: "0", to: "5" }, fetched: { from: "0", to: "2" } },
  { reverse: true, later: { from: "0", to: "5" }, fetched: { from: "0", to: "2" } },
])("a scan that moves to $later fetches only $fetched, reverse: $reverse", async ({ reverse, later, fetched }) => {
  const digits = ["0", "1", "2", "3", "4", "5", "6", "7"];
  await kv.putMany(digits.map((digit) => [`rows~${digit}`, digit]));
  let range = { from: "2", to: "5" };
  const scan = async (tx: Transaction): Promise<string[]> =>
    (await toArray(tx.scan({ prefix: "rows~", ...range, reverse, values: true }))).map((entry) => entry.text());
  const results = kv.watchQuery(scan, EVERY);
  await results.next();
  const [pages, gets] = [vi.spyOn(kv, "scanPage"), vi.spyOn(kv, "get")];
  range = later;
  const wanted = digits.filter((digit) => later.from <= digit && digit < later.to);
  expect((await results.next()).value).toEqual(reverse ? wanted.reverse() : wanted);
  await results.return();
  expect([pages.mock.calls, gets.mock.calls]).toMatchObject([[[fetched]], []]);
});

test("a change does not wait for a day, and the end of the loop leaves no timer", async () => {
  const results = kv.watchQuery(async (tx) => (await tx.get("key"))?.text(), { everyMs: DAY_MS });
  await results.next();
  await kv.put("key", "new");
  expect((await results.next()).value).toBe("new");
  await results.return();
});

test.for([49, DAY_MS + 1, 50.5, 0, -50, NaN, Infinity, "100", null, 100n])("%s is refused at the call", (everyMs) => {
  expect(() => kv.watchQuery(() => 1, { everyMs } as never)).toThrow("everyMs must be a whole number from 50 to");
});
