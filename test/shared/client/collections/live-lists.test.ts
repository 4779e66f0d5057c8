import { getEventListeners } from "node:events";
import { expect, test, vi } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import { anyOf } from "../../../../shared/client/client.ts";
import { ChangeFeed } from "../../../../shared/client/watches/change-feed.ts";
import { PATIENT } from "../../../support/patient.ts";
import { declared, idsOf, kv, OLD, otherClient, prepared, schemaOf, stored, type Users, useStore } from "./users.ts";

type Pages = ReturnType<Users["watch"]>;

const { indexes } = OLD;
const ROME = { city: "rome" };

useStore();

async function nextIds(pages: Pages): Promise<unknown> {
  const { value } = await pages.next();
  return value && idsOf(value);
}

/** Resolves when the client has received all earlier changes. */
async function received(): Promise<void> {
  using copy = await kv.live({ prefix: "marker~" });
  await copy.waitFor(await kv.put("marker~", ""));
}

test("it follows inserts, edits, moves and deletes, in its own tenant", async () => {
  const users = await prepared({ indexes });
  const acme = users.tenant("acme");
  const pages = acme.watch("city", { city: anyOf(["rome", "oslo"]) });
  expect(await nextIds(pages)).toEqual([]);
  await Promise.all([users.insert({ id: "other", ...ROME }), acme.insert({ id: "a", ...ROME })]);
  expect(await nextIds(pages)).toEqual(["a"]);
  await acme.update("a", { age: 3 });
  expect((await pages.next()).value).toEqual({ items: [{ id: "a", ...ROME, age: 3 }], next: undefined });
  await acme.update("a", { city: "lima" });
  expect(await nextIds(pages)).toEqual([]);
  await acme.update("a", { city: "oslo" });
  expect(await nextIds(pages)).toEqual(["a"]);
  await acme.delete("a");
  expect(await nextIds(pages)).toEqual([]);
});

test("a delete before its offset or after its end changes the page", async () => {
  const users = await prepared({ indexes });
  await users.insertMany(["a", "b", "c", "d"].map((id) => ({ id, ...ROME })));
  const pages = users.watch("city", ROME, { offset: 1, limit: 1 });
  expect(await nextIds(pages)).toEqual(["b"]);
  await users.delete("a");
  expect(await nextIds(pages)).toEqual(["c"]);
  await users.delete("d");
  expect((await pages.next()).value).toMatchObject({ next: undefined });
});

test("the end of one loop leaves the others of its group alone", async () => {
  const users = await prepared({ indexes });
  const [first, ...others] = [1, 2, 3].map(() => users.watch("city", ROME));
  await Promise.all([first!, ...others].map(nextIds));
  await first!.return();
  await users.insert({ id: "a", ...ROME });
  expect(await Promise.all(others.map(nextIds))).toEqual([["a"], ["a"]]);
});

test("a slow loop reads once for a burst, and gets no page twice", async () => {
  const users = await prepared({ indexes });
  const pages = users.watch("city", ROME, { to: "x" });
  await pages.next();
  using scans = vi.spyOn(kv, "scanPage");
  for (const id of "abc") await users.insert({ id, ...ROME });
  await received();
  const { items } = (await pages.next()).value!;
  expect([items.splice(0).length, scans.mock.calls.length]).toEqual([3, 1]);
  using reads = vi.spyOn(kv, "getMany");
  const waiting = nextIds(pages);
  await users.insert({ id: "z", ...ROME });
  await expect.poll(() => reads.mock.settledResults[0]?.type).toBe("fulfilled");
  await users.delete("a");
  expect(await waiting).toEqual(["b", "c"]);
});

test("it listens to the empty group of a converted value", async () => {
  const schema = schemaOf(({ id, city }) => ({ id, city: String(city).toLowerCase() }));
  const users = await prepared({ schema, indexes });
  const pages = users.watch("city", { city: "Rome" });
  await pages.next();
  await users.insert({ id: "a", city: "ROME" });
  expect(await nextIds(pages)).toEqual(["a"]);
});

test("the caller may change its arguments afterwards", async () => {
  const users = await prepared({ indexes: { city: { by: ["city"], sort: ["born"] } } });
  await users.insert({ id: "a", ...ROME, born: new Date(5) });
  const [where, from] = [{ ...ROME }, new Date(0)];
  const pages = users.watch("city", where, { from });
  where.city = "oslo";
  from.setTime(10);
  expect(await nextIds(pages)).toEqual(["a"]);
});

test("it outlasts a restore, and ends when its index is dropped", async () => {
  const users = await prepared({ indexes });
  await users.insert({ id: "a", ...ROME });
  const backup = await stored();
  await users.delete("a");
  const pages = users.watch("city", ROME);
  await pages.next();
  await kv.deletePrefix("users:");
  using gets = vi.spyOn(kv, "get");
  const waiting = nextIds(pages);
  await expect.poll(() => gets.mock.settledResults).toContainEqual({ type: "fulfilled", value: null });
  await kv.putMany(Object.entries(backup));
  expect(await waiting).toEqual(["a"]);
  await declared({}).prune();
  await expect(pages.next()).rejects.toMatchObject({ code: "NOT_READY" });
});

test("it refuses what list refuses, and tx", async () => {
  const users = declared(OLD);
  expect(() => users.watch("city", {})).toThrow("needs a value for city");
  expect(() => users.watch("city", ROME, { tx: {} as never })).toThrow('cannot have "tx"');
  await expect(users.watch("city", ROME).next()).rejects.toMatchObject({ code: "NOT_READY" });
  const pages = (await prepared(OLD)).watch("city", ROME);
  await pages.next();
  await declared({ indexes }).insert(ROME);
  await expect(pages.next()).rejects.toMatchObject({ code: "INVALID_VALUE" });
});

test.for(["return", "dispose", "signal", "close"] as const)(
  "%s ends a waiting loop, and frees its watches",
  async (how) => {
    const users = await prepared({ indexes });
    using closes = vi.spyOn(ChangeFeed.prototype, "close");
    for (const hasPage of [false, true]) {
      const ending = new AbortController();
      const own = otherClient();
      const pages = declared({ indexes }, own).watch("city", ROME, { signal: ending.signal });
      if (hasPage) await pages.next();
      const waiting = pages.next();
      await {
        dispose: () => (pages as Pages & AsyncDisposable)[Symbol.asyncDispose](),
        return: () => pages.return(),
        signal: async () => ending.abort(),
        close: () => own.close(),
      }[how]();
      expect([(await waiting).done, getEventListeners(ending.signal, "abort")]).toEqual([true, []]);
    }
    expect(closes).toHaveBeenCalledTimes(4);
    expect((await users.watch("city", ROME, { signal: AbortSignal.abort() }).next()).done).toBe(true);
  },
);

test("a closed client refuses it", async () => {
  const closed = await open(":memory:", PATIENT);
  await closed.close();
  await expect(declared(OLD, closed).watch("city", ROME).next()).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
});
