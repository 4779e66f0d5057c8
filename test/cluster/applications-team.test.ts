// A shop, a blog and a program with a Redis URL share a cluster of real processes, with TLS.
import fs from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import os from "node:os";
import path from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect } from "vitest";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { openSession } from "../../shared/client/connection/session.ts";
import type { SessionMessage } from "../../shared/client/connection/wire.ts";
import type { TlsMaterial } from "../../shared/net/sockets.ts";
import { OPERATION_NAMES } from "../../shared/protocol/operations.ts";
import { HAS_PACKAGES, load } from "../clients/packages.ts";
import { Authority, materialOf } from "../support/certificates.ts";
import { LONG, longTest } from "../support/long.ts";
import { PATIENT, PATIENT_FLAGS } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { buildProgram, killNodes, type NodeProcess, startProgram } from "../support/processes/node-process.ts";

const ADMIN = "admin-token-0123456789abcdef";
const NODES = ["A", "B", "C"];
const CALLERS = 16;
/** Requests in each phase of the replacement. */
const PHASE_REQUESTS = 2_000;

interface RedisClient {
  connect(): Promise<unknown>;
  sendCommand(words: readonly string[]): Promise<unknown>;
  destroy(): void;
}

let folder = "";
let authority: Authority;
let tls: TlsMaterial;
let flags: readonly string[] = [];
let leader = "";
let httpPort = 0;
let redisPort = 0;
/** Of the coordinators and the nodes. */
const addresses: string[] = [];
const processes: NodeProcess[] = [];
const tokens = { shop: "", blog: "", cache: "" };

async function start(program: "runtime" | "node_server", ...args: readonly (string | number)[]): Promise<string> {
  const started = startProgram(program, [...args.map(String), ...flags], folder);
  processes.push(started);
  return `127.0.0.1:${(await started.ready).port}`;
}

/** Runs a command as the operator. @returns its output */
async function runtime(...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await startProgram("runtime", [...words, "--connect", leader, ...flags], folder)
    .ended;
  expect(code, stderr).toBe(0);
  return stdout.trimEnd();
}

async function https(token: string, method: string, target: string): Promise<{ status: number; body: string }> {
  const options = { host: "127.0.0.1", port: httpPort, method, path: target, ...tls };
  const headers = { authorization: `Bearer ${token}` };
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ ...options, headers }, resolve)
      .on("error", reject)
      .end();
  });
  const isEndless = answer.headers["content-type"]?.startsWith("text/event-stream") === true;
  if (isEndless) answer.destroy();
  return { status: answer.statusCode ?? 0, body: isEndless ? "" : await text(answer) };
}

async function redisWith(token: string): Promise<RedisClient> {
  const { createClient } = load<{ createClient: (options: object) => RedisClient }>("redis");
  const client = createClient({ url: `rediss://:${token}@127.0.0.1:${redisPort}`, socket: { tls: true, ca: tls.ca } });
  await client.connect();
  return client;
}

const clientWith = (token: string): Promise<KvClient> => connect(leader, { ...PATIENT, token, tls });

if (LONG) {
  beforeAll(async () => {
    buildProgram();
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-team-"));
    authority = new Authority();
    const files = authority.issue();
    tls = materialOf(files);
    fs.writeFileSync(path.join(folder, "token"), ADMIN, { mode: 0o600 });
    flags = ["--token-file", "token", "--tls-ca", files.ca, "--tls-cert", files.cert, "--tls-key", files.key];
    [httpPort, redisPort] = [await freePort(), await freePort()];
    leader = await start("runtime", "serve", ...PATIENT_FLAGS, "--port", await freePort(), "--http", httpPort);
    for (const id of NODES) {
      addresses.push(await start("node_server", await freePort(), "--data-dir", id, "--id", id));
      await runtime("addnode", id, addresses.at(-1) ?? "");
    }
    const standby = ["--port", await freePort(), "--no-http", "--cluster-file", "second.json", "--join", leader];
    addresses.push(leader, await start("runtime", "serve", ...PATIENT_FLAGS, ...standby));
    await start("runtime", "redis", "--port", redisPort, "--connect", leader);
    for (const app of ["shop", "blog", "cache"] as const) tokens[app] = await runtime("app", "add", app);
  });

  afterAll(async () => {
    await killNodes();
    authority[Symbol.dispose]();
    fs.rmSync(folder, { recursive: true, force: true });
  });
}

longTest("with the blog's token, no port reaches the keys of the others", async ({ skip }) => {
  if (!HAS_PACKAGES) skip("test/clients/install brings the packages");
  await using shop = await clientWith(tokens.shop);
  await shop.put("SECRET", "SECRET");
  const { version } = await shop.put("session", "SECRET");
  const [cache, blog] = [await redisWith(tokens.cache), await redisWith(tokens.blog)];
  await cache.sendCommand(["SET", "session", "SECRET"]);
  const seen: unknown[] = [];
  const see = (answer: unknown): void => void seen.push(answer);

  const key = "shop/session";
  const fields = {
    key,
    reads: [{ key }],
    checks: [],
    prefix: "shop/",
    value: "1",
    ttlMs: 1,
    changes: [{ op: "delete", key }],
  };
  for (const address of addresses) {
    await using session = await openSession(address, { ...PATIENT, credentials: { token: tokens.blog, tls } });
    for (const op of [...OPERATION_NAMES, "read", "reads"]) {
      const message = { op, ...fields, app: "shop", name: "1" } as SessionMessage;
      const called = session.call(message, see).then(see, (error: Error) => see(error.message));
      if (op !== "watches") await called; // it lasts as long as the connection
    }
  }

  const { paths } = JSON.parse((await https(tokens.blog, "GET", "/openapi.json")).body) as { paths: object };
  for (const [pattern, methods] of Object.entries({ ...paths, "/console/events": { get: {} } }))
    for (const method of Object.keys(methods)) {
      const target = pattern
        .replace("{key}", key)
        .replace("{app}", "shop")
        .replaceAll(/\{\w+\}/g, "1");
      seen.push(await https(tokens.blog, method.toUpperCase(), target));
    }

  const script = "return redis.call('KEYS', '*')";
  const lines = [
    "GET session",
    `GET ${key}`,
    "KEYS *",
    "SCAN 0",
    "INFO",
    "CLIENT LIST",
    "DEL session",
    "FLUSHDB",
    "FLUSHALL",
  ];
  for (const words of [...lines.map((line) => line.split(" ")), ["EVAL", script, "0"]])
    seen.push(await blog.sendCommand(words).catch((error: Error) => error.message));

  for (const op of ["get", "put", "atomic", "scan", "watch", "read"])
    expect(seen).toContain(`${op}: the token of blog only opens keys that begin with "blog/"`);
  expect(JSON.stringify(seen)).not.toContain("SECRET");
  expect(await shop.get("session")).toMatchObject({ version });
  expect(await cache.sendCommand(["GET", "session"])).toBe("SECRET");
  expect(await runtime("get", "cache/session")).toBe("cache/session -> SECRET");
  expect(await runtime("tokens", "shop")).toMatch(/^shop +1 +write +1$/m);
  for (const client of [cache, blog]) client.destroy();
});

longTest("the shop's token is replaced under load, and no request fails", async () => {
  const old = { token: tokens.shop, kv: await clientWith(tokens.shop) };
  let current = old;
  let [requests, increments, isOver] = [0, 0, false];
  const failures: unknown[] = [];
  /** The deployment that each caller is using. */
  const using: (typeof old)[] = [];
  const work = async (caller: number, { kv, token }: typeof old): Promise<void> => {
    await kv.put(`cart:${caller}`, String(requests));
    await kv.get(`cart:${caller}`);
    await kv.increment("orders");
    expect(await https(token, "POST", "/keys/orders/increment")).toMatchObject({ status: 200 });
    increments += 2;
    requests += 4;
  };
  const callers = Array.from({ length: CALLERS }, async (_, caller) => {
    while (!isOver) await work(caller, (using[caller] = current)).catch((error: unknown) => failures.push(error));
  });
  const phase = async (): Promise<void> => {
    const goal = requests + PHASE_REQUESTS;
    await until("more requests", () => requests >= goal || failures.length > 0);
  };

  await phase();
  const token = await runtime("token", "add", "shop");
  current = { token, kv: await clientWith(token) };
  await until("the old deployment to drain", async () => (using.includes(old) ? undefined : true));
  await phase();
  expect(await runtime("token", "revoke", "shop", "1")).toBe("Revoked the token 1 of shop, and disconnected 1 client.");
  await phase();
  isOver = true;
  await Promise.all(callers);

  expect(failures).toEqual([]);
  expect((await current.kv.get("orders"))?.text()).toBe(String(increments));
  await expect(old.kv.get("orders")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  expect(await https(old.token, "GET", "/keys/orders")).toMatchObject({ status: 401 });
  expect(processes.map(({ said }) => said()).join("")).not.toMatch(/holdfast-app-\w/);
  await Promise.all([old.kv.close(), current.kv.close()]);
});
