// Many concurrent writes of one process, and the writes that wait in a limiter.
import { getEventListeners, once } from "node:events";
import { describe, expect, test, vi } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import { Limiter } from "../../../../shared/client/requests/queues/limiter.ts";
import { collected } from "../../../support/collect-garbage.ts";
import { LONG } from "../../../support/long.ts";
import { PATIENT } from "../../../support/patient.ts";
import { afterGets, declared, fill, names, otherClient, prepared, UNIQUE, useStore } from "./users.ts";

useStore();

const WRITES = LONG ? 20_000 : 1_000;

test("any number of concurrent inserts succeed", async () => {
  const users = await prepared(UNIQUE);
  await fill(users, names(WRITES));
  expect(await users.count("rank", { rank: 3 })).toBe(WRITES);
});

test("updates of one record through any collection object run once each, in order, and leave no listener", async () => {
  const users = await prepared({});
  await users.insert({ id: "a" });
  const { signal } = new AbortController();
  const runs: string[] = [];
  await Promise.all(
    names(WRITES).map((name) => declared({}, otherClient()).update("a", () => ({ runs: runs.push(name) }), { signal })),
  );
  expect([runs, await users.get("a")]).toEqual([names(WRITES), { id: "a", runs: WRITES }]);
  expect(getEventListeners(signal, "abort")).toEqual([]);
});

test("a collection keeps nothing of a record whose writes have ended", async () => {
  const users = await prepared({});
  const spy = vi.spyOn(Limiter.prototype, "isIdle", "get");
  await Promise.allSettled(["a", "a", "b"].map((id) => users.insert({ id })));
  const limiters = spy.mock.contexts.map((one) => new WeakRef(one as object));
  spy.mockRestore();
  await collected(() => limiters.every((one) => one.deref() === undefined));
  expect(limiters.length).toBeGreaterThanOrEqual(3);
  expect(await users.get("a")).toEqual({ id: "a" });
});

describe.each([
  ["a write of its record", ["a"]],
  ["64 other writes", names(64)],
])("a write that waits behind %s", (_, ids) => {
  test("ends with its signal or its timeoutMs, and is never sent", async () => {
    await prepared({});
    const gate = new EventTarget();
    const opened = once(gate, "open");
    const users = declared(
      {},
      afterGets(() => opened),
    );
    const running = fill(users, ids);
    const stop = new AbortController();
    const waiting = [{ signal: stop.signal }, { signal: AbortSignal.abort() }, { timeoutMs: 1 }].map((options) =>
      users.put({ id: "a", isSent: true }, options).catch((error: unknown) => error),
    );
    stop.abort();
    const aborted = { code: "CANCELLED", details: { id: "a", aborted: true } };
    expect(await Promise.all(waiting)).toMatchObject([aborted, aborted, { code: "OVERLOADED", details: { id: "a" } }]);
    gate.dispatchEvent(new Event("open"));
    await running;
    expect((await users.update("a", {}))?.["isSent"]).toBeUndefined();
  });

  test("is stored before the client closes", async () => {
    const client = await open(":memory:", PATIENT);
    const users = await prepared({}, client);
    const writes = Promise.allSettled([...ids, "a"].map((id) => users.put({ id })));
    await client.close();
    expect((await writes).at(-1)).toMatchObject({ value: { id: "a" } });
  });
});
