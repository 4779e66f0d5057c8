// Misbehaving HTTP clients against real processes: thousands of idle connections, and headers and
// bodies that never end. Other clients must be served meanwhile, and the coordinator's memory must
// not grow. test/coordinator/http/limits.slow.test.ts tests how each connection is closed.
import { once } from "node:events";
import fs from "node:fs";
import { connect, type Socket } from "node:net";
import os from "node:os";
import path from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { PATIENT_FLAGS } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import {
  buildProgram,
  killNodes,
  type NodeProcess,
  startNode,
  startProgram,
} from "../support/processes/node-process.ts";
import { longTest } from "../support/long.ts";

const MIB = 1024 * 1024;

let folder = "";
let port = 0;
let coordinator: NodeProcess;
const sockets = new Set<Socket>();
const timers = new Set<NodeJS.Timeout>();

beforeAll(async () => {
  buildProgram();
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-crowd-"));
  const node = `127.0.0.1:${(await startNode(["0", "--data-dir", "A"], folder).ready).port}`;
  port = await freePort();
  const args = [
    "serve",
    ...PATIENT_FLAGS,
    "--port",
    String(await freePort()),
    "--http",
    String(port),
    "--cluster-file",
    "c/cluster.json",
  ];
  coordinator = startProgram("runtime", args, folder);
  await coordinator.ready;
  expect((await ask("POST", "/admin/nodes", { id: "A", address: node })).status).toBe(200);
});
afterEach(() => {
  for (const timer of timers) clearInterval(timer);
  for (const socket of sockets) socket.destroy();
  timers.clear();
  sockets.clear();
});
afterAll(async () => {
  await killNodes();
  fs.rmSync(folder, { recursive: true, force: true });
});

async function ask(method: string, target: string, body?: object): Promise<Response> {
  return await fetch(`http://127.0.0.1:${port}${target}`, {
    method,
    headers: { "content-type": "application/json" },
    ...(body && { body: JSON.stringify(body) }),
  });
}

/** Another client writes and reads values. */
async function expectOthersServed(): Promise<void> {
  for (let round = 0; round < 25; round++) {
    expect((await ask("PUT", `/keys/k${round}?timeoutMs=60000`, { value: `v${round}` })).status).toBe(200);
    expect(await (await ask("GET", `/keys/k${round}?timeoutMs=60000`)).json()).toMatchObject({ value: `v${round}` });
  }
}

async function dial(count: number): Promise<Socket[]> {
  const dialled = Array.from({ length: count }, () => connect({ port, host: "127.0.0.1" }));
  for (const socket of dialled) sockets.add(socket.on("error", () => {}));
  await Promise.all(dialled.map((socket) => once(socket, "connect")));
  return dialled;
}

/** Repeats an action on each socket until the test ends. */
function repeat(crowd: readonly Socket[], action: (socket: Socket) => void, everyMs: number): void {
  const act = (): void => {
    for (const socket of crowd) if (socket.writable) action(socket);
  };
  timers.add(setInterval(act, everyMs));
}

/** The coordinator's resident memory, or NaN on systems without /proc. */
function residentBytes(): number {
  const file = `/proc/${coordinator.child.pid}/status`;
  if (!fs.existsSync(file)) return Number.NaN;
  return Number(/VmRSS:\s+(\d+) kB/.exec(fs.readFileSync(file, "utf8"))?.[1]) * 1024;
}

function hasNotGrownBy(bytes: number, before: number): boolean {
  return Number.isNaN(before) || residentBytes() - before < bytes;
}

longTest("5000 idle connections need little memory and do not block other clients", async () => {
  const before = residentBytes();
  const crowd: Socket[] = [];
  while (crowd.length < 5_000) crowd.push(...(await dial(250)));
  expect(crowd.filter(({ closed }) => !closed).length).toBeGreaterThan(2_500);
  await expectOthersServed();
  expect(hasNotGrownBy(256 * MIB, before)).toBe(true);
});

test("headers that never end do not block other clients", async () => {
  const crowd = await dial(500);
  for (const socket of crowd) socket.write("GET /livez HTTP/1.1\r\nHost: localhost\r\nX: ");
  repeat(crowd, (socket) => socket.write("x"), 50);
  await expectOthersServed();
});

test("bodies that never end are refused with status 413 and do not stay in memory", async () => {
  const before = residentBytes();
  const crowd = await dial(20);
  const said = crowd.map(async (socket) => {
    let text = "";
    socket.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
    // `once` from node:events would fail on an error, which is normal here: the test keeps writing.
    await new Promise((resolve) => socket.once("close", resolve));
    return text;
  });
  const head = "PUT /keys/endless HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
  for (const socket of crowd) socket.write(head);
  const chunk = `10000\r\n${"x".repeat(0x10000)}\r\n`;
  const pour = (socket: Socket): void => void (socket.writableLength < MIB && socket.write(chunk));
  repeat(crowd, pour, 5);
  await expectOthersServed();
  for (const text of await Promise.all(said)) if (text !== "") expect(text).toMatch(/^HTTP\/1\.1 413 /);
  expect(hasNotGrownBy(256 * MIB, before)).toBe(true);
  expect((await ask("GET", "/keys/endless")).status).toBe(404);
});
