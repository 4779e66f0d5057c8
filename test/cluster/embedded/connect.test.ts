// `connect` to the store in a directory: which one it finds, and how it follows the store through
// handovers, restarts and growth.
import { tracingChannel } from "node:diagnostics_channel";
import fs from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import driver from "../../../shared/adapters/unstorage.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { openAnySession } from "../../../shared/client/connection/store-sessions.ts";
import { nextIteration, sleep } from "../../../shared/process/timers.ts";
import { textOf } from "../../coordinator/embedded/folders.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { ROOT, runtime, upOnOwnPorts, useProjects } from "../up/commands.ts";
import { HAS_PRIVATE_NETWORKS, privateNetwork } from "../up/private-network.ts";
import { runApplication, startApplication } from "./applications.ts";
import { simulateBlockedGuestMs } from "../../simulation/mutants/switches.ts";

const SHARED = { ...PATIENT, shared: true };
const SHORT = { timeoutMs: 100 };
/** A client gives up a TCP connection whose ping has no answer for 4 s. */
const PING_OVERDUE_MS = 4_000;
const TOKEN = "0123456789abcdef0123";
const HOLD = 'await open({ shared: true }); setInterval(() => {}, 1_000); console.log("ready");';

useProjects();
beforeEach(() => process.chdir(folder));
afterEach(() => process.chdir(ROOT));

/** A short call can end before it has the reason, so it is repeated. */
function expectNoLeader(call: () => Promise<unknown>, reason: string): Promise<void> {
  return soon(() =>
    expect(call()).rejects.toMatchObject({ code: "NO_LEADER", message: expect.stringContaining(reason) }),
  );
}

async function nameAt(connecting: Promise<KvClient>): Promise<string | undefined> {
  await using kv = await connecting;
  return await textOf(kv, "name");
}

test("it finds ./data, or takes a directory, but an address stays an address", async () => {
  const port = await freePort();
  await using usual = await open("data", { ...SHARED, port });
  await using other = await open(String(port), SHARED);
  await Promise.all([usual.put("name", "usual"), other.put("name", "other")]);
  for (const name of ["localhost", "a, b", "x".repeat(200)]) {
    fs.symlinkSync(String(port), name);
    expect(await nameAt(connect(name, PATIENT))).toBe("other");
  }
  expect(await nameAt(connect(`./${port}`, PATIENT))).toBe("other");
  expect(await nameAt(connect(String(port), PATIENT))).toBe("usual");
  expect(await nameAt(connect(PATIENT))).toBe("usual");
  fs.mkdirSync("db1");
  for (const given of ["db1", "db2", ":memory:", "a\0b", ["./data"]])
    await expect(connect(given)).rejects.toMatchObject({ code: "BAD_REQUEST" });
  process.chdir("data");
  expect(await nameAt(connect(PATIENT))).toBe("usual");
  await expect(connect("")).rejects.toMatchObject({ code: "BAD_REQUEST" });
});

test("large values, tracing, an application's token and the driver of unstorage work", async () => {
  await using holder = await open("data", SHARED);
  const traced = vi.fn();
  const { start } = tracingChannel("holdfast:operation");
  start.subscribe(traced);
  onTestFinished(() => start.unsubscribe(traced));
  await using admin = await openAnySession("data/up/shared.sock", PATIENT);
  const { token } = await admin.call({ op: "addapp", app: "shop", prefix: "shop:" });
  await using kv = await connect("./data", { ...PATIENT, token });
  await kv.put("shop:large", "x".repeat(500_000));
  expect(traced).toHaveBeenCalledOnce();
  expect(await textOf(kv, "shop:large")).toHaveLength(500_000);
  await expect(kv.get("other")).rejects.toMatchObject({ code: "FORBIDDEN" });
  const storage = driver({ addresses: "./data", ...PATIENT });
  await storage.setItem("a", "1");
  await storage.dispose?.();
  expect(await textOf(holder, "storage:a")).toBe("1");
});

test("it neither creates nor runs a store, and says what is missing", async () => {
  await expectNoLeader(() => connect("./data", SHORT), "there is no store in");
  expect(fs.existsSync("data")).toBe(false);
  const early = connect("./data", PATIENT);
  await using holder = await open("data", SHARED);
  await using kv = await early;
  await holder.close();
  await expectNoLeader(() => kv.get("a", SHORT), "no running process shares the store");
  await using _exclusive = await open("data", PATIENT);
  await expectNoLeader(() => connect(SHORT), "{ shared: true }");
});

test("only the port needs the token, and it is used if the socket is out of reach", async () => {
  const ports = { port: await freePort(), token: TOKEN };
  const withToken = { ...PATIENT, token: TOKEN };
  {
    await using exclusive = await open("data", { ...PATIENT, ...ports });
    await exclusive.put("name", "shop");
    expect(await nameAt(connect(withToken))).toBe("shop");
    await expect(connect(PATIENT)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  }
  await using _holder = await open("data", { ...SHARED, ...ports });
  expect(await nameAt(connect(PATIENT))).toBe("shop");
  expect(await nameAt(connect(withToken))).toBe("shop");
  fs.mkdirSync("mounted/up", { recursive: true });
  for (const name of ["cluster.json", "port", "secret"]) fs.copyFileSync(`data/up/${name}`, `mounted/up/${name}`);
  expect(await nameAt(connect("./mounted", withToken))).toBe("shop");
});

test("a write at any moment of a handover has a known outcome", async () => {
  let holder = await open("data", SHARED);
  // Otherwise a stall of a second would make the holder take a client for blocked, and cut it off.
  simulateBlockedGuestMs(2 * PATIENT.timeoutMs);
  onTestFinished(() => simulateBlockedGuestMs());
  // A client that has been refused once sends nothing more. So each writes once, a little later.
  const clients = await Promise.all(Array.from({ length: 30 }, () => connect("./data", PATIENT)));
  // This one is never refused, so only the notice makes it release the holder.
  await using idle = await connect("./data", PATIENT);
  for (let round = 0; round < (LONG ? 20 : 2); round++) {
    const key = `count ${round}`;
    await Promise.all(clients.map((kv) => kv.increment(key)));
    await idle.put("idle", key);
    let isClosed = false;
    void holder.close().then(() => (isClosed = true));
    const failures: unknown[] = [];
    const writes: Promise<unknown>[] = [];
    for (const kv of clients) {
      writes.push(kv.increment(key).catch((error: unknown) => failures.push(error)));
      await nextIteration();
    }
    await until("each client to release the holder", () => isClosed);
    holder = await open("data", SHARED);
    await Promise.all(writes);
    expect([failures, await textOf(holder, key)]).toEqual([[], String(2 * clients.length)]);
  }
  await Promise.all([...clients, holder].map((kv) => kv.close()));
});

test.each([
  ["connect", () => connect("./data", PATIENT)],
  ["open", () => open("data", SHARED)],
])("with %s, other calls that time out at a blocked holder leave no write unknown", async (_name, reach) => {
  const holder = startApplication(HOLD);
  await holder.ready;
  await using kv = await reach();
  await using other = await reach();
  await other.put("taken", "first");
  holder.child.kill("SIGSTOP");
  // A retry could not tell whether `other` has overwritten its first attempt.
  const outcomes = Promise.allSettled([kv.put("taken", "second", { ifAbsent: true }), kv.increment("count")]);
  await expectNoLeader(() => kv.put("short", "", SHORT), "nothing was sent");
  await sleep(PING_OVERDUE_MS);
  const later = kv.increment("count");
  holder.child.kill("SIGCONT");
  expect(await outcomes).toMatchObject([{ reason: { code: "CONDITION_FAILED" } }, { value: { value: 1 } }]);
  expect(await later).toMatchObject({ value: 2 });
});

test("a client and its watch outlive a killed holder, and the growth into a cluster", async () => {
  const first = startApplication(HOLD);
  await first.ready;
  await using kv = await connect(PATIENT);
  process.chdir(ROOT);
  using live = await kv.live({ parse: (entry) => entry.text() });
  const expectService = async (value: string): Promise<void> => {
    await kv.get("name", { consistency: "all" }); // unlike a write, it can meet a dead connection
    await kv.put("name", value);
    expect(await textOf(kv, "name")).toBe(value);
    await until("the change", () => live.get("name") === value);
  };
  await expectService("first");
  await killProcess(first);
  const second = startApplication(HOLD);
  await second.ready;
  await expectService("second");
  await killProcess(second);
  const grown = await runtime(await upOnOwnPorts("--nodes", LONG ? "3" : "2", "--no-http", "--detach"));
  expect(grown.status, grown.err).toBe(0);
  await expectService("cluster");
  expect(await nameAt(connect(path.join(folder, "data"), PATIENT))).toBe("cluster");
});

test.skipIf(!HAS_PRIVATE_NETWORKS)("a script waits for the first start, and ends after close", async () => {
  const output = await runApplication(
    `const connecting = (await import("holdfast")).connect({ connectTimeoutMs: Infinity, timeoutMs: 60_000 });
     await open({ shared: true });
     const kv = await connecting;
     console.log((await kv.increment("count")).value);
     await kv.close();`,
    await privateNetwork(),
  );
  expect(output).toBe("1");
});
