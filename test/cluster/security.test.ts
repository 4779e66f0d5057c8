// A cluster of real processes with tokens and TLS. Clients with valid credentials can use it, and
// every port refuses everybody else.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { request as httpsRequest } from "node:https";
import type { IncomingMessage } from "node:http";
import { connect as connectPlain } from "node:net";
import os from "node:os";
import path from "node:path";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { connect } from "../../shared/client/client.ts";
import { openSession, type Session } from "../../shared/client/connection/session.ts";
import type { Credentials } from "../../shared/net/auth.ts";
import type { TlsMaterial } from "../../shared/net/sockets.ts";
import { Authority, type CertificateFiles } from "../support/certificates.ts";
import { PATIENT, PATIENT_FLAGS } from "../support/patient.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { hostileLine } from "../support/hostile-lines.ts";
import { LONG } from "../support/long.ts";
import {
  buildProgram,
  killNodes,
  killProcess,
  type NodeProcess,
  startNode,
  startProgram,
} from "../support/processes/node-process.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";

const ADMIN = "admin-token-0123456789abcdef";
const NEXT = "next-token-0123456789abcdef";
const READER = "read-token-0123456789abcdef";
const WRONG = "wrong-token-0123456789abcdef";
const HOSTILE_CONNECTIONS = LONG ? 60 : 20;

let folder = "";
let ours: Authority;
let theirs: Authority;
let tls: TlsMaterial;
let flags: readonly string[] = [];
let leader = "";
let leaderHttp = 0;
let standby = "";
let standbyHttp = 0;
/** The ports for clients and nodes, by the name of the process. HTTP ports are not in here. */
const ports = new Map<string, number>();
const processes: NodeProcess[] = [];

beforeAll(async () => {
  buildProgram();
  folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-secure-"));
  ours = new Authority();
  theirs = new Authority();
  tls = ours.material();
  writeFileSync(path.join(folder, "token"), `${ADMIN}\n${NEXT}\n`);
  writeFileSync(path.join(folder, "readers"), READER);
  flags = ["--token-file", "token", "--read-token-file", "readers", ...certificateFlags(ours.issue())];
  const first = started(startProgram("runtime", await serveFlags("first.json", []), folder));
  const { line, port } = await first.ready;
  leader = `127.0.0.1:${port}`;
  leaderHttp = httpPortOf(line);
  ports.set("coordinator", port);
  for (const id of ["A", "B"]) {
    const node = started(startNode(["0", "--data-dir", id, "--id", id, "--join", leader, ...flags], folder));
    ports.set(`node ${id}`, (await node.ready).port);
    await nodesUp(leader, ports.size - 1, { tls, token: ADMIN });
  }
  const second = started(startProgram("runtime", await serveFlags("second.json", ["--join", leader]), folder));
  const standing = await second.ready;
  ports.set("standby", standing.port);
  standby = `127.0.0.1:${standing.port}`;
  standbyHttp = httpPortOf(standing.line);
});

afterAll(async () => {
  await killNodes();
  ours[Symbol.dispose]();
  theirs[Symbol.dispose]();
  rmSync(folder, { recursive: true, force: true });
});

const httpPortOf = (readyLine: string): number => Number(/http=(\d+)/.exec(readyLine)?.[1]);

function started(process: NodeProcess): NodeProcess {
  processes.push(process);
  return process;
}

function certificateFlags({ ca, cert, key }: CertificateFiles): string[] {
  return ["--tls-ca", ca, "--tls-cert", cert, "--tls-key", key];
}

async function serveFlags(clusterFile: string, more: readonly string[]): Promise<string[]> {
  const [port, http] = [String(await freePort()), String(await freePort())];
  const where = ["--port", port, "--http", http, "--cluster-file", clusterFile];
  return ["serve", ...PATIENT_FLAGS, ...where, ...more, ...flags];
}

async function nodesUp(address: string, count: number, credentials: Credentials): Promise<void> {
  await soon(async () => {
    await using session = await openSession(address, { ...PATIENT, credentials });
    const { nodes } = await session.call({ op: "status" });
    expect(
      nodes.filter(({ state }) => state === "up"),
      processes.at(-1)?.said(),
    ).toHaveLength(count);
  });
}

async function refusalAt(address: string, token: string | undefined, material = tls): Promise<string> {
  const credentials = { tls: material, token };
  const opened: Session | { readonly code: string } = await openSession(address, { credentials }).catch(
    (error: { readonly code: string }) => error,
  );
  if (!("close" in opened)) return opened.code;
  await opened.close();
  return "let in";
}

interface Got {
  readonly status: number | undefined;
  readonly headers: IncomingMessage["headers"];
  readonly body: string;
}

async function http(
  method: string,
  target: string,
  headers: Readonly<Record<string, string>>,
  body?: string,
  port = leaderHttp,
): Promise<Got> {
  const options = { host: "127.0.0.1", port, method, path: target, headers, ...tls, agent: false as const };
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    httpsRequest(options, resolve).on("error", reject).end(body);
  });
  return { status: answer.statusCode, headers: answer.headers, body: await text(answer) };
}

describe("with a token and a certificate", () => {
  test("clients write and read, also directly from nodes, and HTTP accepts the second token", async () => {
    const kv = await connect([standby], { ...PATIENT, token: ADMIN, tls });
    await kv.put("apple", "red", { consistency: "all" });
    expect((await kv.get("apple"))?.text()).toBe("red");
    expect((await kv.get("apple", { consistency: "one" }))?.text()).toBe("red");
    await kv.close();
    const bytes = await http("PUT", "/keys/pear", { authorization: `Bearer ${NEXT}` }, "green");
    expect(bytes.status).toBe(200);
  });

  test("a command reads them from files, and without a token it says how to pass one", async () => {
    const words = ["get", "apple", "--connect", leader, ...flags.slice(4)]; // with the certificate
    const get = startProgram("runtime", [...words, "--token-file", "token"], folder);
    expect(await get.ended).toMatchObject({ code: 0, stdout: "apple -> red\n" });
    const without = startProgram("runtime", words, folder);
    const { code, stderr } = await without.ended;
    expect(code).not.toBe(0);
    expect(stderr).toMatch(/requires a token.*--token-file or HOLDFAST_TOKEN/);
  });

  test("a client with the read token can read but not write", async () => {
    const kv = await connect([leader], { ...PATIENT, token: READER, tls });
    expect((await kv.get("apple"))?.text()).toBe("red");
    expect((await kv.get("apple", { consistency: "one" }))?.text()).toBe("red");
    expect(await kv.count({ prefix: "apple~" })).toEqual({ count: 0 });
    await expect(kv.put("apple", "blue")).rejects.toMatchObject({ code: "FORBIDDEN", outcome: "failed" });
    await kv.close();
  });

  test("a standby forwards the requests of a page, over TLS and with the page's token", async () => {
    const forwarded = (token: string, method: string, target: string, body?: string) =>
      http(method, target, { authorization: `Bearer ${token}`, "sec-fetch-site": "same-origin" }, body, standbyHttp);
    expect((await forwarded(NEXT, "PUT", "/keys/plum", "blue")).status).toBe(200);
    expect((await forwarded(READER, "GET", "/keys/plum")).body).toContain("blue");
    expect((await forwarded(READER, "GET", "/admin/status")).status).toBe(200);
    expect((await forwarded(READER, "GET", "/admin/repair")).body).toContain("NO_SUCH_OPERATION");
  });

  test("a standby serves REST, over TLS and with the caller's token", async () => {
    const put = (token: string) => http("PUT", "/keys/fig", { authorization: `Bearer ${token}` }, "brown", standbyHttp);
    expect([(await put(NEXT)).status, (await put(READER)).status, (await put(WRONG)).status]).toEqual([200, 403, 401]);
  });

  test("a standby redirects /admin to the leader's https address", async () => {
    const options = {
      host: "127.0.0.1",
      port: standbyHttp,
      path: "/admin/status",
      headers: { authorization: `Bearer ${ADMIN}` },
      ...tls,
    };
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      httpsRequest({ ...options, agent: false }, resolve)
        .on("error", reject)
        .end();
    });
    expect([answer.statusCode, answer.headers.location]).toEqual([307, `https://127.0.0.1:${leaderHttp}/admin/status`]);
    answer.resume();
  });
});

describe("every port refuses clients", () => {
  const each = (action: (address: string, name: string) => Promise<unknown>): Promise<unknown[]> =>
    Promise.all([...ports].map(([name, port]) => action(`127.0.0.1:${port}`, name)));

  test("without a token, with a wrong one, or with the beginning of one", async () => {
    for (const token of [undefined, WRONG, ADMIN.slice(0, -1)]) {
      await each(async (address, name) =>
        expect([name, await refusalAt(address, token)]).toEqual([name, "UNAUTHORIZED"]),
      );
    }
  });

  test("with a certificate of another authority, or without one", async () => {
    const foreign = { ...theirs.material(), ca: tls.ca };
    await each(async (address, name) => {
      expect([name, await refusalAt(address, ADMIN, foreign)]).toEqual([name, "NODE_UNREACHABLE"]);
      const said = await raw(connectTls({ host: "127.0.0.1", port: Number(address.split(":")[1]), ca: tls.ca }));
      expect([name, said]).toEqual([name, ""]);
    });
  });

  test("without TLS", async () => {
    await each(async (address, name) => {
      const said = await raw(connectPlain(Number(address.split(":")[1]), "127.0.0.1"));
      expect([name, said]).toEqual([name, expect.not.stringContaining("ok")]);
    });
  });

  test("from a page of another site, even if the browser has the certificate and the password", async () => {
    const password = `Basic ${Buffer.from(`:${ADMIN}`).toString("base64")}`;
    const headers = { authorization: password, origin: "https://evil.example", "content-type": "text/plain" };
    const { status, body } = await http("PUT", "/keys/apple", headers, "posted");
    expect([status, JSON.parse(body).code]).toEqual([403, "FORBIDDEN"]);
    await each(async (address, name) => {
      const port = Number(address.split(":")[1]);
      const post = `POST / HTTP/1.1\r\nHost: ${address}\r\nOrigin: https://evil.example\r\n\r\n`;
      const said = await raw(connectTls({ host: "127.0.0.1", port, ...tls }), post);
      expect([name, said]).toEqual([name, expect.not.stringContaining('"ok"')]);
    });
    const kv = await connect([leader], { ...PATIENT, token: ADMIN, tls });
    expect((await kv.get("apple"))?.text()).toBe("red");
    await kv.close();
  });

  test("and survives random invalid lines, from strangers and from those who may only read", async () => {
    const random = seededRandom(SEED);
    const hello = Buffer.from(`${JSON.stringify({ id: 1, op: "hello", versions: [2, 2], token: READER })}\n`);
    const hostile = Array.from({ length: HOSTILE_CONNECTIONS }, (_, index) => {
      const lines = Array.from({ length: 8 }, () => hostileLine(random));
      return Buffer.concat(index % 2 === 0 ? lines : [hello, ...lines]);
    });
    await each((address) => Promise.all(hostile.map((bytes) => send(address, bytes))));
    const ended = processes.filter(({ child }) => child.exitCode !== null);
    expect(ended, `seed ${SEED}`).toEqual([]);
  });

  test("and no token is in a log", () => {
    for (const { said } of processes) {
      for (const token of [ADMIN, NEXT, READER, WRONG]) expect(said()).not.toContain(token);
    }
    expect(processes[0]?.said()).toMatch(/refused 127/);
  });
});

test("a token can be switched on while clients work: first in clients, then in coordinators, then in nodes", async () => {
  const [port, nodePort] = [await freePort(), await freePort()];
  const serve = ["serve", "--port", String(port), "--no-http", "--cluster-file", "later.json"];
  const token = ["--token-file", "token"];
  const coordinator = startProgram("runtime", serve, folder);
  await coordinator.ready;
  const address = `127.0.0.1:${port}`;
  const node = startNode([String(nodePort), "--data-dir", "later", "--join", address], folder);
  await node.ready;
  await nodesUp(address, 1, {});

  const kv = await connect(address, { ...PATIENT, token: ADMIN });
  const works = async (value: string): Promise<void> => {
    await kv.put("apple", value);
    expect((await kv.get("apple"))?.text()).toBe(value);
  };
  await works("no process asks for it");
  await killProcess(coordinator, "SIGTERM");
  await startProgram("runtime", [...serve, ...token], folder).ready;
  await works("the coordinator does");
  await killProcess(node, "SIGTERM");
  await startNode([String(nodePort), "--data-dir", "later", "--join", address, ...token], folder).ready;
  await nodesUp(address, 1, { token: ADMIN }); // until the leader has reconnected, writes fail at once
  await works("all do");
  await kv.close();
  for (const closed of [address, `127.0.0.1:${nodePort}`])
    await expect(openSession(closed)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
});

test("without a token and TLS, a process refuses to listen for other machines and says what to do", async () => {
  const node = await startNode(["0", "--data-dir", "open", "--host", "0.0.0.0"], folder).ended;
  expect(node).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^node_server: with --host 0\.0\.0\.0, other machines .*--insecure/),
  });
  const runtime = await startProgram("runtime", ["serve", "--host", "::", "--cluster-file", "open.json"], folder).ended;
  expect(runtime).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^runtime: with --host ::, other machines .*--insecure/),
  });
});

test("--insecure allows it, and clients receive the address from --advertise", async () => {
  const insecure = ["--host", "0.0.0.0", "--insecure"];
  const port = await freePort();
  const where = [
    "--port",
    String(port),
    "--no-http",
    "--advertise",
    `localhost:${port}`,
    "--cluster-file",
    "wide.json",
  ];
  const coordinator = startProgram("runtime", ["serve", ...where, ...insecure], folder);
  expect((await coordinator.ready).line).toContain(`listening on 0.0.0.0:${port}`);
  const node = startNode(["0", "--data-dir", "wide", "--join", `127.0.0.1:${port}`, ...insecure], folder);
  await node.ready;
  await nodesUp(`127.0.0.1:${port}`, 1, {});
  const kv = await connect([`127.0.0.1:${port}`], PATIENT);
  await kv.put("a", "b");
  await kv.close();
  const session = await openSession(`127.0.0.1:${port}`);
  expect(session.hello).toMatchObject({ role: "leader", leader: `localhost:${port}` });
  await session.close();
});

/** Sends bytes, and waits until the connection is closed. */
async function send(address: string, bytes: Uint8Array): Promise<void> {
  const socket = connectTls({ host: "127.0.0.1", port: Number(address.split(":")[1]), ...tls });
  socket.on("error", () => {}).resume();
  socket.end(bytes);
  await new Promise((resolve) => socket.once("close", resolve));
}

/**
 * Sends requests without waiting for answers. Returns everything received until the connection is
 * closed.
 */
async function raw(socket: ReturnType<typeof connectPlain>, before = ""): Promise<string> {
  let got = "";
  socket.on("data", (chunk) => (got += chunk.toString("latin1"))).on("error", () => {});
  const hello = JSON.stringify({ id: 1, op: "hello", versions: [2, 2], token: ADMIN });
  socket.write(`${before}${hello}\n{"id":2,"op":"put","key":"apple","value":"blue"}\n`);
  await new Promise((resolve) => socket.once("close", resolve));
  return got;
}
