// Loads that stay within every limit for one connection, and multiply it by many connections.
import type { Socket } from "node:net";
import { expect } from "vitest";
import { request } from "../../coordinator/redis/talk.ts";
import { ask, type Port, type Site } from "./site.ts";

export interface Load {
  readonly name: string;
  /** Whether it is quick enough for every run. */
  readonly isRegular?: boolean;
  /** Its connections stay open afterwards. */
  readonly run: (site: Site) => Promise<unknown>;
}

const MIB = 1024 * 1024;
const LARGE = "v".repeat(1_000_000);
const PING = request("PING");
const REFUSED = /TRYAGAIN the memory for clients is used up/;
/** 240 KB of JSON, and ten times as much when it is parsed. */
const READINGS = Array.from({ length: 8_000 }, (_, index) => ({ t: 1_798_298_000 + index, v: [index % 90, 1.5] }));

function times<Item>(count: number, item: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => item(index));
}

function each<Result>(
  sockets: Socket[],
  action: (socket: Socket, index: number) => Promise<Result>,
): Promise<Result[]> {
  return Promise.all(sockets.map(action));
}

async function largeKeys({ kv }: Site, count: number, value = LARGE): Promise<string[]> {
  const keys = times(count, (index) => `large:${index}`);
  for (const key of keys) await kv.put(key, value);
  return keys;
}

/** Each connection sends the same, and reads nothing. */
async function stall(site: Site, port: Port, count: number, data: string): Promise<void> {
  const bytes = Buffer.from(data);
  for (const socket of await site.crowd(port, count)) socket.write(bytes);
}

/** Each connection sends the same commands, and reads the replies. Returns the last of them. */
async function redisReplies(site: Site, count: number, commands: string): Promise<string[]> {
  const bytes = Buffer.from(commands + PING);
  return await each(await site.crowd("redis", count), (socket) => ask(socket, bytes, "+PONG"));
}

function lines(messages: readonly object[]): string {
  return messages.map((message, index) => `${JSON.stringify({ id: index + 1, ...message })}\n`).join("");
}

/** Opens responses of server-sent events, and stops reading once they have begun. */
async function followers(site: Site, count: number, path: string): Promise<Socket[]> {
  const sockets = await site.crowd("http", count);
  await each(sockets, (socket) => ask(socket, site.head(`GET ${path}`), "\r\n\r\n"));
  return sockets;
}

const REDIS: readonly Load[] = [
  {
    name: "40 open MULTIs of 40 MB",
    isRegular: true,
    run: async (site) => {
      const sockets = await site.crowd("redis", 40);
      const commands = Buffer.from(request("MULTI") + request("SET", "a", LARGE).repeat(40) + request("WATCH", "a"));
      await each(sockets, (socket) => ask(socket, commands, "WATCH inside MULTI"));
      const [first] = await each(sockets, async (socket) => {
        const refusal = await ask(socket, request("SET", "a", "1"));
        return REFUSED.test(refusal) ? [await ask(socket, request("EXEC"))] : [];
      }).then((replies) => replies.flat());
      expect(first).toMatch(/^-EXECABORT .* nothing of this transaction was done/);
      expect(sockets.filter(({ destroyed }) => destroyed).length).toBe(0);
      expect(await site.kv.get("a")).toBeNull();
    },
  },
  {
    name: "a MULTI of 2,000 commands with 100,000 empty arguments each",
    run: async (site) => {
      const [socket] = (await site.crowd("redis", 1)) as [Socket];
      const command = Buffer.from(request("RPUSH", "a", ...times(100_000, () => "")));
      await ask(socket, request("MULTI"));
      let reply = "";
      for (let count = 0; count < 2_000 && !reply.startsWith("-"); count++) reply = await ask(socket, command);
      expect(reply).toMatch(REFUSED);
    },
  },
  {
    name: "200 idle clients, whose last request had 7 MiB",
    run: (site) => redisReplies(site, 200, request("CLIENT", "SETINFO", "lib-name", "x".repeat(7 * MIB))),
  },
  {
    name: "200 clients with names of 7 MiB",
    run: (site) => redisReplies(site, 200, request("CLIENT", "SETNAME", "x".repeat(7 * MIB))),
  },
  {
    name: "30 clients that do not read replies of 60 MB",
    run: (site) => largeKeys(site, 60).then((keys) => stall(site, "redis", 30, request("MGET", ...keys))),
  },
  {
    name: "40 EXECs that each read 60 MB",
    run: async (site) => {
      const reads = (await largeKeys(site, 60)).map((key) => request("STRLEN", key));
      await redisReplies(site, 40, request("MULTI") + reads.join("") + request("EXEC"));
    },
  },
  {
    name: "40 scripts that each read 60 MB, and wait for their thread",
    run: async (site) => {
      const keys = await largeKeys(site, 60);
      const script = (index: number): string =>
        request("EVAL", "for i = 1, 3e7 do end", "61", `own:${index}`, ...keys) + PING;
      await each(await site.crowd("redis", 40), (socket, index) => ask(socket, script(index), "+PONG"));
    },
  },
];

const LEADER: readonly Load[] = [
  {
    name: "600 stalled readers of GET /streams",
    isRegular: true,
    run: async (site) => {
      await followers(site, 600, "/streams/readings");
      for (let count = 0; count < 30; count++) await site.kv.stream("readings").add(READINGS);
    },
  },
  {
    name: "500 stalled readers of GET /watch, with changes of 1 MB",
    run: (site) => followers(site, 500, "/watch").then(() => largeKeys(site, 8, "日".repeat(330_000))),
  },
  {
    name: "30 TCP clients that do not read 50 answers of 1 MB",
    run: async (site) => {
      const gets = (await largeKeys(site, 50)).map((key) => ({ op: "get", key: `shop/${key}`, timeoutMs: 60_000 }));
      await stall(site, "tcp", 30, lines(gets));
    },
  },
];

/** What one application can do alone is served in full. */
const HEALTHY: readonly Load[] = [
  {
    name: "one MULTI of 64 MiB",
    isRegular: true,
    run: async (site) => {
      const sets = times(64, (index) => request("SET", String(index), "v".repeat(MIB - 2)));
      const [reply] = await redisReplies(site, 1, request("MULTI") + sets.join("") + request("EXEC"));
      expect(reply).toContain(`*64\r\n${"+OK\r\n".repeat(64)}`);
    },
  },
];

export const LOADS: readonly Load[] = [...REDIS, ...LEADER, ...HEALTHY];
