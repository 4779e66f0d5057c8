// What a standby relays for web pages, and `./runtime up` for every client: no write takes effect
// after its deadline (C15), and nothing stays with a leader that has been replaced.
import { once } from "node:events";
import { createServer, type IncomingMessage, request as httpRequest, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { afterAll, describe, expect, test } from "vitest";
import type { OpenLocal } from "../../../coordinator/http/backend.ts";
import { exampleRequest } from "../../../coordinator/http/examples.ts";
import { soon } from "../../support/polling.ts";
import { always, closeAll, serveFake } from "./rest.ts";

const FROM_PAGE = { "sec-fetch-site": "same-origin" };
const EVENTS = "text/event-stream";
const HOUR_MS = 3_600_000;
const ARRIVE_BY = "x-holdfast-arrive-by";

const closers: (() => void)[] = [];
afterAll(async () => {
  for (const close of closers) close();
  await closeAll();
});

interface Received {
  readonly request: IncomingMessage;
  readonly body: Buffer;
  readonly response: ServerResponse;
}

/**
 * The HTTP port of a leader that tells its time, and leaves all else to `behave`.
 * @param aheadMs Of its clock. Null: it is of an older version, and does not tell.
 */
async function fakeLeader(behave: (response: ServerResponse) => unknown, aheadMs: number | null = 0) {
  const received: Received[] = [];
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<unknown> => {
    if (request.url === "/livez")
      return response.writeHead(200, aheadMs === null ? {} : { "x-holdfast-clock": Date.now() + aheadMs }).end();
    received.push({ request, response, body: await buffer(request) });
    return behave(response);
  };
  const server = createServer((request, response) => void serve(request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  closers.push(() => server.close().closeAllConnections());
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, received };
}

/** A coordinator that takes `leader.address` for the leader, which a test may change. */
async function standbyOf(leader: { readonly address: string }, forwards: boolean) {
  const open: OpenLocal = (answered) => ({
    send: (message) => {
      const where = { leader: leader.address, leaderHttp: leader.address };
      const refusal = { status: "error", code: "NOT_LEADER", message: "" };
      return always({ ...(message["op"] === "hello" ? { status: "ok" } : refusal), ...where })(answered).send(message);
    },
    close: () => {},
  });
  return (await serveFake(open, { forwards })).server;
}

/** Delivers a request that the network has held back. */
async function deliver({ request: { method, url, headers }, body }: Received, origin: string): Promise<string> {
  const sent = httpRequest(`${origin}${url}`, { method, headers }).end(body);
  const [answer] = (await once(sent, "response")) as [IncomingMessage];
  return `${answer.statusCode} ${(await buffer(answer)).toString()}`;
}

const put = (url: string): Promise<Response> => fetch(url, { method: "PUT", headers: FROM_PAGE, body: "old" });

describe.concurrent.each([
  ["a standby", false],
  ["up", true],
])("%s", (_name, forwards) => {
  test("gives every write a deadline, after which the leader does not execute it", async () => {
    const network = await fakeLeader((response) => response.destroy());
    const standby = await standbyOf(network, forwards);
    const writes = standby.routes.filter(({ method }) => method !== "GET").map(exampleRequest);
    expect(writes.map(({ target }) => target)).toEqual(expect.arrayContaining(["/atomic", "/streams/orders"]));
    for (const { method, target, body } of writes) {
      const headers = { ...FROM_PAGE, ...(body !== undefined && { "content-type": "application/json" }) };
      const answer = await fetch(standby.url + target, { method, headers, body: JSON.stringify(body) ?? null });
      expect(await answer.json(), `${method} ${target}`).toMatchObject({ code: "LOST", outcome: "unknown" });
    }
    expect(network.received).toHaveLength(writes.length);

    let executed = 0;
    const counting: OpenLocal = (answered) => (executed++, always({ status: "ok", version: "1.1" })(answered));
    const leader = (await serveFake(counting, { forwards })).server;
    const deadlines = network.received.map(({ request }) => Number(request.headers[ARRIVE_BY]));
    await soon(() => expect(Date.now()).toBeGreaterThan(Math.max(...deadlines)));
    executed = 0;
    for (const late of network.received) expect(await deliver(late, leader.url)).toMatch(/^503 .*arrived too late/);
    expect(executed).toBe(0);
  });

  test("ends a write that gets no answer after its timeoutMs, and not before its deadline", async () => {
    const stalled = await fakeLeader(() => {});
    const answer = await put(`${(await standbyOf(stalled, forwards)).url}/keys/a?timeoutMs=2000`);
    expect(await answer.json()).toMatchObject({ status: 504, outcome: "unknown" });
    expect(Number(stalled.received[0]?.request.headers[ARRIVE_BY])).toBeLessThan(Date.now());
  });

  test("ends a write when its stalled leader is replaced", async () => {
    const stalled = await fakeLeader(() => (stalled.address = "127.0.0.1:0"));
    const answer = await put(`${(await standbyOf(stalled, forwards)).url}/keys/a`);
    expect(await answer.json()).toMatchObject({ outcome: "unknown", detail: expect.stringContaining("taken over") });
    expect(Number(stalled.received[0]?.request.headers[ARRIVE_BY])).toBeLessThan(Date.now());
  });

  describe.each(["/watch", "/streams/feed", "/console/events"])("with %s", (target) => {
    const sending = (text: string) => (response: ServerResponse) =>
      response.writeHead(200, { "content-type": EVENTS }).write(`data: ${text}\n\n`);

    test.each([
      ["in the middle of its response", sending("old")],
      ["before its response", () => {}],
    ])("leaves a replaced leader that has stalled %s", async (_when, stall) => {
      const [stalled, next] = await Promise.all([fakeLeader(stall), fakeLeader(sending("new"))]);
      const current = { address: stalled.address };
      const standby = await standbyOf(current, forwards);
      const following = followUntil("data: new", standby.url + target);
      await soon(() => expect(stalled.received).toHaveLength(1));
      current.address = next.address;
      await following;
      await soon(() => expect(stalled.received[0]?.response.destroyed).toBe(true));
    });
  });
});

/** Like `EventSource`, it reconnects when a response ends, and gives up after an HTTP error. */
async function followUntil(last: string, url: string): Promise<void> {
  for (;;) {
    const { status, body } = await fetch(url, { headers: { ...FROM_PAGE, accept: EVENTS } });
    expect(status).toBe(200);
    let text = "";
    for await (const chunk of body ?? []) {
      text += Buffer.from(chunk).toString();
      if (text.includes(last)) return;
    }
  }
}

test.each([HOUR_MS, -HOUR_MS])(
  "a standby's deadline is on the leader's clock, which is %i ms ahead",
  async (aheadMs) => {
    const leader = await fakeLeader((response) => response.end(), aheadMs);
    const { url } = await standbyOf(leader, false);
    const sentAt = Date.now();
    expect((await put(`${url}/keys/a?timeoutMs=60000`)).status).toBe(200);
    const arriveBy = Number(leader.received[0]?.request.headers[ARRIVE_BY]) - aheadMs;
    expect(arriveBy).toBeGreaterThan(sentAt - 60_000);
    expect(arriveBy).toBeLessThanOrEqual(Date.now() + 1_500);
  },
);

test("a leader tells its time, and one of an older version gets a write without a deadline", async () => {
  const before = Date.now();
  const { headers } = await (await serveFake(always({}))).get("/livez");
  expect(Number(headers.get("x-holdfast-clock"))).toBeGreaterThanOrEqual(before);
  const older = await fakeLeader((response) => response.end(), null);
  expect((await put(`${(await standbyOf(older, false)).url}/keys/a`)).status).toBe(200);
  expect(older.received[0]?.request.headers).not.toHaveProperty(ARRIVE_BY);
});

test("a standby does not send a write to a leader that does not tell its time", async () => {
  const methods: unknown[] = [];
  const silent = createServer(({ method }) => void methods.push(method));
  await once(silent.listen(0, "127.0.0.1"), "listening");
  closers.push(() => silent.close().closeAllConnections());
  const { url } = await standbyOf({ address: `127.0.0.1:${(silent.address() as AddressInfo).port}` }, false);
  expect(await (await put(`${url}/keys/a?timeoutMs=100`)).json()).toMatchObject({ status: 503, outcome: "failed" });
  expect(methods).not.toContain("PUT");
});
