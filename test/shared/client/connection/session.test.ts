// One connection: handshake, batching, deadlines and failures, against a fake server.

import { type AddressInfo, createServer, type Server } from "node:net";
import { afterEach, expect, test } from "vitest";
import { LINE_OPS_MAX } from "../../../../shared/client/connection/wire.ts";
import { openSession, type Session, type SessionOptions } from "../../../../shared/client/connection/session.ts";
import { KvError } from "../../../../shared/errors.ts";
import { serve } from "../../../../shared/net/sockets.ts";
import { nextIteration } from "../../../../shared/process/timers.ts";
import { Authority } from "../../../support/certificates.ts";
import { materialFor, sign } from "../../../support/dated-certificates.ts";
import { FakeServer, type Script } from "../fake-server.ts";
import { PATIENT } from "../../../support/patient.ts";
import { until } from "../../../support/polling.ts";
import { pauseTimeInStalls } from "../../../support/fake-time.ts";

const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0).toReversed()) await close();
});

async function serverAndSession(
  script?: Script,
  options?: SessionOptions,
): Promise<{ server: FakeServer; session: Session }> {
  const server = await FakeServer.start(script);
  closing.push(() => server.stop());
  const session = await openSession(server.address, options);
  closing.push(() => session.close());
  return { server, session };
}

async function failure(promise: Promise<unknown>): Promise<KvError> {
  const error: unknown = await promise.then(
    () => new Error("it succeeded"),
    (reason: unknown) => reason,
  );
  if (error instanceof KvError) return error;
  throw error;
}

test("a session begins with hello, whose answer describes the server", async () => {
  const { session, server } = await serverAndSession();
  expect(server.lines[0]).toMatchObject({ op: "hello", revision: 9, versions: [2, 2] });
  expect(session.hello).toMatchObject({ role: "leader", epoch: 3, valueBytesMax: 1024 * 1024 });
  expect([session.isNode, session.epoch]).toEqual([false, 3]);
});

test("a storage node appears as a standby that names the leader", async () => {
  const server = await FakeServer.start();
  closing.push(() => server.stop());
  server.hello = { role: "node", cluster: null, incarnation: "i-1", fence: 9, leader: "127.0.0.1:7401" };
  const session = await openSession(server.address);
  closing.push(() => session.close());
  expect([session.isNode, session.incarnation, session.epoch]).toEqual([true, "i-1", 0]);
  expect(session.hello).toMatchObject({ role: "standby", leader: "127.0.0.1:7401" });
});

test("the calls of one iteration are sent in order in one batch, and a single call is sent as it is", async () => {
  const { session, server } = await serverAndSession();
  const first = session.call({ op: "put", key: "a", value: "1" });
  await first;
  await Promise.all([
    session.call({ op: "put", key: "b", value: "2" }),
    session.call({ op: "put", key: "a", value: "3" }),
    session.call({ op: "delete", key: "b" }),
  ]);
  expect(server.lines.map(({ op }) => op)).toEqual(["hello", "put", "batch"]);
  expect(server.asked.map(({ message }) => message["key"])).toEqual(["a", "b", "a", "b"]);
});

test("if the calls of one iteration do not fit into one line, they are sent in order in several", async () => {
  const { session, server } = await serverAndSession();
  const keys = Array.from({ length: LINE_OPS_MAX + 3 }, (_, n) => `k${n}`);
  await Promise.all(keys.map((key) => session.call({ op: "delete", key })));
  const ops = server.lines.slice(1).map(({ ops: list }) => (list as unknown[]).length);
  expect(ops).toEqual([LINE_OPS_MAX, 3]);
  expect(server.asked.map(({ message }) => message["key"])).toEqual(keys);
});

test("answers can come in any order", async () => {
  const held: (() => void)[] = [];
  const { session } = await serverAndSession(({ message, answer }) =>
    held.push(() => answer({ value: message["key"], version: "3.1" })),
  );
  const answers = ["a", "b", "c"].map((key) => session.call({ op: "get", key }));
  await until("three operations arrive", () => held.length === 3);
  for (const answer of held.toReversed()) answer();
  expect((await Promise.all(answers)).map(({ value }) => value)).toEqual(["a", "b", "c"]);
});

test("an operation that reports progress has no deadline any more", async () => {
  pauseTimeInStalls();
  const { session, server } = await serverAndSession(({ message, answer }) => {
    if (message.op === "setreplica") answer({ operation: "1", slotsMoved: 1, done: false });
  });
  const seen: number[] = [];
  const last = session.call({ op: "setreplica", rf: 2 }, ({ slotsMoved }) => seen.push(slotsMoved), { timeoutMs: 100 });
  await until("progress arrives", () => seen.length === 1);
  // A later call with the same time limit times out. So the first one would have, too, if it still
  // had a deadline.
  expect((await failure(session.call({ op: "ops" }, undefined, { timeoutMs: 100 }))).code).toBe("TIMEOUT");
  server.asked[0]?.answer({ operation: "1", slotsMoved: 2, done: true });
  expect((await last).slotsMoved).toBe(2);
  expect(seen).toEqual([1]);
});

test("an error answer becomes a KvError with its details", async () => {
  const { session } = await serverAndSession(({ refuse }) =>
    refuse("NOT_LEADER", { leader: "127.0.0.1:9", retryable: true, outcome: "failed" }),
  );
  const error = await failure(session.call({ op: "get", key: "a" }));
  expect([error.code, error.outcome, error.details["leader"]]).toEqual(["NOT_LEADER", "failed", "127.0.0.1:9"]);
});

test("C8: an unknown error code means that the outcome is unknown", async () => {
  const { session } = await serverAndSession(({ refuse }) => refuse("FROM_THE_FUTURE"));
  expect((await failure(session.call({ op: "delete", key: "a" }))).outcome).toBe("unknown");
});

test("if a whole line is refused, each of its operations is refused", async () => {
  const { session, server } = await serverAndSession(() => {});
  const calls = ["a", "b"].map((key) => failure(session.call({ op: "get", key })));
  await until("the batch arrives", () => server.asked.length === 2);
  const [asked] = server.asked;
  asked?.refuse("OVERLOADED", { id: server.lines.at(-1)?.id });
  expect((await Promise.all(calls)).map(({ code }) => code)).toEqual(["OVERLOADED", "OVERLOADED"]);
});

test("C8: without an answer in time the outcome is unknown, and a late answer is ignored", async () => {
  pauseTimeInStalls();
  const { session, server } = await serverAndSession(
    ({ message, answer }) => message["key"] === "b" && answer({ version: "3.2" }),
  );
  const error = await failure(session.call({ op: "put", key: "a", value: "1" }, undefined, { timeoutMs: 30 }));
  expect([error.code, error.outcome]).toEqual(["TIMEOUT", "unknown"]);
  server.asked[0]?.answer({ version: "3.1" });
  expect((await session.call({ op: "put", key: "b", value: "2" })).version).toBe("3.2");
});

test("the coordinator gets a shorter time limit than the caller has set", async () => {
  pauseTimeInStalls();
  const { session, server } = await serverAndSession();
  await session.call({ op: "put", key: "a", value: "1" }, undefined, { timeoutMs: 500 });
  const timeoutMs = server.of("put")[0]?.["timeoutMs"] as number;
  expect(timeoutMs).toBeGreaterThan(0);
  expect(timeoutMs).toBeLessThanOrEqual(450);
});

test("C8: if the connection closes, calls that were sent are unknown, and later ones fail", async () => {
  const { session } = await serverAndSession(({ cut }) => cut());
  const lost = await failure(session.call({ op: "put", key: "a", value: "1" }));
  expect([lost.code, lost.outcome]).toEqual(["LOST", "unknown"]);
  expect(await session.closed).not.toBe("");
  const refused = await failure(session.call({ op: "put", key: "a", value: "1" }));
  expect([refused.code, refused.outcome]).toEqual(["NO_LEADER", "failed"]);
});

test("the error of a lost call says whether it may have changed something", async () => {
  const server = await FakeServer.start(() => {});
  closing.push(() => server.stop());
  const session = await openSession(server.address);
  const calls = [
    session.call({ op: "get", key: "a" }),
    session.call({ op: "put", key: "a", value: "1" }),
    session.call({ op: "atomic", checks: [], changes: [{ op: "delete", key: "a" }] }),
    session.call({ op: "setreplica", rf: 2 }),
  ].map(failure);
  await until("the requests arrive", () => server.asked.length === 4);
  server.cutAll();
  const messages = (await Promise.all(calls)).map(({ message }) => message.endsWith(": it may have happened"));
  expect(messages).toEqual([false, true, true, true]);
});

test("if too many calls are in flight, others wait, and if too many wait, others are refused", async () => {
  const { session, server } = await serverAndSession(() => {}, { inFlightMax: 2, waitingMax: 3 });
  const calls = ["a", "b", "c"].map((key) => session.call({ op: "get", key }, undefined, { timeoutMs: 5_000 }));
  await until("two are sent", () => server.asked.length === 2);
  const waitsTooLong = failure(session.call({ op: "get", key: "d" }, undefined, { timeoutMs: 20 }));
  expect((await waitsTooLong).code).toBe("OVERLOADED");
  const more = ["e", "f"].map((key) => session.call({ op: "get", key }));
  expect((await failure(session.call({ op: "get", key: "g" }))).code).toBe("OVERLOADED");
  server.script = ({ answer }) => answer({ value: "later", version: "3.1" });
  for (const asked of server.asked.slice()) asked.answer({ value: "now", version: "3.1" });
  expect((await Promise.all([...calls, ...more])).map(({ value }) => value)).toEqual([
    "now",
    "now",
    "later",
    "later",
    "later",
  ]);
});

test.each([
  { cause: "a blocked event loop", earlier: 0, bytes: 0, text: "the event loop of this process was blocked" },
  { cause: "large calls that are late too", earlier: 8, bytes: 900_000, text: "has not answered earlier" },
  { cause: "output that the peer has not read", earlier: 2_000, bytes: 15_000, text: "has not answered earlier" },
])("a call that is not sent in time because of $cause says so", async ({ earlier, bytes, text }) => {
  const { session } = await serverAndSession(() => {});
  const value = "x".repeat(bytes);
  const put = (): Promise<KvError> =>
    failure(session.call({ op: "put", key: "a", value }, undefined, { timeoutMs: 20 }));
  await nextIteration(); // from here, timers run before the next flush
  const calls = Array.from({ length: earlier }, put);
  session.flush();
  const last = put();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 40);
  expect(await last).toMatchObject({ code: "OVERLOADED", outcome: "failed" });
  expect((await last).message).toContain(text);
  await Promise.all(calls);
});

test("an aborted call is CANCELLED if it was not sent, and unknown if it was", async () => {
  const { session, server } = await serverAndSession(() => {}, { inFlightMax: 1 });
  const controller = new AbortController();
  const sent = failure(session.call({ op: "put", key: "a", value: "1" }, undefined, { signal: controller.signal }));
  const waiting = failure(session.call({ op: "put", key: "b", value: "1" }, undefined, { signal: controller.signal }));
  await until("one is sent", () => server.asked.length === 1);
  controller.abort();
  expect([(await sent).outcome, (await waiting).code]).toEqual(["unknown", "CANCELLED"]);
});

test("the latest version of a session is that of a write, and never that of a read", async () => {
  const versions = ["9.1", "5.9", "5.10", "5.7", "4.11"];
  const { session } = await serverAndSession(({ answer }) => answer({ version: versions.shift(), value: "" }));
  await session.call({ op: "get", key: "a", consistency: "one" });
  const seen = [[session.epoch, session.latest.version]];
  while (versions.length > 0) {
    await session.call({ op: "put", key: "a", value: "" });
    seen.push([session.epoch, session.latest.version]);
  }
  expect(seen).toEqual([[3, "3.0"], ...["5.9", "5.10", "5.10", "5.10"].map((latest) => [5, latest])]);
});

test("calls of one iteration are sent in a few lines, none longer than the limit, and large ones alone", async () => {
  const { session, server } = await serverAndSession();
  const lengthOf = (n: number): number => (n < 40 ? 15_000 : 60_000);
  await Promise.all(
    Array.from({ length: 42 }, (_, n) => session.call({ op: "put", key: `k${n}`, value: "x".repeat(lengthOf(n)) })),
  );
  const lengths = server.lines.slice(1).map((line) => JSON.stringify(line).length);
  expect(lengths).toHaveLength(3 + 2);
  expect(Math.max(...lengths)).toBeLessThanOrEqual(256 * 1024);
  expect(server.of("put").map(({ key }) => key)).toEqual(Array.from({ length: 42 }, (_, n) => `k${n}`));
});

test("there are different errors for a closed port, a bad address, and a port with another protocol", async () => {
  const server = await FakeServer.start();
  const { address } = server;
  await server.stop();
  expect((await failure(openSession(address))).code).toBe("NODE_UNREACHABLE");
  expect((await failure(openSession("nowhere"))).code).toBe("BAD_REQUEST");
  const silent = await FakeServer.start();
  closing.push(() => silent.stop());
  silent.hello = { id: -1 };
  pauseTimeInStalls();
  const error = await failure(openSession(silent.address, { timeoutMs: 50 }));
  expect(error.code).toBe("NODE_UNREACHABLE");
  expect(error.message).toContain("hello");
});

test("the error says if only one side uses TLS", async () => {
  using authority = new Authority();
  const tls = authority.material();
  const secure = serve(tls, () => {});
  const plain = createServer((socket) => {
    socket.on("error", () => {}); // the client resets the connection
    socket.on("data", () => socket.write('{"status":"error"}\n')); // as our ports do
  });
  for (const server of [secure, plain]) await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  const addressOf = (server: Server): string => `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await expect(openSession(addressOf(secure))).rejects.toThrow("Does the port need TLS?");
  await expect(openSession(addressOf(plain), { credentials: { tls } })).rejects.toThrow(
    "this client uses TLS, and the port does not",
  );
  for (const server of [secure, plain]) await new Promise((done) => server.close(done));
});

test("the error names what is wrong with the server's certificate", async () => {
  const ca = sign("authority");
  const credentials = { tls: materialFor(sign("leaf", { issuer: ca }), ca) };
  for (const [wish, reason] of [
    [{ issuer: ca, expiresInMs: -60_000 }, "has expired (CERT_HAS_EXPIRED)"],
    [{ issuer: ca, host: "db1.example" }, "its TLS certificate is for another host"],
    [{}, "is not signed by a CA that this client trusts"],
  ] as const) {
    const server = serve(materialFor(sign("leaf", wish), ca), () => {});
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    closing.push(() => new Promise((done) => server.close(() => done())));
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    await expect(openSession(address, { ...PATIENT, credentials })).rejects.toThrow(reason);
  }
});

test("drain waits for open calls, and close ends them", async () => {
  const { session, server } = await serverAndSession(() => {});
  const call = session.call({ op: "get", key: "a" });
  let drained = false;
  const draining = session.drain().then(() => (drained = true));
  await until("it arrives", () => server.asked.length === 1);
  expect(drained).toBe(false);
  server.asked[0]?.answer({ value: "1", version: "3.1" });
  await Promise.all([draining, call]);
  const left = failure(session.call({ op: "get", key: "b" }));
  await until("it arrives", () => server.asked.length === 2);
  await session.close();
  expect((await left).code).toBe("LOST");
});

test("a connection ends if nothing arrives on it any more, also during a long operation", async () => {
  pauseTimeInStalls();
  const { session, server } = await serverAndSession(() => {});
  const paused = await openSession(server.address);
  closing.push(() => paused.close());
  paused.pauseReading();
  void paused.giveUpIfSilent();
  const long = failure(session.call({ op: "repair" }, () => {}, { timeoutMs: 60_000 }));
  expect((await failure(session.call({ op: "get", key: "a" }, undefined, { timeoutMs: 50 }))).code).toBe("TIMEOUT");
  expect((await long).code).toBe("LOST");
  expect([session.open, paused.open]).toEqual([false, true]); // a slow reader is not a dead connection
});
