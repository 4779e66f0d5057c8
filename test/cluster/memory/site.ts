// A leader, a storage node and a Redis port as real processes, each with a heap of 1 GiB, and the
// crowds of connections with which the application `shop` loads them.
import fs from "node:fs";
import { connect as dial, type Socket } from "node:net";
import { expect, vi } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { tokenHello } from "../../../shared/net/auth.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import { request } from "../../coordinator/redis/talk.ts";
import { PATIENT } from "../../support/patient.ts";
import { freePort } from "../../support/ports.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { killProcess, type NodeProcess, startProgram } from "../../support/processes/node-process.ts";

export type Port = "tcp" | "http" | "redis" | "node";

/** More connections at once would not fit into the backlog of a listening socket. */
const CONNECTS_AT_ONCE = 200;

export interface Site extends AsyncDisposable {
  readonly processes: Readonly<Record<"leader" | "node" | "redis", NodeProcess>>;
  readonly addresses: Readonly<Record<Port, string>>;
  readonly tokens: Readonly<Record<"shop" | "blog", string>>;
  /** A client of `shop`. */
  readonly kv: KvClient;
  /** Opens connections that have sent the token of `shop`. They read nothing until they are told. */
  crowd(port: Port, count: number): Promise<Socket[]>;
  /** The head of an HTTP request of `shop`. */
  readonly head: (line: string, fields?: string) => string;
}

export async function startSite(): Promise<Site> {
  vi.stubEnv("NODE_OPTIONS", "--max-old-space-size=1024");
  const [http, redisPort] = [await freePort(), await freePort()];
  const cluster = await ClusterProcess.start({ nodes: 1, http });
  const words = [String(redisPort), cluster.address];
  const redis = startProgram("redis-port.mjs", words, cluster.folder, [], import.meta.dirname);
  vi.unstubAllEnvs();
  const add = async (app: string): Promise<string> => (await cluster.call({ op: "addapp", app })).token;
  const tokens = { shop: await add("shop"), blog: await add("blog") };
  await redis.ready;
  const kv = await connect(cluster.address, { ...PATIENT, token: tokens.shop });
  const addresses = {
    tcp: cluster.address,
    node: cluster.addressOf("A"),
    http: `127.0.0.1:${http}`,
    redis: `127.0.0.1:${redisPort}`,
  };
  const hello = `${JSON.stringify(tokenHello(tokens.shop))}\n`;
  const greet = async (socket: Socket, port: Port): Promise<void> => {
    if (port === "http") await send(socket, "");
    else if (port === "redis") expect(await ask(socket, request("AUTH", tokens.shop))).toBe("+OK\r\n");
    else expect(await ask(socket, hello)).toContain('"status":"ok"');
  };
  const sockets: Socket[] = [];
  return {
    processes: { leader: cluster.coordinator, node: cluster.node("A"), redis },
    addresses,
    tokens,
    kv,
    crowd: async (port, count) => {
      const from = sockets.length;
      for (let left = count; left > 0; left -= CONNECTS_AT_ONCE) {
        const some = Array.from({ length: Math.min(left, CONNECTS_AT_ONCE) }, () => open(addresses[port]));
        sockets.push(...some);
        await Promise.all(some.map((socket) => greet(socket, port)));
      }
      return sockets.slice(from);
    },
    head: (line, fields = "") =>
      `${line} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${tokens.shop}\r\n${fields}\r\n`,
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      await Promise.all([kv.close(), killProcess(redis), cluster.close()]);
    },
  };
}

export function open(address: string): Socket {
  return dial(parseAddress(address))
    .pause()
    .on("error", () => {}); // "close" follows
}

/** Resolves when the kernel has taken it, or the connection is closed. */
export function send(socket: Socket, data: string | Buffer): Promise<void> {
  return new Promise((resolve) => void socket.write(data, () => resolve()));
}

/**
 * Reads until the text has arrived or the connection is closed, and then stops reading.
 * @returns the last few KiB that were read
 */
export function readUntil(socket: Socket, end: string | RegExp): Promise<string> {
  return new Promise((resolve) => {
    let tail = "";
    const done = (): void => {
      socket.pause().off("data", read).off("close", done);
      resolve(tail);
    };
    const read = (chunk: Buffer): void => {
      const text = tail + chunk.toString("latin1");
      tail = text.slice(-4_096);
      if (typeof end === "string" ? text.includes(end) : end.test(text)) done();
    };
    if (socket.destroyed) resolve(tail);
    else socket.on("data", read).on("close", done).resume();
  });
}

export function ask(socket: Socket, data: string | Buffer, end: string | RegExp = "\n"): Promise<string> {
  socket.write(data);
  return readUntil(socket, end);
}

/** The most memory that a process has had. 0 on systems without /proc. */
export function peakResidentMib(process: NodeProcess): number {
  return Math.round(Number(/VmHWM:\s+(\d+) kB/.exec(fileOf(process, "status"))?.[1] ?? 0) / 1024);
}

/** Its CPU time, in hundredths of a second. 0 on systems without /proc. */
export function cpuTicks(process: NodeProcess): number {
  const [user = 0, system = 0] = fileOf(process, "stat").split(") ")[1]?.split(" ").slice(11, 13).map(Number) ?? [];
  return user + system;
}

function fileOf({ child }: NodeProcess, name: string): string {
  const file = `/proc/${child.pid}/${name}`;
  return fs.existsSync(file) ? fs.readFileSync(file, "utf8") : "";
}
