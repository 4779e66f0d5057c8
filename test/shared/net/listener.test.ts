import { describe, expect, test } from "vitest";
import { until } from "../../support/polling.ts";
import type { RawClient } from "./loopback.ts";
import { rawClient, recorderOf, testServer } from "./loopback.ts";

describe("listening", () => {
  test("the error for a port in use says what to do", async () => {
    await using server = await testServer();
    const { port } = server.listener;
    await expect(testServer({}, { port })).rejects.toMatchObject({
      code: "EADDRINUSE",
      message: `127.0.0.1:${port} is already in use; stop the process that listens there, or choose another port`,
    });
  });

  test("the error for an address of another machine says what to do", async () => {
    await expect(testServer({}, { host: "192.0.2.1" })).rejects.toMatchObject({
      code: "EADDRNOTAVAIL",
      message: expect.stringContaining("choose 127.0.0.1"),
    });
  });

  test("one connection more than the limit gets an error and is closed, until another one ends", async () => {
    await using server = await testServer({}, { connectionsMax: 2 });
    const [first] = [await rawClient(server), await rawClient(server)];
    await recorderOf(server, 2);
    const third = await rawClient(server);
    third.socket.write('{"id":1}\n');
    await until("the third connection to close", third.ended);
    const answer = JSON.parse(third.text()) as unknown;
    expect(answer).toMatchObject({
      status: "error",
      code: "OVERLOADED",
      message: expect.stringContaining("2 connections"),
    });
    expect(server.recorders).toHaveLength(2);

    first.socket.destroy();
    await until("capacity for another", () => server.listener.connections.size === 1);
    const fourth = await rawClient(server);
    fourth.socket.write('{"id":4}\n');
    await until("the fourth connection to be served", () => fourth.text() === '{"id":4,"status":"ok"}\n');
  });

  test("2000 idle connections do not affect the next one, and all of them are removed when they close", async () => {
    await using server = await testServer();
    const before = process.memoryUsage().rss;
    const idle: RawClient[] = [];
    for (let batch = 0; batch < 20; batch++) {
      idle.push(...(await Promise.all(Array.from({ length: 100 }, () => rawClient(server)))));
    }
    await recorderOf(server, 2_000);
    for (const client of idle.slice(0, 500)) client.socket.write('{"id":'); // never completed
    const client = await rawClient(server);
    client.socket.write('{"id":1}\n');
    await until("the next connection to be served", () => client.text() === '{"id":1,"status":"ok"}\n');
    const bytesEach = Math.round((process.memoryUsage().rss - before) / 2_000);
    console.log(`an idle connection, both ends: about ${bytesEach} bytes`);
    for (const each of [...idle, client]) each.socket.destroy();
    await until("all connections gone", () => server.listener.connections.size === 0);
    expect(server.recorders.every((recorder) => recorder.closedReasons.length === 1)).toBe(true);
  });
});

describe("closing", () => {
  test("close sends everything that was queued, closes every connection and frees the port", async () => {
    const server = await testServer();
    const client = await rawClient(server);
    const { connection, closedReasons } = await recorderOf(server);
    connection.send({ last: "x".repeat(500_000) });
    await server.listener.close();
    await until("the client's end to close", client.ended);
    expect(client.text()).toHaveLength('{"last":""}\n'.length + 500_000);
    expect(closedReasons).toEqual(["the server is closing"]);
    expect(server.listener.connections.size).toBe(0);
    await server.listener.close();
    await using again = await testServer({}, { port: server.listener.port });
    expect(again.listener.port).toBe(server.listener.port);
  });

  test("close does not wait for a client that does not read", async () => {
    const server = await testServer();
    const client = await rawClient(server);
    client.socket.pause();
    const { connection } = await recorderOf(server);
    connection.send({ last: "x".repeat(10_000_000) });
    await server.listener.close();
    expect(server.listener.connections.size).toBe(0);
    client.socket.destroy();
  });
});
