// The HTTP port of `./runtime up` while another coordinator leads. The oracle is the leader's own
// port: a client cannot tell the two apart.
import { once } from "node:events";
import { createServer, request as httpRequest, type ServerResponse } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import fc from "fast-check";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { OpenLocal, RawAnswer } from "../../../coordinator/http/backend.ts";
import { startHttp } from "../../../coordinator/http/http-server.ts";
import { VALUE_BYTES_MAX_CEILING, VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { TokenSet } from "../../../shared/net/auth.ts";
import { freePort } from "../../support/ports.ts";
import { LONG, longTest } from "../../support/long.ts";
import { onAbort } from "../../../shared/client/requests/abort.ts";
import { always, type Api, closeAll, noProcessMetrics, RestCluster, type RequestParts, serveFake } from "./rest.ts";

const NO_LEADER = { status: "error", code: "NO_LEADER", message: "another coordinator is taking over" };
const WRITTEN = { status: "ok", version: "2.1" };
const ledBy = (leaderHttp?: string) => ({
  status: "error",
  code: "NOT_LEADER",
  message: "",
  leader: "h:1",
  leaderHttp,
});

/** A coordinator of `up` whose core gives the answers of a function. */
function forwarding(answerTo: (message: RawAnswer) => object | undefined, options = {}) {
  const open: OpenLocal = (answered) => ({
    send: (message) => always(answerTo(message as RawAnswer) ?? NO_LEADER)(answered).send(message),
    close: () => {},
  });
  return serveFake(open, { forwards: true, ...options });
}

/** A leader that misbehaves. `requests` has the methods of what it has received. */
async function brokenLeader(behave: (response: ServerResponse) => unknown) {
  const requests: unknown[] = [];
  const server = createServer((request, response) => {
    requests.push(request.method);
    request.resume().once("end", () => behave(response));
  });
  const port = await freePort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return { address: `127.0.0.1:${port}`, requests };
}

let leader: Api;
let standby: Api;

beforeAll(async () => {
  leader = (await RestCluster.start(1)).api;
  standby = await forwarding(() => ledBy(leader.server.address));
});
afterAll(closeAll);

const text = fc.string({ unit: fc.constantFrom("a", '"', "\\", "\u0001", "語", "😀", "\n"), maxLength: 20 });
const size = fc.constantFrom(0, 1, 16_383, 16_384, 65_536, VALUE_BYTES_MAX_DEFAULT, VALUE_BYTES_MAX_DEFAULT + 1);
const bytes = fc.tuple(size, fc.constantFrom(1, 34, 97, 255)).map(([length, byte]) => Buffer.alloc(length, byte));
const headers = fc.constantFrom({}, { accept: "application/octet-stream" }, { "if-none-match": "*" });
type Call = { method: string; path: string; parts: RequestParts };
const call = (method: string, path: string, parts = {}): fc.Arbitrary<Call> =>
  fc.record({ method: fc.constant(method), path: fc.constant(path), parts: fc.record(parts) });
const CALLS = fc.oneof(
  call("PUT", "/keys/KEY", { body: fc.oneof(bytes, fc.record({ value: text })), headers }),
  call("PUT", "/keys/KEY?ttlMs=soon", { body: text }),
  call("GET", "/keys/KEY", { headers }),
  call("HEAD", "/keys/KEY", { headers }),
  call("DELETE", "/keys/KEY"),
  call("DELETE", "/keys/KEY", { body: fc.constant({}) }),
  call("POST", "/keys/KEY/increment"),
  call("POST", "/keys/KEY/append", { body: fc.record({ value: text }) }),
  call("GET", "/keys?prefix=KEY"),
  call("GET", "/count?prefix=KEY~"),
  call("POST", "/batch", { body: fc.constant({ operations: [{ op: "get", key: "absent" }] }) }),
  call("POST", "/atomic", { body: fc.constant({ checks: [{ key: "absent", version: "1.1" }] }) }),
  call("GET", "/admin/ring"),
  call("POST", "/admin/stepdown"),
);

/** An answer without what differs from call to call. */
async function outcomeOf(api: Api, { method, path, parts }: Call, key: string) {
  const answer = await api.ask(method, path.replace("KEY", key), parts);
  const shown = ["content-type", "vary", "cache-control", "location", "retry-after"];
  return {
    status: answer.status,
    headers: shown.map((name) => answer.headers.get(name)),
    hasTag: answer.headers.has("etag"),
    hasLength: Number(answer.headers.get("content-length")) > 0,
    body: answer.text.replaceAll(key, "KEY").replaceAll(/\d+\.\d+|"requestId":"[^"]*"/g, ""),
  };
}

test("random calls get the same answers as from the leader itself", async () => {
  let run = 0;
  const property = fc.asyncProperty(fc.array(CALLS, { minLength: 3, maxLength: 6 }), async (calls) => {
    run++;
    for (const one of calls)
      expect(await outcomeOf(standby, one, `via/${run}-`)).toEqual(await outcomeOf(leader, one, `own/${run}-`));
  });
  await fc.assert(property, { numRuns: LONG ? 75 : 15 });
});

test("events are forwarded as they come", async () => {
  const answer = await fetch(`${standby.server.url}/watch?prefix=news&since=now`);
  await standby.put("/keys/news", "today");
  let events = "";
  for await (const chunk of answer.body ?? []) {
    events += Buffer.from(chunk).toString();
    if (events.includes("today")) break;
  }
  expect(events).toContain('data: {"key":"news","value":"today"');
});

test("the leader gets the client's token", async () => {
  const [admin, reader] = ["admin-token-0123456789", "read-token-0123456789"];
  const tokens = new TokenSet({ admin: [admin], read: [reader] });
  const security = { credentials: { token: admin }, tokens, insecure: false };
  const serve = async (answer: object) => {
    const basics = { host: "127.0.0.1", port: 0, valueBytesMax: 100, version: "0", report: () => {} };
    const parts = { open: always(answer), processMetrics: noProcessMetrics() };
    const started = await startHttp({ ...basics, ...parts, security, forwards: true });
    onTestFinished(() => started.close());
    return started;
  };
  const server = await serve(ledBy((await serve(WRITTEN)).address));
  const statusWith = async (token: string) => {
    const headers = { authorization: `Bearer ${token}` };
    return (await fetch(`${server.url}/keys/a`, { method: "PUT", body: "1", headers })).status;
  };
  expect([await statusWith(admin), await statusWith(reader), await statusWith("wrong")]).toEqual([200, 403, 401]);
});

test("a request waits through a failover, whatever the other coordinator says meanwhile", async () => {
  const former = await forwarding(() => NO_LEADER);
  const redirecting = await serveFake(always(ledBy(former.server.address)));
  const dead = `127.0.0.1:${await freePort()}`;
  const steps = [dead, former.server.address, redirecting.server.address, undefined].map(ledBy);
  const answers = [...steps, NO_LEADER, WRITTEN];
  const api = await forwarding(() => answers.shift());
  expect((await api.put("/keys/a?timeoutMs=60000", "1")).json).toEqual({ key: "a", version: "2.1" });
});

test.each([
  ["PUT", "/keys/a", { value: "1" }],
  ["POST", "/batch", { operations: [{ op: "get", key: "a" }] }],
  ["POST", "/admin/stepdown", {}],
])("without up, %s %s waits through a handover for its redirect", async (method, path, body) => {
  const refusals = [ledBy(), NO_LEADER, ledBy()];
  const api = await forwarding(() => refusals.shift() ?? ledBy(leader.server.address), { forwards: false });
  const answer = await api.ask(method, path, { body });
  expect([answer.status, answer.headers.get("location")]).toEqual([307, leader.server.url + path]);
});

test("a batch waits for a leader, too, and without one a request fails after its timeoutMs", async () => {
  const answers = [NO_LEADER, WRITTEN];
  const api = await forwarding(() => answers.shift());
  const body = { operations: [{ op: "put", key: "a", value: "1" }] };
  expect((await api.ask("POST", "/batch", { body })).json).toEqual({ results: [WRITTEN] });
  const { json } = await api.put("/keys/a?timeoutMs=100", "1");
  expect(json).toMatchObject({ status: 503, code: "NO_LEADER", outcome: "failed" });
});

test.each([true, false])("a batch that ran in part is not repeated (forwards: %s)", async (forwards) => {
  const api = await forwarding(({ key }) => (key === "ran" ? WRITTEN : ledBy(leader.server.address)), { forwards });
  const operations = ["ran", "refused"].map((key) => ({ op: "increment", key }));
  const { json } = await api.ask("POST", "/batch", { body: { operations } });
  expect(json).toMatchObject({ results: [WRITTEN, { code: "NO_LEADER", outcome: "failed" }] });
});

test.each([
  ["before its answer", (response: ServerResponse) => response.destroy()],
  ["in the middle of its answer", (response: ServerResponse) => response.write("{", () => response.destroy())],
])("if the leader dies %s, a write is unknown and was sent once, and a read is repeated", async (_when, die) => {
  const dying = await brokenLeader(die);
  const answers = [ledBy(dying.address), ledBy(dying.address), { ...WRITTEN, value: "1" }];
  const api = await forwarding(() => answers.shift());
  const { json } = await api.ask("POST", "/keys/a/increment");
  expect(json).toMatchObject({ status: 504, code: "LOST", outcome: "unknown" });
  expect((await api.get("/keys/a?timeoutMs=60000")).json).toMatchObject({ value: "1" });
  expect(dying.requests).toEqual(["POST", "GET"]);
});

test("when a stalled leader is replaced, a write is unknown, and events end", async () => {
  const silent = await brokenLeader(() => {});
  const streaming = await brokenLeader((response) =>
    response.writeHead(200, { "content-type": "text/event-stream" }).write(":\n\n"),
  );
  const api = await forwarding(({ op }) =>
    op === "hello" ? { status: "ok", leader: "h:2" } : ledBy((op === "watch" ? streaming : silent).address),
  );
  const [write, events] = await Promise.all([api.put("/keys/a", "1"), api.get("/watch")]);
  expect(write.json).toMatchObject({ outcome: "unknown", detail: expect.stringContaining("has taken over") });
  expect(events.text).toBe(":\n\n");
});

test("a request whose client has given up is not sent to the next leader", async () => {
  let attempts = 0;
  const api = await forwarding(() => (attempts++, NO_LEADER));
  const request = httpRequest(`${api.server.url}/keys/a?timeoutMs=60000`, { method: "PUT" });
  request.on("error", () => {}).end("1");
  await expect.poll(() => attempts).toBeGreaterThan(1);
  request.destroy();
  const attemptsInAWhile = async () => {
    const before = attempts;
    await sleep(200);
    return attempts - before;
  };
  await expect.poll(attemptsInAWhile, { timeout: 30_000 }).toBe(0);
});

longTest("bodies beyond 256 MiB are refused while they wait for a leader", async () => {
  const valueBytesMax = VALUE_BYTES_MAX_CEILING;
  const election = new AbortController();
  const asked = new Set<unknown>();
  // A retry waits for the election. Each encodes its value again, which would starve the uploads.
  const open: OpenLocal = (answered) => ({
    send: ({ id, key }: RawAnswer) => {
      const written = (): void => answered({ id, ...WRITTEN });
      if (election.signal.aborted) setImmediate(written);
      else if (asked.has(key)) onAbort(election.signal, written);
      else setImmediate(() => answered({ id, ...NO_LEADER }));
      asked.add(key);
      return true;
    },
    close: () => {},
  });
  const api = await serveFake(open, { forwards: true, valueBytesMax });
  const body = Buffer.alloc(valueBytesMax, "a");
  const puts = Array.from({ length: 65 }, (_, index) => api.put(`/keys/${index}?timeoutMs=60000`, body));
  expect((await Promise.race(puts)).json).toMatchObject({ code: "OVERLOADED", outcome: "failed" });
  election.abort();
  expect((await Promise.all(puts)).filter(({ status }) => status === 200)).toHaveLength(64);
});

test("a forwarded write ends at its timeoutMs, and is refused if it arrives after that", async () => {
  let arriveBy = "";
  const stalled = await brokenLeader(({ req }) => (arriveBy = String(req.headers["x-holdfast-arrive-by"])));
  const port = await forwarding(() => ledBy(stalled.address));
  // On a busy machine a short time can end before the request is sent.
  let status = 0;
  for (let timeoutMs = 300; arriveBy === ""; timeoutMs *= 2)
    ({ status } = await port.ask("PUT", `/keys/late?timeoutMs=${timeoutMs}`, { body: "old" }));
  expect([status, arriveBy]).toEqual([504, expect.stringMatching(/^\d+$/)]);
  const leading = await forwarding(() => WRITTEN);
  const arriving = (by: string) =>
    leading.ask("PUT", "/keys/late", { body: "old", headers: { "x-holdfast-arrive-by": by } });
  expect((await arriving(arriveBy)).status).toBe(503);
  expect((await arriving(String(Date.now() + 60_000))).status).toBe(200);
});
