// callNode returns the answer of another node, or why there is none, within its time limit.
import { afterEach, expect, test } from "vitest";
import type { ConnectionHandlers, NdjsonConnection } from "../../shared/net/connection.ts";
import { listen, type Listener } from "../../shared/net/listener.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { callNode } from "../../storage-node/call-node.ts";
import { pauseTimeInStalls } from "../support/fake-time.ts";

const connection = { lineBytesMax: 1024, outputBytesMax: 65_536, requireObjectFirst: false };
const unreachable = (reason: string): object => ({
  code: "NODE_UNREACHABLE",
  message: expect.stringContaining(`(${reason})`),
});
const listeners: Listener[] = [];
afterEach(async () => {
  await Promise.all(listeners.splice(0).map((listener) => listener.close()));
});

/** Starts a fake node that calls `lines` for every message. */
async function peer(lines: (connection: NdjsonConnection, message: Record<string, unknown>) => void) {
  const handlers = (link: NdjsonConnection): ConnectionHandlers => ({
    lines: (messages) => messages.forEach((message) => lines(link, message)),
    badLine: () => {},
    closed: () => {},
  });
  const options = { connectionsMax: 10, connection, security: NO_SECURITY, kind: "node" } as const;
  const listener = await listen({ host: "127.0.0.1", port: 0, ...options }, handlers);
  listeners.push(listener);
  return { listener, address: `127.0.0.1:${listener.port}` };
}

test("a request gets an id, and its answer is returned", async () => {
  const { address } = await peer((link, message) => link.send({ echo: message }));
  const answer = await callNode(address, { op: "list" }, { timeoutMs: 10_000, connection });
  expect(answer).toEqual({ echo: { id: 1, op: "list" } });
});

test.each([
  ["closes the connection", (link: NdjsonConnection) => link.destroy()],
  ["sends something that is not JSON", (link: NdjsonConnection) => link.sendRaw("what?")],
  ["sends a line that is too long", (link: NdjsonConnection) => link.send({ pad: "x".repeat(2000) })],
])("if a node %s, the result says so at once", async (_what, behaviour) => {
  const { address } = await peer(behaviour);
  expect(await callNode(address, {}, { timeoutMs: 60_000, connection })).toMatchObject(unreachable("no answer"));
});

test("if a node does not answer in time, the result says so, and the connection is closed", async () => {
  pauseTimeInStalls();
  let taken: NdjsonConnection | undefined;
  const { address, listener } = await peer((link) => (taken = link));
  expect(await callNode(address, {}, { timeoutMs: 300, connection })).toMatchObject(unreachable("no answer"));
  expect(taken).toBeDefined();
  // Our end has closed. The other end waits up to 2.5 s for an answer of its own before it closes,
  // too.
  await expect.poll(() => listener.connections.size).toBe(0);
});

test("for a closed port or a bad address the result says so", async () => {
  const { address, listener } = await peer(() => {});
  await listener.close();
  expect(await callNode(address, {}, { timeoutMs: 60_000, connection })).toMatchObject(unreachable("refused"));
  expect(await callNode("nowhere", {}, { timeoutMs: 60_000, connection })).toMatchObject(unreachable("no such name"));
});
