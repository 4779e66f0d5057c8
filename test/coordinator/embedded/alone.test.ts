// An embedded store through stalls, sleeps and idle times (C18). The clocks jump, so nothing waits.
// test/cluster/embedded/hostile-host.test.ts blocks a real process.
import { setImmediate as nextIteration } from "node:timers/promises";
import { afterEach, expect, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { timeSource } from "../../../shared/process/time-source.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { data, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();
afterEach(() => void vi.restoreAllMocks());

const MINUTE = 60_000;

/** `stall` moves both clocks. `sleep` moves only the wall clock, as a suspended machine does. */
function controlClocks() {
  const { monotonicMs, wallClockMs } = timeSource;
  const ahead = { monotonic: 0, wall: 0 };
  vi.spyOn(timeSource, "monotonicMs").mockImplementation(() => monotonicMs() + ahead.monotonic);
  vi.spyOn(timeSource, "wallClockMs").mockImplementation(() => wallClockMs() + ahead.wall);
  const sleep = (ms: number): void => void (ahead.wall += ms);
  const stall = (ms: number): void => {
    ahead.monotonic += ms;
    sleep(ms);
  };
  return { sleep, stall };
}

test("a stall before any step of an operation costs neither the operation nor the epoch", async () => {
  const kv = await opened();
  const { stall } = controlClocks();
  for (let iterations = -1; iterations < 5; iterations++) {
    const counted = iterations < 0 ? undefined : kv.increment("count");
    for (let iteration = 0; iteration < iterations; iteration++) await nextIteration();
    stall(15_000);
    expect((await (counted ?? kv.increment("count"))).value).toBe(iterations + 2);
  }
  expect((await kv.put("a", "1")).version).toMatch(/^1\./);
});

test.each(["sleep", "stall"] as const)("right after a %s, keys have expired, and a watch goes on", async (how) => {
  const kv = await opened();
  const clocks = controlClocks();
  const copy = await kv.live({ prefix: "watched:" });
  for (const key of ["one", "quorum", "watched:short"]) await kv.put(key, "x", { ttlMs: 30 * MINUTE });
  await kv.put("watched:long", "x", { ttlMs: 90 * MINUTE });
  await soon(() => expect([...copy.keys()]).toHaveLength(2));
  clocks[how](60 * MINUTE);
  for (const consistency of ["one", "quorum"] as const) expect(await kv.get(consistency, { consistency })).toBeNull();
  expect((await kv.get("watched:long"))?.ttlMs).toBeLessThanOrEqual(30 * MINUTE);
  await kv.put("watched:new", "x");
  await soon(() => expect([...copy.keys()].sort()).toEqual(["watched:long", "watched:new"]));
  copy.close();
});

test("tokens are accepted, made and revoked after ten idle minutes", async () => {
  const [port, token] = [await freePort(), "the-admin-token-of-this-test"];
  const address = `127.0.0.1:${port}`;
  await (await opened()).close(); // so this leader has a predecessor
  await (await opened(data, { port, token })).put("shop/a", "1");
  const { stall } = controlClocks();
  await using admin = await openSession(address, { ...PATIENT, credentials: { token } });
  const shop = await admin.call({ op: "addapp", app: "shop" });
  stall(11 * MINUTE);
  await using client = await connect(address, { ...PATIENT, token: shop.token });
  expect(await textOf(client, "a")).toBe("1");
  stall(11 * MINUTE);
  await admin.call({ op: "removeapp", app: "shop" });
  await expect(connect(address, { ...PATIENT, token: shop.token })).rejects.toMatchObject({ code: "UNAUTHORIZED" });
});
