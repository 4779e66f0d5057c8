import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { afterEach, describe, expect, test, vi } from "vitest";
import type { DialerHandlers } from "../../../shared/net/dialer.ts";
import { Dialer } from "../../../shared/net/dialer.ts";
import { until } from "../../support/polling.ts";
import type { TestServer } from "./loopback.ts";
import { OPTIONS, recorderOf, testServer } from "./loopback.ts";
import { followFakeTime } from "../../support/fake-time.ts";

class Log implements DialerHandlers {
  readonly events: string[] = [];

  connected(): void {
    this.events.push("connected");
  }

  lines(messages: Record<string, unknown>[]): void {
    for (const message of messages) this.events.push(`line ${String(message["id"])}`);
  }

  disconnected(): void {
    this.events.push("disconnected");
  }

  count(event: string): number {
    return this.events.filter((other) => other === event).length;
  }
}

const dialerTo = (port: number, handlers: DialerHandlers): Dialer =>
  new Dialer(`127.0.0.1:${port}`, { connection: OPTIONS, credentials: {} }, handlers);

const portOf = (server: TestServer): number => server.listener.port;

/** A port that is closed. */
async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  const { port } = server.address() as AddressInfo;
  await new Promise((resolve) => server.close(resolve));
  return port;
}

/** How long the dialer waits before each attempt, if every random number is 0.5. */
function recordWaits(): () => readonly number[] {
  followFakeTime();
  vi.spyOn(Math, "random").mockReturnValue(0.5);
  const timers = vi.spyOn(globalThis, "setTimeout");
  // Other timers run too, also those that an earlier file has left in this process.
  return () => timers.mock.calls.filter(([run]) => String(run).includes("#dial()")).map(([, ms]) => Number(ms));
}
afterEach(() => vi.restoreAllMocks());

describe("the dialer", () => {
  test("connects, sends and receives lines, and reconnects after a restart of the server", async () => {
    const server = await testServer();
    const port = portOf(server);
    const log = new Log();
    const dialer = dialerTo(port, log);
    expect(dialer.connection).toBeUndefined();
    await until("the first link", () => log.events.length === 1);
    dialer.connection?.send({ id: 1 });
    await until("the first answer", () => log.events.includes("line 1"));
    await server.listener.close();
    await until("the end of the link", () => log.events.includes("disconnected"));

    await using restarted = await testServer({}, { port });
    await until("the second link", () => log.count("connected") === 2);
    dialer.connection?.send({ id: 2 });
    await until("the second answer", () => log.events.includes("line 2"));
    dialer.stop();
    await until("the link to be gone", () => restarted.listener.connections.size === 0);
    expect(log.events).toEqual(["connected", "line 1", "disconnected", "connected", "line 2"]);
  });

  test("waits before each attempt for a random time up to 50 ms, 100 ms and 200 ms", async () => {
    const port = await freePort();
    const waits = recordWaits();
    const log = new Log();
    const dialer = dialerTo(port, log);
    await until("six attempts", () => waits().length === 6);
    dialer.stop();
    expect(waits()).toEqual([0, 25, 50, 100, 100, 100]);
    expect(log.events).toEqual([]);
  });

  test("waits if the last connection closed before the server sent anything, and not otherwise", async () => {
    await using server = await testServer();
    const waits = recordWaits();
    const log = new Log();
    const dialer = dialerTo(portOf(server), log);
    for (let link = 1; link <= 4; link++) {
      const { connection } = await recorderOf(server, link);
      await until(`link ${link}`, () => log.count("connected") === link);
      if (link === 3) {
        connection.send({ id: "hello" });
        await until("the line", () => log.events.includes("line hello"));
      }
      connection.destroy();
      await until("the wait for the next attempt", () => waits().length === link);
    }
    dialer.stop();
    expect(waits()).toEqual([0, 25, 0, 25]);
  });

  test("can be stopped while it connects, and from a handler", async () => {
    await using server = await testServer();
    const log = new Log();
    dialerTo(portOf(server), log).stop();
    const stopping = new Log();
    const second: Dialer = dialerTo(portOf(server), stopping);
    stopping.connected = () => {
      stopping.events.push("connected");
      second.stop();
    };
    await until("the second dialer to connect", () => stopping.events.length === 1);
    await until("no connections", () => server.recorders.length >= 1 && server.listener.connections.size === 0);
    expect(stopping.events).toEqual(["connected"]);
    expect(log.events).toEqual([]);
  });

  test("waits for a busy process that takes its time to accept the token", async () => {
    const server = createServer((socket) =>
      socket.on("error", () => {}).once("data", () => setTimeout(() => socket.write('{"status":"ok"}\n'), 1_000)),
    );
    server.listen(0, "127.0.0.1");
    await new Promise((resolve) => server.once("listening", resolve));
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const log = new Log();
    const dialer = new Dialer(address, { connection: OPTIONS, credentials: { token: "0123456789abcdef" } }, log);
    await until("the link", () => log.events.length > 0);
    dialer.stop();
    server.close();
    expect(log.events).toEqual(["connected"]);
  });

  test("disconnects from a peer that does not send NDJSON", async () => {
    const server = createServer((socket) => socket.on("error", () => {}).write("HTTP/1.1 400 Bad Request\r\n\r\n"));
    server.listen(0, "127.0.0.1");
    await new Promise((resolve) => server.once("listening", resolve));
    const log = new Log();
    const dialer = dialerTo((server.address() as AddressInfo).port, log);
    await until("the link to end", () => log.events.length >= 2);
    dialer.stop();
    server.close();
    expect(log.events.slice(0, 2)).toEqual(["connected", "disconnected"]);
  });
});
