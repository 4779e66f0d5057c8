// Starts Debian's redis-server, and a Redis port on a real cluster, for tests that compare them.
import { spawn, spawnSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { PATIENT } from "../../support/patient.ts";
import { freePort } from "../../support/ports.ts";
import { ask } from "./talk.ts";

export const HAS_REDIS = spawnSync("redis-server", ["--version"]).status === 0;

export interface Servers {
  readonly realPort: number;
  readonly ourPort: number;
  /** What a connection to the port sends with AUTH. Default: nothing. */
  readonly token?: string;
  /** A client of the port's cluster, with that token. */
  readonly kv: KvClient;
  readonly cluster: TestCluster;
  stop(): Promise<void>;
}

/** Blocked clients time out without delay, and hashes of any size keep the order of their fields. */
const SETTINGS = {
  bind: "127.0.0.1",
  save: "",
  hz: 500,
  "hash-max-listpack-entries": 1e6,
  "hash-max-listpack-value": 1e7,
};

export async function startRedis(): Promise<{ readonly port: number } & Disposable> {
  const port = await freePort();
  const flags = Object.entries({ ...SETTINGS, port }).flatMap(([name, value]) => [`--${name}`, String(value)]);
  const redis = spawn("redis-server", flags, { stdio: "ignore" });
  while ((await ask(port, "PING").catch(() => []))[0] !== "+PONG") await sleep(20);
  return { port, [Symbol.dispose]: () => void redis.kill() };
}

async function portOf(cluster: TestCluster): Promise<{ server: RedisServer; port: number; kv: KvClient }> {
  const kv = await cluster.connect(PATIENT);
  const options = {
    host: "127.0.0.1",
    port: 0,
    kv,
    security: NO_SECURITY,
    devCommands: true,
    blockingPops: true,
    log: () => {},
  };
  const server = await RedisServer.start(options);
  return { server, port: Number(server.address.split(":")[1]), kv };
}

export async function startPort(): Promise<Omit<Servers, "realPort">> {
  const cluster = await startCluster();
  const { server, port, kv } = await portOf(cluster);
  const stop = async (): Promise<void> => {
    await server.stop();
    await cluster.close();
  };
  return { ourPort: port, kv, cluster, stop };
}

export interface TwoPorts extends AsyncDisposable {
  readonly ports: readonly [number, number];
  /** The client that the first port uses. */
  readonly kv: KvClient;
  readonly cluster: TestCluster;
}

/** Each port has a client of its own, as in a deployment. */
export async function startTwoPorts(): Promise<TwoPorts> {
  const cluster = await startCluster({ nodes: 3 });
  const [first, second] = [await portOf(cluster), await portOf(cluster)];
  const stop = async (): Promise<void> => {
    await Promise.all([first.server.stop(), second.server.stop()]);
    await cluster.close();
  };
  return { ports: [first.port, second.port], kv: first.kv, cluster, [Symbol.asyncDispose]: stop };
}

export async function startServers(): Promise<Servers> {
  const [redis, ours] = await Promise.all([startRedis(), startPort()]);
  const stop = async (): Promise<void> => {
    redis[Symbol.dispose]();
    await ours.stop();
  };
  return { ...ours, realPort: redis.port, stop };
}
