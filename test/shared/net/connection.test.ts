import { connect } from "node:net";
import { describe, expect, test } from "vitest";
import { NdjsonConnection } from "../../../shared/net/connection.ts";
import { until } from "../../support/polling.ts";
import { SEED } from "../../support/seed.ts";
import { OPTIONS, Recorder, rawClient, recorderOf, testServer } from "./loopback.ts";
import type { TestServer } from "./loopback.ts";
import { randomBytes } from "./random.ts";
import { seededRandom } from "../../support/random.ts";

/** Connects, and returns the client's end. */
async function dial(server: TestServer, options = OPTIONS): Promise<Recorder> {
  const socket = connect({ host: "127.0.0.1", port: server.listener.port, allowHalfOpen: true });
  await new Promise((resolve) => socket.once("connect", resolve));
  const connection = new NdjsonConnection(socket, options);
  const recorder = new Recorder(connection);
  connection.start(recorder);
  return recorder;
}

const MIXED = [
  '{"id":1,"text":"Käse 鍵 😀"}',
  "null",
  '{"id":2}',
  "not json",
  "[1]",
  '{"id":3,"text":"\\ud800"}',
  "",
  '{"id":4}',
].join("\n");
const MIXED_EVENTS = [
  { id: 1, text: "Käse 鍵 😀" },
  "NOT_AN_OBJECT",
  { id: 2 },
  "BAD_JSON",
  "NOT_AN_OBJECT",
  "UNPAIRED_SURROGATE",
  { id: 4 },
];

describe("receiving", () => {
  test("good and bad lines arrive in order, wherever the input is split", async () => {
    await using server = await testServer();
    const bytes = Buffer.from(`${MIXED}\n`);
    for (let cut = 1; cut < bytes.length; cut++) {
      const client = await rawClient(server);
      const recorder = await recorderOf(server, cut);
      client.socket.write(bytes.subarray(0, cut));
      await new Promise((resolve) => setImmediate(resolve));
      client.socket.write(bytes.subarray(cut));
      await until(`all lines, cut at ${cut}`, () => recorder.events.length === MIXED_EVENTS.length);
      expect(recorder.events).toEqual(MIXED_EVENTS);
      client.socket.destroy();
    }
  });

  test("all lines of one chunk are delivered in one call", async () => {
    await using server = await testServer();
    const client = await rawClient(server);
    const recorder = await recorderOf(server);
    client.socket.write('{"id":1}\n'.repeat(100));
    await until("100 lines", () => recorder.events.length === 100);
    expect(recorder.iterations).toBe(1);
  });

  test("a line that is too long gets an error and closes the connection, and later lines are ignored", async () => {
    await using server = await testServer();
    const client = await rawClient(server);
    client.socket.write(`{"id":1}\n{"id":2,"a":"${"x".repeat(2_000)}"}\n{"id":3}\n`);
    await until("the connection to close", client.ended);
    const recorder = await recorderOf(server);
    await until("the server's end to close", () => recorder.closedReasons.length === 1);
    expect(recorder.events).toEqual([{ id: 1 }, "LINE_TOO_LONG"]);
    expect(client.text()).toContain("longer than the limit of 1024 bytes");
  });

  test("if the first line is not a JSON object, the server closes the connection and executes nothing", async () => {
    await using server = await testServer({ requireObjectFirst: true });
    const post = `POST / HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\n\r\n{"id":1,"op":"put"}\n`;
    for (const [index, first] of [post, "[]\n", "null\n", '{"cut\n', "\r\n7\n", "\xff\n"].entries()) {
      const client = await rawClient(server);
      const recorder = await recorderOf(server, index + 1);
      client.socket.write(Buffer.from(`${first}{"id":1,"op":"put"}\n`, "latin1"));
      await until("both ends to close", () => client.ended() && recorder.closedReasons.length === 1);
      expect(recorder.iterations).toBe(0);
      expect(client.text()).toMatch(/^\{"status":"error".*\}\n$/);
      expect(recorder.closedReasons[0]).toContain("the first line is not a JSON object");
    }
  });

  test("a bad line after a good first one gets an error, and the connection stays open", async () => {
    await using server = await testServer({ requireObjectFirst: true });
    const client = await rawClient(server);
    client.socket.write('\n{"id":1}\nPOST / HTTP/1.1\n{"id":2}\n');
    await until("three answers", () => client.text().split("\n").length === 4);
    expect((await recorderOf(server)).events).toEqual([{ id: 1 }, "BAD_JSON", { id: 2 }]);
  });

  test("a handler that closes the connection gets no more lines of the same chunk", async () => {
    await using server = await testServer();
    const client = await rawClient(server);
    const recorder = await recorderOf(server);
    recorder.onLine = () => recorder.connection.close("enough");
    client.socket.write('{"id":1}\nbad\n{"id":2}\n');
    await until("both ends to close", () => client.ended() && recorder.closedReasons.length === 1);
    expect(recorder.events).toEqual([{ id: 1 }]);
    expect(recorder.closedReasons).toEqual(["enough"]);
  });

  test("random bytes never throw, and do not affect the next connection", async () => {
    const random = seededRandom(SEED);
    await using server = await testServer({ requireObjectFirst: random() < 0.5, lineBytesMax: 100 });
    for (let round = 1; round <= 100; round++) {
      const client = await rawClient(server);
      for (let chunk = 0; chunk < 5; chunk++) client.socket.write(randomBytes(random, 150));
      if (random() < 0.5) client.socket.end();
      else client.socket.resetAndDestroy();
    }
    const client = await rawClient(server);
    client.socket.write('{"id":1}\n');
    await until("the good connection's answer", () => client.text() === '{"id":1,"status":"ok"}\n');
    client.socket.destroy();
    await until("all connections gone", () => server.listener.connections.size === 0);
    expect(server.recorders.map((recorder) => recorder.closedReasons.length)).toEqual(
      Array.from({ length: 101 }, () => 1),
    );
  });
});

describe("sending", () => {
  test("all messages of one iteration are sent with one write", async () => {
    await using server = await testServer();
    const socket = connect({ host: "127.0.0.1", port: server.listener.port, allowHalfOpen: true });
    await new Promise((resolve) => socket.once("connect", resolve));
    const connection = new NdjsonConnection(socket, OPTIONS);
    const write = socket.write.bind(socket);
    let writes = 0;
    socket.write = (data: string | Uint8Array): boolean => {
      writes++;
      return write(data);
    };
    connection.start({ lines: () => {}, badLine: () => {}, closed: () => {} });
    for (let id = 0; id < 100; id++) connection.send({ id });
    queueMicrotask(() => connection.sendRaw('{"id":"raw"}'));
    expect(connection.bufferedBytes).toBeGreaterThan(900);
    const recorder = await recorderOf(server);
    await until("101 lines", () => recorder.events.length === 101);
    expect(recorder.events.at(-1)).toEqual({ id: "raw" });
    expect(writes).toBe(1);
    await until("nothing buffered", () => connection.bufferedBytes === 0);
    connection.destroy();
  });

  test("a message can have two parts, of which several messages share the second, and flush sends it at once", async () => {
    await using server = await testServer();
    const client = await dial(server);
    const recorder = await recorderOf(server);
    const rest = Buffer.from('"ß"}\n');
    client.connection.send({ id: 1 });
    client.connection.sendShared('{"id":2,"text":', rest);
    client.connection.sendShared('{"id":3,"text":', rest);
    client.connection.send({ id: 4 });
    expect(client.connection.bufferedBytes).toBeGreaterThan(40);
    client.connection.flush();
    client.connection.flush();
    client.connection.sendShared('{"id":5,"text":', rest);
    await until("5 lines", () => recorder.events.length === 5);
    const text = "ß";
    expect(recorder.events).toEqual([{ id: 1 }, { id: 2, text }, { id: 3, text }, { id: 4 }, { id: 5, text }]);
    client.connection.destroy();
    client.connection.sendShared('{"id":6,"text":', rest);
    expect(client.connection.bufferedBytes).toBe(0);
  });

  test("close sends all earlier messages, and no later ones", async () => {
    await using server = await testServer({ lineBytesMax: 1 << 20 });
    const client = await dial(server);
    const recorder = await recorderOf(server);
    const value = "x".repeat(100_000);
    for (let id = 0; id < 20; id++) client.connection.send({ id, value });
    client.connection.close("done");
    client.connection.send({ id: "late" });
    client.connection.close("again");
    await until("both ends closed", () => recorder.closedReasons.length === 1 && client.closedReasons.length === 1);
    expect(recorder.events).toEqual(Array.from({ length: 20 }, (_, id) => ({ id, value })));
    expect(client.closedReasons).toEqual(["done"]);
    expect(recorder.closedReasons).toEqual(["the peer closed the connection"]);
  });

  test("the last answer before a close reaches a peer that is still sending", async () => {
    await using server = await testServer();
    const client = await rawClient(server);
    const recorder = await recorderOf(server);
    recorder.onLine = () => {
      recorder.connection.send({ last: true });
      recorder.connection.close("enough");
    };
    for (let count = 0; count < 200; count++) client.socket.write(`${'{"id":1}\n'.repeat(1_000)}`);
    await until("the connection to close", client.ended);
    expect(client.text()).toBe('{"last":true}\n');
  });

  test("destroy closes at once, and reports that once", async () => {
    await using server = await testServer();
    const client = await dial(server);
    const recorder = await recorderOf(server);
    client.connection.send({ id: "lost" });
    client.connection.destroy();
    client.connection.destroy();
    client.connection.close("late");
    await until("both ends closed", () => client.closedReasons.length === 1 && recorder.closedReasons.length === 1);
    expect(client.closedReasons).toEqual(["cut"]);
    expect(recorder.events).toEqual([]);
    expect(client.connection.open).toBe(false);
  });

  test("a peer that stops reading is disconnected at the limit, and buffers stay below twice the limit", async () => {
    const outputBytesMax = 1 << 20;
    await using server = await testServer({ outputBytesMax });
    const client = await rawClient(server);
    client.socket.pause();
    const { connection, closedReasons } = await recorderOf(server);
    const value = "x".repeat(10_000);
    let highest = 0;
    for (let count = 0; count < 50_000 && connection.open; count++) {
      connection.send({ value });
      highest = Math.max(highest, connection.bufferedBytes);
      if (count % 10 === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    await until("the connection to be cut", () => closedReasons.length === 1);
    expect(closedReasons[0]).toBe(`the peer is too slow: more than ${outputBytesMax} bytes wait for it`);
    expect(highest).toBeGreaterThan(outputBytesMax / 2);
    expect(highest).toBeLessThan(2 * outputBytesMax + 20_000);
    expect(connection.bufferedBytes).toBe(0);
    client.socket.destroy();
  });

  test("the limit also holds within one iteration", async () => {
    const outputBytesMax = 1 << 20;
    await using server = await testServer({ outputBytesMax });
    const client = await rawClient(server);
    client.socket.pause();
    const { connection, closedReasons } = await recorderOf(server);
    for (let count = 0; count < 2_000; count++) {
      connection.send({ value: "x".repeat(10_000) });
      expect(connection.bufferedBytes).toBeLessThan(2 * outputBytesMax + 20_000);
    }
    await until("the connection to be cut", () => closedReasons.length === 1);
    client.socket.destroy();
  });
});

describe("a peer that has finished sending", () => {
  test("still gets its answers within the grace time, and then the connection closes", async () => {
    await using server = await testServer({ answerGraceMs: 5_000 });
    const client = await rawClient(server);
    const recorder = await recorderOf(server);
    recorder.onLine = () => {}; // the answers come later
    client.socket.end('{"id":1}\n{"id":2}\n');
    await until("both lines", () => recorder.events.length === 2);
    await new Promise((resolve) => setTimeout(resolve, 20)); // time for a connection that closes too early
    recorder.connection.send({ id: 2 });
    await until("the first answer", () => client.text() !== "");
    expect(client.ended()).toBe(false);
    recorder.connection.send({ id: 1 });
    await until("the connection to close", client.ended);
    expect(client.text()).toBe('{"id":2}\n{"id":1}\n');
  });

  test("is disconnected after the grace time", async () => {
    await using server = await testServer({ answerGraceMs: 30 });
    const client = await rawClient(server);
    (await recorderOf(server)).onLine = () => {};
    client.socket.end('{"id":1}\n');
    await until("the connection to close", client.ended);
    expect(client.text()).toBe("");
  });
});

test("20,000 pipelined lines are answered in order", async () => {
  const count = 20_000;
  await using server = await testServer();
  const client = await dial(server);
  const value = "x".repeat(170);
  const start = performance.now();
  for (let id = 0; id < count; id++) {
    client.connection.send({ id, op: "put", value });
    if (id % 256 === 255) await new Promise((resolve) => setImmediate(resolve));
  }
  await until("all answers", () => client.events.length === count);
  const perSecond = Math.round((count / (performance.now() - start)) * 1000);
  console.log(`both ends in one process: ${perSecond} requests and answers a second`);
  expect(client.events).toEqual(Array.from({ length: count }, (_, id) => ({ id, status: "ok" })));
});
