// No answer of a Redis port comes from an old copy of a collection, whatever has happened to the
// cluster. The ports run in this process, so that the tests can see when they skip the fetch.
import fs from "node:fs";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { encodeValue } from "../../coordinator/redis/keyspace/values.ts";
import { RedisServer } from "../../coordinator/redis/server.ts";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { KnownText } from "../../shared/client/requests/reads/known-text.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { ask, type Value } from "../coordinator/redis/talk.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { startProgram } from "../support/processes/node-process.ts";

/** Nodes leave a value of this size out of a quorum read. */
const PADDING = "p".repeat(20_000);
const hashWith = (field: string): string | Uint8Array => encodeValue(new Map(Object.entries({ field, PADDING })));

type Send = (...lines: readonly string[]) => Promise<Value | undefined>;

let cluster: ClusterProcess;
let kv: KvClient;

beforeAll(async () => {
  cluster = await ClusterProcess.start({ nodes: 1, coordinators: 2 });
  kv = await connect(cluster.addresses, PATIENT);
});
afterEach(() => void vi.restoreAllMocks());
afterAll(async () => {
  await kv.close();
  await closeEverything();
});

/** Returns a function that sends lines on a new connection, and returns the last reply. */
async function startPort(): Promise<Send> {
  const own = await connect(cluster.addresses, PATIENT);
  const server = await RedisServer.start({ host: "127.0.0.1", port: 0, kv: own, security: NO_SECURITY, log: () => {} });
  onTestFinished(async () => {
    await server.stop();
    await own.close();
  });
  return async (...lines) => (await ask(Number(server.address.split(":")[1]), ...lines)).at(-1);
}

/** Reads the field until the port answers without fetching the hash. */
async function untilKept(send: Send, key: string, field: string): Promise<void> {
  const isValueOf = vi.spyOn(KnownText.prototype, "isValueOf");
  await until(`the port keeps ${key}`, async () => {
    isValueOf.mockClear();
    expect(await send(`HGET ${key} field`)).toBe(field);
    return isValueOf.mock.results.some(({ value }) => value === true);
  });
}

async function holdfast(...words: readonly string[]): Promise<void> {
  const args = [...words, "--connect", cluster.addresses.join()];
  const { code, stderr } = await startProgram("runtime", args, cluster.folder).ended;
  expect(code, stderr).toBe(0);
}

test("each port sees the writes of the other one, at every level", async () => {
  const [one, other] = [await startPort(), await startPort()];
  await kv.put("shared", hashWith("0"));
  for (const [turn, level] of ["quorum", "one", "all", "quorum"].entries()) {
    const [writer, reader] = turn % 2 === 0 ? [one, other] : [other, one];
    for (const send of [writer, reader]) await untilKept(send, "shared", String(turn));
    expect(await writer("HINCRBY shared field 1")).toBe(turn + 1);
    expect(await reader(`AUTH ${level} any`, "HGET shared field")).toBe(String(turn + 1));
  }
});

test("no increment is lost between two ports that keep the hash", async () => {
  const ports = [await startPort(), await startPort()];
  await kv.put("counted", hashWith("0"));
  const count = async (send: Send): Promise<void> => {
    for (let turn = 0; turn < 20; turn++) {
      const written = Number(await send("HINCRBY counted field 1"));
      for (const reader of ports) expect(Number(await reader("HGET counted field"))).toBeGreaterThanOrEqual(written);
    }
  };
  await Promise.all([...ports, ...ports].map(count));
  for (const send of ports) expect(await send("HGET counted field")).toBe("80");
});

test("a kept hash has the cluster's expiry, and is gone after it", async () => {
  const send = await startPort();
  const expiresAt = new Date(Date.now() + 86_400_000);
  await kv.put("expiring", hashWith("old"), { expiresAt });
  await untilKept(send, "expiring", "old");
  expect(await send("PEXPIRETIME expiring")).toBe(expiresAt.getTime());
  await kv.expire("expiring", { ttlMs: 1 });
  await until("it expires", async () => (await kv.get("expiring")) === null);
  expect(await send("HGET expiring field")).toBeNull();
  expect(await send("HSET expiring field new", "HLEN expiring")).toBe(1);
});

test("a token gets no hash from a copy that it may not read", async () => {
  const send = await startPort();
  const tokenOf = async (app: string, prefix?: string): Promise<string> =>
    (await cluster.call({ op: "addapp", app, ...(prefix !== undefined && { prefix }) })).token;
  const [shop, blog, adopting] = [await tokenOf("shop"), await tokenOf("blog"), await tokenOf("wiki", "wiki:")];
  // All three have the same version and operation id.
  const atomic = kv.atomic().put("secret", hashWith("operator")).put("shop/secret", hashWith("shop"));
  await atomic.put("blog/secret", hashWith("blog")).commit();
  const as =
    (token: string): Send =>
    (...lines) =>
      send(`AUTH ${token}`, ...lines);
  await untilKept(send, "secret", "operator");
  await untilKept(as(shop), "secret", "shop");
  await untilKept(as(blog), "secret", "blog");
  expect(await as(blog)("HGET shop/secret field")).toBeNull();
  for (const key of ["secret", "shop/secret"]) expect(await as(adopting)(`HGET ${key} field`)).toMatch(/^-NOPERM /);
});

test("a port sees what a restore has put back", async () => {
  const send = await startPort();
  await kv.put("restored", hashWith("saved"));
  await holdfast("backup", "backups");
  await send("HSET restored field later");
  await untilKept(send, "restored", "later");
  await holdfast("restore", "backups", "--at", "now", "--prefix", "restored", "--yes");
  await untilKept(send, "restored", "saved");
});

test("a port sees what another one has written after a failover", async () => {
  const [reader, writer] = [await startPort(), await startPort()];
  await kv.put("moved", hashWith("before"));
  for (const send of [reader, writer]) await untilKept(send, "moved", "before");
  const leader = await cluster.leader();
  await cluster.killCoordinator(leader);
  await until("the write", async () => (await writer("HSET moved field after")) === 0);
  await untilKept(reader, "moved", "after");
});

test("Q8: a port sees a write that has the version of a lost one", async () => {
  // Without a standby, each start from the same files wins the same epoch.
  await kv.close();
  await cluster.close();
  cluster = await ClusterProcess.start({ nodes: 1 });
  kv = await connect(cluster.addresses, PATIENT);
  const send = await startPort();
  await kv.put("other", hashWith("same"));
  await cluster.killAll();
  const snapshot = `${cluster.folder}-snapshot`;
  onTestFinished(() => fs.rmSync(snapshot, { recursive: true }));
  fs.cpSync(cluster.folder, snapshot, { recursive: true, filter: (file) => !file.endsWith(".sock") });

  const goBackAndWrite = async (field: string): Promise<string> => {
    await cluster.killAll();
    fs.rmSync(cluster.folder, { recursive: true });
    fs.cpSync(snapshot, cluster.folder, { recursive: true });
    await cluster.startAll();
    await untilKept(send, "other", "same"); // so the port reads from the node again
    await using writer = await connect(cluster.addresses, PATIENT);
    return (await writer.put("repeated", hashWith(field))).version;
  };
  let [turn, lost] = [0, ""];
  await until("a version repeats", async () => {
    const version = await goBackAndWrite(String(++turn));
    await untilKept(send, "repeated", String(turn));
    const hasRepeated = version === lost;
    lost = version;
    return hasRepeated;
  });
});
