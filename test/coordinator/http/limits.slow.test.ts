// Limits of the HTTP server: slow and silent clients are disconnected, and closing the server has a
// time limit.
import dns from "node:dns/promises";
import { connect, type Socket } from "node:net";
import { once } from "node:events";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import type { RawAnswer, OpenLocal } from "../../../coordinator/http/backend.ts";
import { always, closeAll, serveFake, type Api } from "./rest.ts";

afterEach(closeAll);

const ANSWER = { status: "ok", version: "1.1" };
const SHORT = { headersMs: 500, requestMs: 700, keepAliveMs: 500, checkMs: 50, drainMs: 2_000, commentMs: 15_000 };
/** Long enough that no connection of these tests is cut. */
const GENEROUS = { ...SHORT, headersMs: 20_000, requestMs: 20_000, keepAliveMs: 20_000 };

/** Opens a connection. `ended` resolves with everything that was received until it closed. */
function dial(api: Api): { readonly socket: Socket; readonly ended: Promise<string> } {
  let said = "";
  const socket = connect({ port: api.server.port, host: "127.0.0.1" });
  socket
    .setEncoding("utf8")
    .on("data", (chunk) => (said += chunk))
    .on("error", () => {});
  return { socket, ended: new Promise((resolve) => socket.on("close", () => resolve(said))) };
}

test.each([
  ["sends nothing", "", "408"],
  ["begins a request and goes silent", "GET /livez HTTP/1.1\r\nHost: localhost\r\nX: ", "408"],
  [
    "sends only a part of the announced body",
    "PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\npart",
    "408",
  ],
  ["goes idle after a request", "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n", "200"],
])("a client that %s is disconnected, and others are served meanwhile", async (_name, text, status) => {
  const api = await serveFake(always(ANSWER), { timeouts: SHORT });
  const slow = Array.from({ length: 50 }, () => dial(api));
  for (const { socket } of slow) if (text !== "") socket.write(text);
  expect((await api.put("/keys/a", { value: "1" })).status).toBe(200);
  for (const said of await Promise.all(slow.map(({ ended }) => ended))) expect(said).toContain(`HTTP/1.1 ${status} `);
});

test("a client that sends its body byte by byte is disconnected at the time limit for a request", async () => {
  const api = await serveFake(always(ANSWER), { timeouts: SHORT });
  const { socket, ended } = dial(api);
  socket.write("PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n");
  const drip = setInterval(() => socket.write("1\r\nx\r\n"), 20);
  const said = await ended;
  clearInterval(drip);
  expect(said).toMatch(/^HTTP\/1\.1 408 [\s\S]*"code":"SLOW_REQUEST"/);
});

test("an endless body is refused when it exceeds the maximum size of a value", async () => {
  const api = await serveFake(always(ANSWER), { timeouts: GENEROUS, valueBytesMax: 1000 });
  const { socket, ended } = dial(api);
  socket.write("PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n");
  const chunk = `100\r\n${"x".repeat(256)}\r\n`;
  const pour = setInterval(() => socket.write(chunk), 1);
  const answered = once(socket, "data");
  await answered;
  clearInterval(pour);
  socket.end();
  expect(await ended).toMatch(/^HTTP\/1\.1 413 [\s\S]*"code":"TOO_LARGE"/);
});

test("a client that sends a large body to the end gets the refusal, and its connection stays open", async () => {
  const api = await serveFake(always(ANSWER), { timeouts: GENEROUS });
  const { socket, ended } = dial(api);
  const bytes = 30_000_000;
  socket.write(`PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${bytes}\r\n\r\n`);
  socket.write(Buffer.alloc(bytes));
  socket.end("GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
  expect(await ended).toMatch(/^HTTP\/1\.1 413 [\s\S]*HTTP\/1\.1 200 /);
});

test.each([
  ["with Connection: close, as Python's urllib sends it", "HTTP/1.1\r\nConnection: close"],
  ["in HTTP/1.0, as nginx sends it", "HTTP/1.0"],
])("a large body %s is read to its end before the connection closes", async (_name, protocol) => {
  const api = await serveFake(always(ANSWER), { timeouts: GENEROUS });
  const { socket, ended } = dial(api);
  const bytes = 30_000_000;
  socket.write(`PUT /keys/a ${protocol}\r\nHost: localhost\r\nContent-Length: ${bytes}\r\n\r\n`);
  expect(await new Promise((resolve) => socket.write(Buffer.alloc(bytes), resolve))).toBeFalsy();
  expect(await ended).toMatch(/^HTTP\/1\.1 413 /);
  expect(socket.errored).toBeNull();
});

/** A fake coordinator that answers when the test calls `release`. */
function held(): { readonly open: OpenLocal; readonly arrived: Promise<void>; readonly release: () => void } {
  let answer: (() => void) | undefined;
  let notify: () => void = () => {};
  const arrived = new Promise<void>((resolve) => (notify = resolve));
  const open: OpenLocal = (answered: (message: RawAnswer) => void) => ({
    send: ({ id }) => {
      answer = () => answered({ id, ...ANSWER });
      notify();
      return true;
    },
    close: () => {},
  });
  return { open, arrived, release: () => answer?.() };
}

test("closing waits for open requests, refuses new ones, and does not wait for idle connections", async () => {
  const { open, arrived, release } = held();
  const api = await serveFake(open, { timeouts: GENEROUS });
  const idle = dial(api);
  await once(idle.socket, "connect");
  const busy = dial(api);
  busy.socket.write("DELETE /keys/a HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await arrived;
  const closed = api.server.close();
  await idle.ended;
  await expect(fetch(`http://${api.server.address}/livez`)).rejects.toThrow("fetch failed");
  release();
  expect(await busy.ended).toMatch(/^HTTP\/1.1 200 [^]*\r\nconnection: close\r\n/i);
  await closed;
});

test("closing answers a request that is on its way over an idle connection", async () => {
  const api = await serveFake(always(ANSWER), { timeouts: GENEROUS });
  const { socket, ended } = dial(api);
  socket.write("GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await once(socket, "data");
  const closed = api.server.close();
  socket.write("DELETE /keys/a HTTP/1.1\r\nHost: localhost\r\n\r\n");
  expect(await ended).toContain('"key":"a"');
  await closed;
});

test("a refusal of a port that is closing says so, too", async () => {
  const api = await serveFake(always(ANSWER), { timeouts: GENEROUS });
  const { socket, ended } = dial(api);
  const head = "PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 2\r\n";
  socket.write(`${head}Expect: 100-continue\r\n\r\n`);
  await once(socket, "data");
  const closed = api.server.close();
  socket.write("{}");
  expect(await ended).toMatch(/HTTP\/1.1 400 [^]*\r\nconnection: close\r\n/i);
  await closed;
});

test("closing ends the streams at both addresses of localhost", async () => {
  const addresses = ["127.0.0.1", "127.0.0.2"]; // not every machine has IPv6
  const lookup = vi
    .spyOn(dns, "lookup")
    .mockResolvedValueOnce(addresses.map((address) => ({ address, family: 4 })) as never);
  onTestFinished(() => lookup.mockRestore());
  const api = await serveFake(always({ status: "ok", cursor: "1.1" }), {
    host: "localhost",
    timeouts: { ...GENEROUS, drainMs: 60_000 },
  });
  const streams = await Promise.all(addresses.map((address) => fetch(`http://${address}:${api.server.port}/watch`)));
  await api.server.close();
  for (const stream of streams) expect(await stream.text()).toContain("id: 1.1");
  await expect(fetch(`http://127.0.0.2:${api.server.port}/livez`)).rejects.toThrow("fetch failed");
});

test("closing gives up on open requests after a while", async () => {
  const { open, arrived, release } = held();
  const api = await serveFake(open, { timeouts: { ...GENEROUS, drainMs: 100 } });
  const stuck = dial(api);
  stuck.socket.write("DELETE /keys/a HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await arrived;
  await api.server.close();
  expect(await stuck.ended).toBe("");
  release();
});

test("closing ends the streams of clients that watch keys", async () => {
  const api = await serveFake(always({ status: "ok", cursor: "1.1" }), { timeouts: GENEROUS });
  const watching = await fetch(`${api.server.url}/watch`);
  await api.server.close();
  expect(await watching.text()).toContain("id: 1.1");
});

test("closing also ends a stream that begins meanwhile", async () => {
  const { open, arrived, release } = held();
  const api = await serveFake(open, { timeouts: GENEROUS });
  const watching = fetch(`${api.server.url}/watch`);
  await arrived;
  const closed = api.server.close();
  release();
  expect(await (await watching).text()).toContain("retry: "); // rejects if the connection is cut
  await closed;
});

test("closing survives a pipelined watch whose changes keep coming", async () => {
  let changes = 0;
  const api = await serveFake(
    (answered) => {
      let next: NodeJS.Immediate | undefined;
      const change = (): void => {
        changes++;
        next = setImmediate(change);
        answered({ id: 0, status: "ok", cursor: "1.1" });
      };
      return { send: () => Boolean((next = setImmediate(change))), close: () => clearImmediate(next) };
    },
    { timeouts: { ...GENEROUS, drainMs: 100 } },
  );
  const { socket, ended } = dial(api);
  socket.write("GET /watch HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(2));
  await expect.poll(() => changes).toBeGreaterThan(10);
  await api.server.close(); // a write to a response that it has ended would be an uncaught error
  expect(await ended).toContain("id: 1.1");
});

test("a port that is in use gives EADDRINUSE", async () => {
  const api = await serveFake(always(ANSWER));
  await expect(serveFake(always(ANSWER), { port: api.server.port })).rejects.toMatchObject({ code: "EADDRINUSE" });
});
