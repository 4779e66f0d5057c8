// Clients that send a pipeline, and close their socket without reading the replies.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import type { Store } from "../../../coordinator/redis/store.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { timeSource } from "../../../shared/process/time-source.ts";
import { soon } from "../../support/polling.ts";
import { memoryStore } from "./memory-store.ts";
import { ask } from "./talk.ts";

let server: RedisServer;
let port = 0;
let nowMs = 0;
let logged: string[] = [];
/** Ends the running `GET slow`. */
let release: (() => void) | undefined;

beforeEach(async () => {
  nowMs = timeSource.monotonicMs();
  vi.spyOn(timeSource, "monotonicMs").mockImplementation(() => nowMs);
  release = undefined;
  logged = [];
  const store = memoryStore();
  const get: Store["get"] = async (key, options) => {
    if (key === "slow") await new Promise<void>((resolve) => (release = resolve));
    return await store.get(key, options);
  };
  const kv = new Proxy(store, { get: (_store, name): unknown => (name === "get" ? get : Reflect.get(store, name)) });
  const log = (text: string): void => void logged.push(text);
  server = await RedisServer.start({ host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, blockingPops: true, log });
  port = Number(server.address.split(":")[1]);
});

afterEach(async () => {
  vi.restoreAllMocks();
  release?.();
  await server.stop();
});

/** Resolves when the port has seen what has happened on other connections. */
async function noticed(): Promise<void> {
  for (let round = 0; round < 2; round++) await ask(port, "PING");
}

/** Sends each part separately, behind a request that lasts until `release`. */
async function sendBehindSlow(parts: readonly string[]): Promise<Socket> {
  const socket = connect({ port, host: "127.0.0.1", noDelay: true });
  socket.write("GET slow\r\nMULTI\r\nGET other\r\nEXEC\r\n");
  await soon(() => expect(release).toBeDefined());
  for (const part of parts) {
    await new Promise((resolve) => socket.write(part, resolve));
    await noticed();
  }
  return socket;
}

async function leave(socket: Socket, how: "destroy" | "resetAndDestroy"): Promise<void> {
  await once(socket[how](), "close");
  await noticed();
}

async function countAtTheEnd(): Promise<unknown> {
  release?.();
  await soon(() => expect(server.clients.connected).toBe(0));
  return (await ask(port, "GET count"))[0];
}

const INCR = "INCR count\r\n";
const PIPELINES: [string, string[], string][] = [
  ["a pipeline beyond the window", [INCR.repeat(1_000)], "1000"],
  ["transactions", [`MULTI\r\n${INCR}EXEC\r\n`.repeat(20)], "20"],
  ["separate packets", [INCR, INCR, INCR], "3"],
  ["an unfinished transaction", [`${INCR}MULTI\r\n${INCR}`], "1"],
  ["an unfinished request", [`${INCR}INCR count`], "1"],
  ["QUIT", [`${INCR}QUIT\r\n${INCR}`], "1"],
  ["a pop that would block", [`${INCR}BLPOP empty 0\r\n${INCR}`], "1"],
];

test.each((["destroy", "resetAndDestroy"] as const).flatMap((how) => PIPELINES.map((row) => [how, ...row] as const)))(
  "after %s, the port runs what Redis would: %s",
  async (how, _name, parts, count) => {
    await leave(await sendBehindSlow(parts), how);
    expect(await countAtTheEnd()).toBe(count);
  },
);

test.each(["before", "after"])("a request that gets late %s the reset overwrites no later write", async (when) => {
  const socket = await sendBehindSlow(["SET count old\r\n"]);
  if (when === "before") nowMs += 2_000;
  await leave(socket, "resetAndDestroy");
  if (when === "after") nowMs += 2_000;
  await ask(port, "SET count new");
  expect(await countAtTheEnd()).toBe("new");
  expect(logged).toEqual([expect.stringMatching(/^the end of a pipeline from 127\.0\.0\.1:\d+ may not run/)]);
});

test("a client that reads its replies causes no warning", async () => {
  await ask(port, ...Array.from({ length: 1_000 }, () => "INCR count"));
  expect(await countAtTheEnd()).toBe("1000");
  expect(logged).toEqual([]);
});
