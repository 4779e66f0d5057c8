// Two Socket.IO servers with @socket.io/redis-adapter, each on its own Redis port. One uses ioredis
// and the other node-redis, with their default settings.
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, expect, test } from "vitest";
import { RedisServer } from "../../coordinator/redis/server.ts";
import { connect } from "../../shared/client/client.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { PATIENT } from "../support/patient.ts";
import { ClusterProcess, closeClusters } from "../support/processes/cluster-process.ts";
import { HAS_PACKAGES, load } from "./packages.ts";

interface Client {
  on(event: "error" | "reconnecting", listener: () => void): Client;
  connect(): Promise<unknown>;
  quit(): Promise<unknown>;
}

interface Io {
  emit(event: string, ...args: readonly unknown[]): void;
  fetchSockets(): Promise<readonly unknown[]>;
  close(): Promise<void>;
}

interface Browser {
  onAny(listener: (event: string, number: number) => void): void;
  disconnect(): void;
}

const ignore = (): void => {};

const CLIENTS = {
  ioredis: async (url: string) => new (load<new (url: string) => Client>("ioredis"))(url).on("error", ignore),
  "node-redis": async (url: string) => {
    const client = load<{ createClient(options: object): Client }>("redis").createClient({ url }).on("error", ignore);
    await client.connect();
    return client;
  },
};

/** A Redis port, a Socket.IO server that uses it, and a browser that is connected to that server. */
async function startSite(cluster: ClusterProcess, name: keyof typeof CLIENTS) {
  const kv = await connect(cluster.addresses, PATIENT);
  const port = await RedisServer.start({ host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, log: ignore });
  const clients = [await CLIENTS[name](`redis://${port.address}`), await CLIENTS[name](`redis://${port.address}`)];
  let reconnects = 0;
  for (const client of clients) client.on("reconnecting", () => reconnects++);
  const adapter = load<{ createAdapter(...clients: Client[]): unknown }>("@socket.io/redis-adapter");
  const { Server: IoServer } = load<{ Server: new (http: Server, options: object) => Io }>("socket.io");
  const http = createServer().listen(0, "127.0.0.1");
  await once(http, "listening");
  const io = new IoServer(http, { adapter: adapter.createAdapter(...clients) });
  const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}`;
  const browser = load<(url: string, options: object) => Browser>("socket.io-client")(url, {
    transports: ["websocket"],
  });
  const events: (readonly [event: string, number: number])[] = [];
  browser.onAny((event, number) => events.push([event, number]));
  return {
    name,
    io,
    reconnects: () => reconnects,
    received: (wanted: string) => events.filter(([event]) => event === wanted).map(([, number]) => number),
    [Symbol.asyncDispose]: async () => {
      browser.disconnect();
      await io.close();
      for (const client of clients) await client.quit();
      await port.stop();
      await kv.close();
    },
  };
}

afterAll(() => closeClusters());

test.skipIf(!HAS_PACKAGES)("Socket.IO delivers every broadcast in order, also after the leader is killed", async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  await using first = await startSite(cluster, "ioredis");
  await using second = await startSite(cluster, "node-redis");
  const sites = [first, second];
  const ofOther = (event: string) => [
    first.received(`${event} ${second.name}`),
    second.received(`${event} ${first.name}`),
  ];

  /** Broadcasts until each browser has received something from the other server. */
  async function connected(event: string): Promise<void> {
    const probe = (): boolean => {
      for (const { io, name } of sites) io.emit(`${event} ${name}`, 0);
      return ofOther(event).every((numbers) => numbers.length > 0);
    };
    await expect.poll(probe).toBe(true);
  }

  async function deliversAll(event: string): Promise<void> {
    const numbers = Array.from({ length: 1_000 }, (_, index) => index);
    await connected(`ready ${event}`);
    for (const number of numbers) for (const { io, name } of sites) io.emit(`${event} ${name}`, number);
    await expect.poll(() => ofOther(event).map((each) => each.at(-1))).toEqual([999, 999]);
    expect(ofOther(event)).toEqual([numbers, numbers]);
    await expect.poll(async () => (await first.io.fetchSockets()).length).toBe(2);
  }

  await deliversAll("before");

  // The adapter never awaits PUBLISH, so an error reply would be an unhandled rejection here.
  const leader = await cluster.leader();
  let sent = 0;
  const timer = setInterval(() => {
    sent++;
    for (const { io, name } of sites) io.emit(`during ${name}`, sent);
  }, 2);
  try {
    await expect.poll(() => ofOther("during").every((numbers) => numbers.length > 0)).toBe(true);
    await cluster.killCoordinator(leader);
    await connected("recovered");
  } finally {
    clearInterval(timer);
  }
  await deliversAll("after");
  expect(sites.map((site) => site.reconnects())).not.toContain(0);
  for (const numbers of ofOther("during")) expect(numbers).toEqual([...new Set(numbers)].toSorted((a, b) => a - b));
});
