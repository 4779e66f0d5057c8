// The two ends of an import: Debian's redis-server, and a cluster with a Redis port.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import os from "node:os";
import path from "node:path";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { replies, request, type Value } from "../../coordinator/redis/talk.ts";
import { type Printed, type RunOptions, runWords } from "../../coordinator/shell/run-shell.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";

export const HAS_REDIS = spawnSync("redis-server", ["--version"]).status === 0;

export type Command = readonly (string | number)[];

export interface Server extends AsyncDisposable {
  readonly port: number;
  readonly url: string;
}

/** Sends the commands over one connection. All strings are binary. */
export async function send({ port }: Pick<Server, "port">, ...commands: readonly Command[]): Promise<Value[]> {
  // Redis drops its unsent replies at a half-close. The reply to PING shows that all have arrived.
  const socket = connect({ port, host: "127.0.0.1" }).setEncoding("latin1");
  socket.write([...commands, ["PING"]].map((words) => request(...words.map(String))).join(""), "latin1");
  return (await replies(socket, commands.length + 1).finally(() => socket.destroy())).slice(0, -1);
}

export async function startRedis(...options: string[]): Promise<Server & { readonly folder: string }> {
  const port = await freePort();
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-redis-"));
  const config = path.join(folder, "redis.conf");
  fs.writeFileSync(config, `port ${port}\nbind 127.0.0.1\ndir "${folder}"\n`);
  const child = spawn("redis-server", [config, ...options], { stdio: "ignore" });
  const exited = once(child, "exit");
  await soon(() => send({ port }));
  return {
    port,
    url: `redis://127.0.0.1:${port}`,
    folder,
    [Symbol.asyncDispose]: async () => {
      child.kill("SIGKILL");
      await exited;
      fs.rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}

export interface Target extends Server {
  /** Of the coordinator. */
  readonly address: string;
  readonly shell: Required<Pick<RunOptions, "connect">>;
  /** Runs `./runtime import`. */
  readonly run: (...words: string[]) => Promise<Printed>;
}

export async function startTarget(valueBytesMax?: number): Promise<Target> {
  const cluster = await startCluster(valueBytesMax === undefined ? {} : { valueBytesMax });
  const kv = await cluster.connect(PATIENT);
  const options = { host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, devCommands: true, log: () => {} };
  const server = await RedisServer.start(options);
  const [address = ""] = cluster.addresses;
  const shell = { connect: () => openSession(address, PATIENT) };
  return {
    port: Number(server.address.split(":")[1]),
    url: `redis://${server.address}`,
    address,
    shell,
    run: (...words) => runWords(["import", ...words], shell),
    [Symbol.asyncDispose]: async () => {
      await server.stop();
      await cluster.close();
    },
  };
}

/** A TCP server on a free port. */
export async function startFake(accept: (socket: Socket) => void): Promise<Server> {
  const sockets: Socket[] = [];
  const server = createServer({ noDelay: true }, (socket) => {
    sockets.push(socket.setEncoding("latin1").on("error", () => {}));
    accept(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  return {
    port,
    url: `redis://127.0.0.1:${port}`,
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      await once(server.close(), "close");
    },
  };
}

/** Forwards to Redis. @param before Runs before a chunk of requests is forwarded. */
export async function startProxy(
  { port }: Server,
  before: (requests: string, client: Socket) => Promise<unknown> | undefined,
): Promise<Server> {
  return await startFake((client) => {
    const redis = connect({ port, host: "127.0.0.1", noDelay: true }).on("error", () => {});
    redis.pipe(client.on("close", () => redis.destroy()));
    let forwarded = Promise.resolve();
    client.on("data", (requests: string) => {
      forwarded = forwarded.then(async () => {
        await before(requests, client);
        redis.write(requests, "latin1");
      });
    });
  });
}

export interface Content {
  readonly type: string;
  readonly value: unknown;
  /** In ms since 1970, or -1. */
  readonly expiresAt: number;
}

export const idOf = (database: number, key: string): string => JSON.stringify([database, key]);

const READ: Readonly<Record<string, (key: string) => Command>> = {
  "+string": (key) => ["GET", key],
  "+hash": (key) => ["HGETALL", key],
  "+set": (key) => ["SMEMBERS", key],
  "+zset": (key) => ["ZRANGE", key, 0, -1, "WITHSCORES"],
  "+list": (key) => ["LRANGE", key, 0, -1],
};

/** All keys of these databases, by `idOf`. It shares no code with the import. */
export async function contentOf(server: Server, databases: readonly number[]): Promise<Map<string, Content>> {
  const content = new Map<string, Content>();
  for (const database of databases) {
    const ask = async (commands: readonly Command[]) =>
      (await send(server, ["SELECT", database], ...commands)).slice(1);
    const [keys = []] = (await ask([["KEYS", "*"]])) as string[][];
    const types = (await ask(keys.map((key) => ["TYPE", key]))) as string[];
    const values = await ask(keys.map((key, at) => READ[types[at] ?? ""]?.(key) ?? ["PING"]));
    const times = await ask(keys.map((key) => ["PEXPIRETIME", key]));
    for (const [at, key] of keys.entries()) {
      const type = types[at] ?? "";
      content.set(idOf(database, key), { type, value: comparable(type, values[at]), expiresAt: Number(times[at]) });
    }
  }
  return content;
}

/** Without the order of hashes and sets, and the spelling of scores. */
function comparable(type: string, value: unknown): unknown {
  if (!Array.isArray(value) || type === "+list") return value;
  const items = value as string[];
  if (type === "+set") return items.toSorted();
  if (type === "+zset")
    return items.map((item, at) => (at % 2 === 0 ? item : Number(item.replace("inf", "1e999")) + 0));
  return items.flatMap((field, at) => (at % 2 === 0 ? [JSON.stringify([field, items[at + 1]])] : [])).toSorted();
}

/** @param slackMs How far an expiry may move. @returns the ids of the keys that differ */
export function differences(expected: Map<string, Content>, found: Map<string, Content>, slackMs: number): string[] {
  return [...new Set([...expected.keys(), ...found.keys()])].filter((id) => {
    const [a, b] = [expected.get(id), found.get(id)];
    if (a === undefined || b === undefined || Math.abs(a.expiresAt - b.expiresAt) > slackMs) return true;
    return JSON.stringify([a.type, a.value], withInfinity) !== JSON.stringify([b.type, b.value], withInfinity);
  });
}

const withInfinity = (_name: string, value: unknown): unknown => (typeof value === "number" ? `${value}` : value);
