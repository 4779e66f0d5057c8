// Invalid and malicious input on the ports of a coordinator and a storage node. The process must
// answer with an error or close the connection, keep its memory bounded, and keep serving valid
// requests.
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { connect as connectClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { seededRandom } from "../support/random.ts";
import { hostileLine } from "../support/hostile-lines.ts";
import { LONG } from "../support/long.ts";
import { RawLink } from "../support/processes/node-process.ts";
import { SEED } from "../support/seed.ts";

const CONNECTIONS = LONG ? 150 : 40;
const LINES_EACH = 12;
const IDLE_CONNECTIONS = LONG ? 1_500 : 500;
const HUGE_BYTES = 100 * 1024 * 1024;
/** Much less than the size of the bad input, and much more than valid requests need. */
const GROWTH_BYTES_MAX = 90 * 1024 * 1024;

const UUID = "00000000-0000-4000-8000-000000000000";
/** The receiver of the test's batch requests: a node of a cluster that does not exist. */
const FOREIGN_NODE = { cluster: UUID, node: "A", incarnation: UUID };

let cluster: ClusterProcess;

beforeAll(async () => {
  cluster = await ClusterProcess.start({ nodes: 1 });
});
afterAll(() => closeEverything());

interface Target {
  readonly port: number;
  readonly pid: number;
}

const targets: readonly (readonly [string, () => Target])[] = [
  ["coordinator", () => targetAt(cluster.address, cluster.coordinator.child.pid)],
  ["storage node", () => targetAt(cluster.addressOf("A"), cluster.node("A").child.pid)],
];

function targetAt(address: string, pid: number | undefined): Target {
  return { port: Number(address.split(":")[1]), pid: pid ?? 0 };
}

/** Resident memory, or 0 on systems without /proc. */
function residentBytes({ pid }: Target): number {
  if (!existsSync(`/proc/${pid}/status`)) return 0;
  const text = readFileSync(`/proc/${pid}/status`, "utf8");
  return Number(/VmRSS:\s+(\d+) kB/.exec(text)?.[1]) * 1024;
}

async function expectServed({ port }: Target): Promise<void> {
  const link = new RawLink(port);
  expect(await link.ask({ id: 1, op: "ping" })).toMatchObject({ id: 1, status: "ok" });
  link.close();
  const kv = await connectClient(cluster.address, PATIENT);
  await kv.put("sane", "still");
  expect((await kv.get("sane"))?.text()).toBe("still");
  await kv.close();
}

/** Opens a socket that the other side may close at any time. */
async function open(port: number): Promise<Socket> {
  const socket = connect({ port, host: "127.0.0.1" });
  socket.on("error", () => socket.destroy());
  await once(socket, "connect");
  return socket;
}

/**
 * Sends bytes and then a ping. Returns everything received until the ping is answered or the
 * connection is closed.
 */
async function exchange(port: number, pieces: readonly Uint8Array[]): Promise<string> {
  const socket = await open(port);
  let answer = "";
  const over = new Promise<void>((resolve) => {
    socket.on("close", () => resolve());
    socket.setEncoding("utf8").on("data", (text: string) => {
      answer += text;
      if (answer.includes('"id":987654321')) resolve();
    });
  });
  for (const piece of pieces) if (!socket.destroyed) socket.write(piece);
  if (!socket.destroyed) socket.write('\n{"id":987654321,"op":"ping"}\n');
  await over;
  socket.destroy();
  return answer;
}

test("every request refuses an address that cannot be dialled", async () => {
  const requests = [
    { op: "addnode", node: "B" },
    { op: "join", node: "B" },
    { op: "follow", owner: UUID, ballot: [0, 0] },
  ];
  const characters = Array.from({ length: 256 }, (_, code) => String.fromCharCode(code));
  const typos = characters.filter((one) => /[^\w.-]/.test(one)).map((one) => `local${one}host:1`);
  const coordinator = targetAt(cluster.address, undefined);
  const link = new RawLink(coordinator.port);
  let id = 0;
  for (const address of [...typos, `${"a".repeat(254)}:1`, "1", " localhost:1"]) {
    for (const request of requests) {
      const answer = await link.ask({ id: ++id, ...request, address });
      expect(answer, address).toMatchObject({ code: "BAD_REQUEST", message: expect.stringContaining("host:port") });
    }
  }
  link.close();
  await expectServed(coordinator);
});

describe.each(targets)("the port of a %s", (_name, target) => {
  test("random invalid lines get an error or close the connection, and valid requests still succeed", async () => {
    const random = seededRandom(SEED);
    const before = residentBytes(target());
    for (let round = 0; round < CONNECTIONS; round++) {
      const pieces = Array.from({ length: LINES_EACH }, () => hostileLine(random));
      const answer = await exchange(
        target().port,
        round % 2 === 0 ? [Buffer.from('{"id":0,"op":"ping"}\n'), ...pieces] : pieces,
      );
      for (const line of answer.split("\n").filter((text) => text !== "")) {
        const status = (JSON.parse(line) as { status?: unknown }).status;
        expect(["ok", "error"], `seed ${SEED}: ${line}`).toContain(status);
      }
    }
    await expectServed(target());
    expect(residentBytes(target()) - before, `seed ${SEED}`).toBeLessThan(GROWTH_BYTES_MAX);
  });

  test("very long Base64 values are stored or refused, and valid requests still succeed", async () => {
    for (const bytes of [1024 * 1024, 3_450_000]) {
      const value = { base64: Buffer.alloc(bytes, 0xfe).toString("base64") };
      const batch = { ...FOREIGN_NODE, id: 2, op: "batch", group: 0, epoch: 1, writes: [1, 1, 0, 1, "k", value, ""] };
      const lines = [{ id: 1, op: "put", key: "photo", value }, batch];
      await exchange(
        target().port,
        lines.map((line) => Buffer.from(`${JSON.stringify(line)}\n`)),
      );
      await expectServed(target());
    }
  });

  test("a line of 100 MB closes its connection and does not stay in memory", async () => {
    const before = residentBytes(target());
    let peak = before;
    const socket = await open(target().port);
    socket.resume();
    const closed = once(socket, "close");
    socket.write('{"id":1,"op":"put","key":"k","value":"');
    const chunk = Buffer.alloc(1024 * 1024, "x");
    for (let sent = 0; sent < HUGE_BYTES && !socket.destroyed; sent += chunk.length) {
      if (!socket.write(chunk)) await Promise.race([once(socket, "drain"), closed]).catch(() => {});
      peak = Math.max(peak, residentBytes(target()));
    }
    await closed;
    expect(peak - before).toBeLessThan(GROWTH_BYTES_MAX);
    await expectServed(target());
  });

  test("an HTTP request closes the connection, and commands in its body are not executed", async () => {
    const body = '{"id":5,"op":"put","key":"from-a-page","value":"bad"}\n';
    const request = `POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
    const answer = await exchange(target().port, [Buffer.from(request)]);
    expect(answer).toMatch(/"code":"BAD_REQUEST"/);
    expect(answer).not.toMatch(/"id":5/);
    const kv = await connectClient(cluster.address, PATIENT);
    expect(await kv.get("from-a-page")).toBeNull();
    await kv.close();
  });

  test("idle connections, some with half a line, do not block other clients", async () => {
    const before = residentBytes(target());
    const sockets: Socket[] = [];
    for (let index = 0; index < IDLE_CONNECTIONS; index++) {
      const socket = await open(target().port);
      if (index % 3 === 0) socket.write('{"id":1,"op":"pi');
      sockets.push(socket);
    }
    await expectServed(target());
    expect(residentBytes(target()) - before).toBeLessThan(GROWTH_BYTES_MAX);
    for (const socket of sockets) socket.destroy();
    await until("the port to be served", async () => await expectServed(target()).then(() => true));
  });
});
