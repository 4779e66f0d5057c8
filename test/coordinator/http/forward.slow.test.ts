// The HTTP port of a standby, while another coordinator leads. The oracle is the leader's own
// port: a client cannot tell the two apart.
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import fc from "fast-check";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { OpenLocal, RawAnswer } from "../../../coordinator/http/backend.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import { VALUE_BYTES_MAX_CEILING, VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { REVISION } from "../../../shared/protocol/version.ts";
import { LONG, longTest } from "../../support/long.ts";
import { soon, until } from "../../support/polling.ts";
import { always, type Api, closeAll, RestCluster, type RequestParts, serveFake } from "./rest.ts";

const NO_LEADER = { status: "error", code: "NO_LEADER", message: "another coordinator is taking over" };
const WRITTEN = { status: "ok", version: "2.1" };
const ledBy = (leaderHttp?: string) => ({
  status: "error",
  code: "NOT_LEADER",
  message: "",
  leader: "h:1",
  leaderHttp,
});

/** A coordinator whose core gives the answers of a function. */
function forwarding(answerTo: (message: RawAnswer) => object | undefined, options = {}) {
  const open: OpenLocal = (answered) => ({
    send: (message) => always(answerTo(message as RawAnswer) ?? NO_LEADER)(answered).send(message),
    close: () => {},
  });
  return serveFake(open, options);
}

/** A coordinator that takes an address for the leader, once a test has set one. */
function standbyOf(known: { leader?: string; searches?: number }, options = {}) {
  return forwarding(({ op }) => {
    if (op !== "hello") return NO_LEADER;
    known.searches = (known.searches ?? 0) + 1;
    return { status: "ok", revision: REVISION, role: "standby", cluster: null, epoch: 0, leader: known.leader };
  }, options);
}

/** A link to the leader, whose connections a test can disturb. */
async function faultyLink() {
  const pairs: { near: Socket; far: Socket }[] = [];
  let lost: string | undefined;
  const lose = (near: Socket): void => {
    lost = undefined;
    near.destroy();
  };
  const server = createServer((near) => {
    const far = connect(parseAddress(cluster.coordinator.address));
    for (const socket of [near, far]) socket.on("error", () => {});
    far.on("data", (chunk: Buffer) => lost !== undefined && chunk.includes(lost) && lose(near));
    near.pipe(far).pipe(near);
    pairs.push({ near, far });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    for (const { near, far } of pairs) for (const socket of [near, far]) socket.destroy();
  });
  return {
    leader: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** @returns a function that delivers them, and waits until the leader has read them */
    holdRequests: () => {
      const held = pairs.map(({ near, far }) => {
        const chunks: Buffer[] = [];
        near
          .unpipe(far)
          .on("data", (chunk: Buffer) => chunks.push(chunk))
          .resume();
        return { far, chunks };
      });
      const open = () => held.filter(({ far }) => !far.closed);
      return () =>
        Promise.all(
          open().map(
            ({ far, chunks }) => new Promise((closed) => far.end(Buffer.concat(chunks)).resume().once("close", closed)),
          ),
        );
    },
    holdAnswers: () => pairs.forEach(({ far }) => far.unpipe().pause()),
    /** Breaks the connection in place of delivering the next answer that has this text. */
    loseAnswer: (text: string) => void (lost = text),
    connections: () => pairs.filter(({ near }) => !near.destroyed).length,
  };
}

let cluster: RestCluster;
let leader: Api;
let standby: Api;

beforeAll(async () => {
  cluster = await RestCluster.start(1);
  leader = cluster.api;
  standby = await cluster.startStandby({ forwardsAdmin: true });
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
  call("POST", "/admin/plan", { body: fc.constant({ change: "removenode", id: "Z" }) }),
  call("GET", "/admin/operations/99"),
  call("GET", "/apps/absent"),
  call("HEAD", "/admin/repair"),
  call("POST", "/admin/repair?node=Z"),
  call("POST", "/streams/KEY", { body: fc.record({ text }) }),
  call("GET", "/watch?since=yesterday"),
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

test("a batch keeps the order of its operations on a key", async () => {
  const operations = Array.from({ length: 200 }, () => ({ op: "increment", key: "ordered" }));
  const { json } = await standby.ask("POST", "/batch?timeoutMs=60000", { body: { operations } });
  expect(json).toMatchObject({ results: operations.map((_, index) => ({ value: String(index + 1) })) });
});

test("both ports show the latest repair", async () => {
  expect(await cluster.follow(await standby.ask("POST", "/admin/repair"))).toMatchObject({ phase: "done" });
  expect((await standby.get("/admin/repair")).json).toEqual((await leader.get("/admin/repair")).json);
});

test("a change of the topology is answered when it has begun", async () => {
  const body = { id: "B", address: await cluster.startNode() };
  const answer = await standby.ask("POST", "/admin/nodes", { body });
  expect(answer.status).toBe(202);
  expect(await cluster.follow(answer)).toMatchObject({ phase: "done" });
});

test("without tokens, all callers share a connection, which is closed when it is idle, and at the end", async () => {
  const link = await faultyLink();
  const api = await standbyOf(link);
  for (const token of ["a", "b", "c"])
    await api.put("/keys/shared?timeoutMs=60000", "1", { authorization: `Bearer ${token}` });
  expect(link.connections()).toBe(1);
  await soon(() => expect(link.connections()).toBe(0));
  expect((await api.get("/keys/shared?timeoutMs=60000")).status).toBe(200);
  await api.server.close();
  await soon(() => expect(link.connections()).toBe(0));
});

test.each([
  ["PUT", "/keys/a", { value: "1" }],
  ["POST", "/batch", { operations: [{ op: "put", key: "a", value: "1" }] }],
  ["POST", "/streams/a", {}],
  ["GET", "/usage", undefined],
])("%s %s waits for a leader, and says after its timeoutMs why there is none", async (method, path, body) => {
  const known: Parameters<typeof standbyOf>[0] = {};
  const api = await standbyOf(known);
  const ask = (timeoutMs: number) => api.ask(method, `${path}?timeoutMs=${timeoutMs}`, body && { body });
  const waiting = ask(60_000);
  expect((await ask(100)).json).toMatchObject({ code: "NO_LEADER", outcome: "failed", detail: NO_LEADER.message });
  known.leader = cluster.coordinator.address;
  expect((await waiting).status).toBe(200);
});

test.each([
  ["PUT", "/admin/replicas", { replicas: 1 }],
  ["POST", "/admin/stepdown", {}],
])("without up, %s %s waits through a handover for its redirect", async (method, path, body) => {
  const refusals = [ledBy(), NO_LEADER, ledBy()];
  const api = await forwarding(() => refusals.shift() ?? ledBy(leader.server.address));
  const answer = await api.ask(method, path, { body });
  expect([answer.status, answer.headers.get("location")]).toEqual([307, leader.server.url + path]);
});

test("a batch that ran in part is not repeated", async () => {
  const api = await forwarding(({ key }) => (key === "ran" ? WRITTEN : ledBy(leader.server.address)));
  const operations = ["ran", "refused"].map((key) => ({ op: "increment", key }));
  const { json } = await api.ask("POST", "/batch", { body: { operations } });
  expect(json).toMatchObject({ results: [WRITTEN, { code: "NO_LEADER", outcome: "failed" }] });
});

test("a small request does not queue behind large bodies", async () => {
  const link = await faultyLink();
  const api = await standbyOf(link);
  await api.put("/keys/large?timeoutMs=60000", Buffer.alloc(VALUE_BYTES_MAX_DEFAULT));
  await api.put("/keys/small?timeoutMs=60000", "1");
  expect(link.connections()).toBeGreaterThan(1);
});

test("C8: a write whose answer is lost is retried, and applied once", async () => {
  const link = await faultyLink();
  const api = await standbyOf(link);
  const increment = async () => (await api.ask("POST", "/keys/once/increment?timeoutMs=60000")).json;
  await increment();
  link.loseAnswer('"value":"2"');
  expect(await increment()).toMatchObject({ value: "2" });
  expect((await leader.get("/keys/once")).json).toMatchObject({ value: "2" });
});

test("a change that has no operation id is sent once, and is unknown if its answer is lost", async () => {
  const link = await faultyLink();
  link.loseAnswer("holdfast-app-");
  await leader.ask("POST", "/apps", { body: { app: "lost" } });
  const { json } = await (await standbyOf(link)).ask("POST", "/apps/lost/tokens");
  expect(json).toMatchObject({ status: 504, outcome: "unknown" });
  expect((await leader.get("/apps/lost")).json["tokens"]).toHaveLength(2);
});

test("C15: a write that arrives after its timeoutMs is refused", async () => {
  const link = await faultyLink();
  const api = await standbyOf(link);
  // On a busy machine, the time can end before the write is sent.
  const deliver = await until("a write that is held back", async () => {
    await api.put("/keys/late?timeoutMs=60000", "first");
    const held = link.holdRequests();
    return (await api.put("/keys/late?timeoutMs=300", "old")).status === 504 && held;
  });
  await leader.put("/keys/late", "new");
  await deliver();
  expect((await leader.get("/keys/late")).json).toMatchObject({ value: "new" });
});

test("events end if the leader stalls", async () => {
  const link = await faultyLink();
  const answer = await fetch(`${(await standbyOf(link)).server.url}/watch?since=now`);
  link.holdAnswers();
  expect(await answer.text()).toContain("retry: 500");
});

test.each([
  ["PUT", "/keys/abandoned"],
  ["POST", "/streams/abandoned"],
])("%s %s is not sent to the next leader if its client has given up", async (method, path) => {
  const known: Parameters<typeof standbyOf>[0] = {};
  const api = await standbyOf(known);
  const headers = { "content-type": "application/json" };
  const request = httpRequest(`${api.server.url}${path}?timeoutMs=60000`, { method, headers });
  request.on("error", () => {}).end('{"value":"1"}');
  await soon(() => expect(known.searches).toBeGreaterThan(0));
  request.destroy();
  await api.get("/keys/other?timeoutMs=200");
  known.leader = cluster.coordinator.address;
  expect((await api.ask("POST", "/streams/other?timeoutMs=60000", { body: {} })).status).toBe(200);
  expect((await leader.get("/keys?limit=1000")).text).not.toContain("abandoned");
});

test.each([
  ["PUT", "/keys/a"],
  ["POST", "/streams/a"],
])("%s %s is answered if the port closes while it waits for a leader", async (method, path) => {
  const known: Parameters<typeof standbyOf>[0] = {};
  const api = await standbyOf(known);
  const waiting = api.ask(method, `${path}?timeoutMs=60000`, { body: { value: "1" } });
  await soon(() => expect(known.searches).toBeGreaterThan(0));
  const [{ json }] = await Promise.all([waiting, api.server.close()]);
  expect(json).toMatchObject({ status: 503, outcome: "failed", retryable: true });
});

// Events have no timeoutMs, so these wait for the default deadline.
test("without a leader, a browser gets events that end, and other requests are refused", async () => {
  const api = await serveFake(always({ ...NO_LEADER, message: "nobody\nleads" }));
  const headers = { accept: "text/event-stream" };
  const [watch, stream, plain, add] = await Promise.all([
    api.get("/watch", headers),
    api.get("/streams/a", headers),
    api.get("/watch"),
    api.ask("POST", "/streams/a?timeoutMs=100", { headers, body: {} }),
  ]);
  for (const events of [watch, stream])
    expect(events).toMatchObject({ status: 200, text: ": nobody leads\nretry: 500\n\n" });
  expect(plain.status).toBe(503);
  expect(add.json).toMatchObject({ status: 503, outcome: "failed" });
});

longTest("bodies beyond 256 MiB are refused while they wait for a leader", async () => {
  const valueBytesMax = VALUE_BYTES_MAX_CEILING;
  const api = await standbyOf({}, { valueBytesMax });
  const body = Buffer.alloc(valueBytesMax, "a");
  const puts = Array.from({ length: 65 }, (_, index) => api.put(`/keys/${index}?timeoutMs=60000`, body));
  expect((await Promise.race(puts)).json).toMatchObject({ code: "OVERLOADED", outcome: "failed" });
  await api.server.close();
  await Promise.allSettled(puts);
});
