// `open`: the features of its client, the directories that it takes, and how clients share a store.
import fs from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import fc from "fast-check";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { attach } from "../../../coordinator/embedded/stores.ts";
import { CoordinatorServer } from "../../../coordinator/server/server.ts";
import { bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { openWith } from "../../../shared/client/embedded/open.ts";
import { formatAddress } from "../../../shared/model/address.ts";
import { lockDirectory, lockHolder } from "../../../shared/process/directory-lock.ts";
import { NodeServer } from "../../../storage-node/server.ts";
import { LONG, longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { data, folder, listing, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

const isLocked = async (): Promise<boolean> => (await lockHolder(path.join(data, "up", "A"))) !== undefined;

test("the client has every feature, and its data is there after the next open", async () => {
  const kv = await opened();
  const large = Buffer.alloc(1024 * 1024, "größer🙂");
  const flags = await kv.live({ prefix: "flag:" });
  await Promise.all([kv.put("large", large), kv.put("flag:a", "on"), kv.put("brief", "x", { ttlMs: 1 })]);
  await kv.putMany(Array.from({ length: 300 }, (_, index) => [`row~${String(index).padStart(3, "0")}`, "r"] as const));
  await kv.transaction(async (tx) => tx.put("copy", (await tx.get("flag:a"))?.text() ?? ""));
  await kv.prefix("shop:").increment("visits", 2);
  await (await kv.lock("report")).release();
  await kv.stream("events").add({ first: true });
  await soon(() => expect(flags.get("flag:a")?.text()).toBe("on"));
  await soon(async () => expect(await kv.get("brief")).toBeNull());
  await kv.close();
  await expect(kv.get("copy")).rejects.toMatchObject({ code: "SHUTTING_DOWN" });

  const again = await opened();
  expect(large.equals((await again.get("large"))?.bytes ?? Buffer.alloc(0))).toBe(true);
  expect([await textOf(again, "copy"), await textOf(again, "shop:visits")]).toEqual(["on", "2"]);
  expect(await again.count({ prefix: "row~" })).toEqual({ count: 300 });
  expect((await again.scanPage({ prefix: "row~", reverse: true, pageKeys: 1 })).keys).toEqual(["row~299"]);
  expect(await again.stream("events").add({})).toMatchObject({ id: 2 });
  expect(fs.readFileSync(path.join(data, ".gitignore"), "utf8")).toContain("*");
});

test("a BullMQ worker gets the jobs of a queue", async () => {
  const backend = bullmqBackend(await opened());
  const queue = new Queue("mail", { connection: {} }, backend);
  const seen: unknown[] = [];
  const worker = new Worker("mail", async (job) => void seen.push(job.data), { connection: {} }, backend);
  await queue.add("welcome", { to: "ann" });
  await soon(() => expect(seen).toEqual([{ to: "ann" }]));
  await Promise.all([worker.close(), queue.close()]);
});

test("a loop of awaited operations lets the event loop run", async () => {
  const kv = await opened();
  for (const operation of [() => kv.put("a", "1"), () => kv.get("a")]) {
    for (let round = 0; round < 30; round++) {
      let hasTurned = false;
      setImmediate(() => (hasTurned = true));
      for (const untilMs = performance.now() + 2; performance.now() < untilMs;) await operation();
      await operation();
      expect(hasTurned).toBe(true);
    }
  }
});

test("all spellings of a directory and all copies of the module share one store", async () => {
  fs.symlinkSync(folder, path.join(folder, "link"));
  const spellings = [data, `${data}/`, path.relative("", data), `${folder}/link/data`];
  const clients = await Promise.all(spellings.map((spelling) => opened(spelling)));
  const reloaded = `${path.join(import.meta.dirname, "../../../coordinator/embedded/stores.ts")}?reloaded`;
  const copy = (await import(reloaded)) as { readonly attach: typeof attach };
  expect(copy.attach).not.toBe(attach);
  clients.push(await openWith(copy.attach, data, PATIENT));
  for (const [index, kv] of clients.entries()) {
    expect(await isLocked()).toBe(true);
    expect(await kv.increment("count")).toMatchObject({ value: index + 1, version: expect.stringMatching(/^1\./) });
    await Promise.all([kv.close(), kv.close()]);
  }
  expect(await isLocked()).toBe(false);
});

test("opens and closes in any order lose no write, and leave nothing open", async () => {
  const step = fc.record({ action: fc.constantFrom("open", "close"), waits: fc.boolean() });
  let count = 0;
  const property = fc.asyncProperty(fc.array(step, { minLength: 3, maxLength: 7 }), async (steps) => {
    const clients: Promise<KvClient>[] = [];
    const started: Promise<unknown>[] = [];
    const close = async (): Promise<void> => await (await clients.shift())?.close();
    for (const { action, waits } of steps) {
      if (action === "open") clients.push(opened().then((kv) => kv.increment("count").then(() => (count++, kv))));
      started.push(action === "open" ? (clients.at(-1) as Promise<KvClient>) : close());
      if (waits) await started.at(-1);
    }
    await Promise.all([...started, ...clients.map(() => undefined).map(close)]);
    if (fs.existsSync(data)) expect(await isLocked()).toBe(false);
  });
  await fc.assert(property, { numRuns: LONG ? 5 : 1, endOnFailure: true });
  expect(await (await opened()).increment("count")).toMatchObject({ value: count + 1 });
});

test("a directory opens while it is closing, and after it was copied or moved", async () => {
  const first = await opened();
  await first.put("a", "1");
  const closing = first.close();
  await new Promise(setImmediate);
  const second = await opened();
  await closing;
  await second.append("a", "2");
  await second.close();
  fs.cpSync(data, `${data}-copy`, { recursive: true });
  fs.renameSync(data, `${data}-moved`);
  const [copy, moved] = [await opened(`${data}-copy`), await opened(`${data}-moved`)];
  await copy.append("a", "3");
  expect([await textOf(copy, "a"), await textOf(moved, "a")]).toEqual(["123", "12"]);
});

longTest("the log does not grow with the number of opens", async () => {
  for (let round = 1; round <= 30; round++) {
    const kv = await opened();
    expect(await kv.increment("count")).toMatchObject({ value: round });
    await kv.close();
    expect(fs.readdirSync(path.join(data, "up", "A")).filter((name) => name.startsWith("log-")).length).toBeLessThan(
      10,
    );
  }
});

test("it waits for a holder that is ending, and refuses one that stays", async () => {
  fs.mkdirSync(path.join(data, "up", "A"), { recursive: true });
  const node = await lockDirectory(path.join(data, "up", "A"));
  await expect(opened()).rejects.toMatchObject({ code: "LOCKED", message: expect.stringContaining("Use connect()") });
  await node.release();
  const holder = await lockDirectory(path.join(data, "up"));
  const refusal = { code: "LOCKED", message: expect.stringMatching(/another thread.*holdfast up .*data/) };
  await expect(opened(data, { timeoutMs: 1 })).rejects.toMatchObject(refusal);
  const opening = opened();
  await sleep(50);
  await holder.release();
  expect(await textOf(await opening, "a")).toBeUndefined();
});

const CLUSTER_FILE = JSON.stringify({ format: 1, cluster: "c", addresses: ["127.0.0.1:5001"] });

test.each([
  ["other files", { "notes.txt": "" }, /has other files, such as "notes.txt"/],
  ["a node that was started by hand", { "format.json": "{}" }, /has other files/],
  ["a coordinator's files", { "cluster.json": CLUSTER_FILE }, /belongs to a cluster/],
  ["two nodes", { "up/A/format.json": "{}", "up/B/format.json": "{}" }, /to a cluster.*removed B, delete .*up\/B$/],
])("a directory with %s is refused untouched", async (_what, files, message) => {
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(path.join(data, name)), { recursive: true });
    fs.writeFileSync(path.join(data, name), text);
  }
  const before = listing(data);
  await expect(opened()).rejects.toMatchObject({ code: "BAD_REQUEST", message: expect.stringMatching(message) });
  expect(listing(data)).toEqual(before);
});

longTest("a node whose cluster has a node elsewhere is refused, even without a cluster file", async () => {
  const quiet = { host: "127.0.0.1", port: 0, log: () => {}, notice: () => {}, role: () => {}, failed: () => {} };
  const places = { A: path.join(data, "up", "A"), B: path.join(folder, "elsewhere") };
  const clusterFile = path.join(folder, "cluster.json");
  const leader = new CoordinatorServer({ ...quiet, clusterFile, join: [], valueBytesMax: 1024 });
  await leader.start();
  await leader.roleDecided;
  const nodes: NodeServer[] = [];
  for (const [node, dataDirectory] of Object.entries(places)) {
    const server = await NodeServer.start({ ...quiet, dataDirectory });
    nodes.push(server);
    await using session = await openSession(leader.address, PATIENT);
    await session.call({ op: "addnode", node: node as never, address: formatAddress(server.address) });
  }
  await leader.stop();
  await Promise.all(nodes.map((node) => node.stop()));
  await expect(opened()).rejects.toThrow(/belongs to a cluster/);
  expect(await isLocked()).toBe(false);
});

test.each([
  [undefined, {}, /needs the path of a directory/],
  ["", {}, /needs the path of a directory/],
  ["data", null, /must be a plain object/],
  ["data", { prot: 7401 }, /has no option prot/],
  ["data", { timeoutMs: "5" }, /timeoutMs must be a number/],
  ["data", { port: "7401" }, /port must be a whole number/],
  ["data", { http: 0 }, /http must be a whole number/],
  ["data", { port: 7401, http: 7401 }, /must differ/],
  ["data", { port: 7401, host: "0.0.0.0" }, /needs token and tls/],
  ["data", { port: 7401, token: "short" }, /malformed token/],
  ["data", { port: 7401, tls: null }, /tls needs ca, cert and key/],
])("open(%j, %j) is refused before anything is created", async (name, options, message) => {
  const refused = open((name && path.join(folder, name)) as string, options as never);
  await expect(refused).rejects.toMatchObject({ code: "BAD_REQUEST", message: expect.stringMatching(message) });
  expect(fs.readdirSync(folder)).toEqual([]);
});

test("the folder up of a store is refused, and its parent is suggested", async () => {
  await opened();
  await expect(opened(path.join(data, "up"))).rejects.toThrow(`Use open(${JSON.stringify(data)})`);
});

test("a file is refused", async () => {
  fs.writeFileSync(data, "");
  await expect(opened()).rejects.toMatchObject({ code: "BAD_REQUEST" });
});
