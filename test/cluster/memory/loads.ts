// Loads that stay within every limit for one connection, and multiply it by many connections.
import type { Socket } from "node:net";
import { expect } from "vitest";
import { ATOMIC_BYTES_MAX } from "../../../shared/limits.ts";
import { request } from "../../coordinator/redis/talk.ts";
import { reset } from "../../support/reset.ts";
import { ask, type Port, readUntil, send, type Site } from "./site.ts";

export interface Load {
  readonly name: string;
  /** Whether it is quick enough for every run. */
  readonly isRegular?: boolean;
  /** The connections that it leaves open are closed at the end of the test. */
  readonly run: (site: Site) => Promise<unknown>;
}

const MIB = 1024 * 1024;
const LARGE = "v".repeat(1_000_000);
const LARGE_SET = Buffer.from(request("SET", "a", LARGE));
const FLOOD_ANSWERS = 500;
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

async function openLargeMulti(socket: Socket): Promise<void> {
  socket.write(request("MULTI"));
  for (let count = 0; count < 40; count++) socket.write(LARGE_SET);
  await ask(socket, request("WATCH", "a"), "WATCH inside MULTI");
}

async function expectAbortedMultis({ kv }: Site, sockets: Socket[]): Promise<void> {
  const [first] = await each(sockets, async (socket) => {
    const refusal = await ask(socket, request("SET", "a", "1"));
    return REFUSED.test(refusal) ? [await ask(socket, request("EXEC"))] : [];
  }).then((replies) => replies.flat());
  expect(first).toMatch(/^-EXECABORT .* nothing of this transaction was done/);
  expect(await kv.get("a")).toBeNull();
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

/**
 * Each connection sends the same pings. All are closed once `FLOOD_ANSWERS` of them are answered or
 * evicted, because answering every ping would take many minutes.
 */
async function flood(site: Site, port: Port, count: number, pings: number): Promise<void> {
  const bytes = Buffer.from(lines(times(pings, () => ({ op: "ping" }))));
  const sockets = await site.crowd(port, count);
  await new Promise<void>((resolve) => {
    let left = FLOOD_ANSWERS;
    for (const socket of sockets) void ask(socket, bytes).then(() => --left === 0 && resolve());
  });
  for (const socket of sockets) reset(socket);
}

function post({ head }: Site, path: string, json: object): string {
  const body = JSON.stringify(json);
  return head(`POST ${path}`, `Content-Type: application/json\r\nContent-Length: ${body.length}\r\n`) + body;
}

/** Opens responses of server-sent events, and stops reading once they have begun. */
async function followers(site: Site, count: number, path: string): Promise<Socket[]> {
  const sockets = await site.crowd("http", count);
  await each(sockets, (socket) => ask(socket, site.head(`GET ${path}`), "\r\n\r\n"));
  return sockets;
}

const REDIS: readonly Load[] = [
  {
    name: "40 open MULTIs of 40 MB, one after the other",
    isRegular: true,
    run: async (site) => {
      const sockets = await site.crowd("redis", 40);
      for (const socket of sockets) await openLargeMulti(socket);
      await expectAbortedMultis(site, sockets);
      expect(sockets.filter(({ destroyed }) => destroyed).length).toBe(0);
    },
  },
  {
    // A connection in the middle of a request may be the one that has waited longest, and is closed.
    name: "40 open MULTIs of 40 MB, concurrently",
    isRegular: true,
    run: async (site) => {
      const sockets = await site.crowd("redis", 40);
      await each(sockets, openLargeMulti);
      await expectAbortedMultis(site, sockets);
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
    name: "9,000 partial requests of 60 KB",
    run: (site) => stall(site, "redis", 9_000, request("SET", "a", LARGE).slice(0, 60_000)),
  },
  {
    name: "1,000 pipelines of 256 EXISTS with 4 keys",
    run: (site) => redisReplies(site, 1_000, request("EXISTS", "a", "b", "c", "d").repeat(256)),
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
  {
    name: "1,000 clients that are blocked on 1,000 keys of their own",
    run: async (site) => {
      const pop = (client: number): string => request("BLPOP", ...times(1_000, (key) => `${client}:${key}`), "5");
      const replies = await each(await site.crowd("redis", 1_000), (socket, index) => ask(socket, pop(index)));
      // The port's client reaches its limit for operations before the budget is used up.
      expect(replies.join("")).toContain("-TRYAGAIN");
      expect(replies.filter((reply) => reply !== "*-1\r\n" && !reply.startsWith("-TRYAGAIN"))).toEqual([]);
    },
  },
  {
    name: "60 subscribers that do not read 30 MB of their own channel",
    run: async (site) => {
      const subscribers = await site.crowd("redis", 60);
      await each(subscribers, (socket, index) => ask(socket, request("SUBSCRIBE", `news:${index}`), ":1"));
      const [publisher] = (await site.crowd("redis", 1)) as [Socket];
      for (let sent = 0; sent < 1_800; sent++) await ask(publisher, request("PUBLISH", `news:${sent % 60}`, LARGE));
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
    // One scan returns nearly all of them: 6 MB for each reader, if a page were not cut.
    name: "600 stalled readers of a stream of 60,000 tiny messages",
    run: async (site) => {
      const stream = site.kv.stream("tiny");
      for (let part = 0; part < 6; part++) await Promise.all(times(10_000, () => stream.add([])));
      // Behind an endless response, a reader stalls at once, and need not fill the kernel's buffers.
      const endless = site.head("GET /watch?prefix=none");
      for (let after = 0; after < 600; after += 10) {
        for (const [index, socket] of (await site.crowd("http", 10)).entries())
          socket.write(endless + site.head(`GET /streams/tiny?after=${after + index}`)); // a page of its own
        // All at once would miss the deadline for their first page. This reader queues behind them.
        for (const socket of await followers(site, 1, "/streams/tiny?after=59990")) socket.destroy();
      }
      await expect.poll(site.processes.leader.said).toContain("was evicted");
    },
  },
  {
    name: "500 stalled readers of GET /watch, with changes of 1 MB",
    run: (site) => followers(site, 500, "/watch").then(() => largeKeys(site, 8, "日".repeat(330_000))),
  },
  {
    name: "100 REST clients that do not read 24 replies of 1 MB",
    run: async (site) => {
      await largeKeys(site, 1);
      await stall(site, "http", 100, site.head("GET /keys/large:0").repeat(24));
    },
  },
  {
    name: "600 REST clients that pipeline 1,000 requests behind an endless response",
    run: (site) => stall(site, "http", 600, site.head("GET /watch") + site.head("GET /keys/a").repeat(1_000)),
  },
  {
    name: "9,000 REST bodies that stop at 60 KB",
    run: (site) =>
      stall(site, "http", 9_000, site.head("PUT /keys/a", "Content-Length: 65000\r\n") + "v".repeat(60_000)),
  },
  {
    name: "30 batches that each get 60 MB",
    run: async (site) => {
      const operations = (await largeKeys(site, 60)).map((key) => ({ op: "get", key }));
      await stall(site, "http", 30, post(site, "/batch?timeoutMs=60000", { operations }));
    },
  },
  {
    name: "600 concurrent adds of 240 KB to one stream over REST",
    run: (site) => stall(site, "http", 600, post(site, "/streams/readings?timeoutMs=60000", READINGS)),
  },
  {
    name: "200 TCP clients that each commit a transaction of 2.25 MiB",
    run: async (site) => {
      const value = "v".repeat(ATOMIC_BYTES_MAX / 3 - 100);
      const commit = (client: number): string => {
        const changes = times(3, (index) => ({ op: "put", key: `shop/${client}:${index}`, value }));
        return lines([{ op: "atomic", checks: [], changes, timeoutMs: 60_000 }]);
      };
      const replies = await each(await site.crowd("tcp", 200), (socket, index) => ask(socket, commit(index)));
      expect(replies.filter((reply) => !/"status":"ok"|"code":"OVERLOADED"/.test(reply))).toEqual([]);
      expect(replies.join("")).toContain('"status":"ok"');
    },
  },
  {
    name: "30 TCP clients that do not read 50 answers of 1 MB",
    run: async (site) => {
      const gets = (await largeKeys(site, 50)).map((key) => ({ op: "get", key: `shop/${key}`, timeoutMs: 60_000 }));
      await stall(site, "tcp", 30, lines(gets));
    },
  },
  {
    name: "500 TCP clients that each send 2 MB of small requests",
    run: (site) => flood(site, "tcp", 500, 80_000),
  },
  {
    name: "5,000 TCP clients that each send 60 KB of small requests",
    run: (site) => flood(site, "tcp", 5_000, 2_500),
  },
  {
    name: "9,000 partial lines of 60 KB",
    run: (site) => stall(site, "tcp", 9_000, '{"id":1,"op":"put","key":"shop/a","value":"'.padEnd(60_000, "v")),
  },
];

const NODE: readonly Load[] = [
  {
    name: "4,000 clients of a node that each send 60 KB of small requests",
    run: (site) => flood(site, "node", 4_000, 2_500),
  },
  {
    name: "800 clients of a node that do not read 8 answers of 1 MB",
    run: async (site) => {
      const reads = (await largeKeys(site, 8)).map((key) => ({ op: "read", key: `shop/${key}`, raw: true }));
      await stall(site, "node", 800, lines(reads));
    },
  },
  {
    name: "200 clients of a node that do not read 500 answers of 17 KB",
    run: async (site) => {
      await site.kv.put("medium", "v".repeat(17_000));
      await stall(site, "node", 200, lines(times(500, () => ({ op: "read", key: "shop/medium", raw: true }))));
    },
  },
];

/** What one application can do alone is served in full. */
const HEALTHY: readonly Load[] = [
  {
    name: "one MULTI of 64 MiB",
    isRegular: true,
    run: async (site) => {
      const sets = times(64, () => request("SET", "a", "v".repeat(MIB - 2)));
      const [reply] = await redisReplies(site, 1, request("MULTI") + sets.join("") + request("EXEC"));
      expect(reply).toContain(`*64\r\n${"+OK\r\n".repeat(64)}`);
    },
  },
  {
    name: "600 readers of GET /streams that keep up",
    run: async (site) => {
      const readers = await followers(site, 600, "/streams/readings");
      const reading = each(readers, (socket) => readUntil(socket, "the last"));
      for (let count = 0; count < 20; count++) await site.kv.stream("readings").add(READINGS);
      await site.kv.stream("readings").add("the last");
      expect((await reading).filter((tail) => !tail.includes("the last"))).toEqual([]);
    },
  },
  {
    name: "1,000 readers of GET /streams that replay 500 tiny messages",
    run: async (site) => {
      const stream = site.kv.stream("tiny");
      await Promise.all(times(500, () => stream.add([])));
      await stream.add("the last");
      const replay = site.head("GET /streams/tiny?after=0");
      const tails = await each(await site.crowd("http", 1_000), (socket) => ask(socket, replay, /the last|"code"/));
      expect(tails.find((tail) => !tail.includes("the last"))).toBeUndefined();
    },
  },
  {
    name: "500 readers of GET /watch that keep up",
    run: async (site) => {
      const watchers = await followers(site, 500, "/watch");
      for (const round of ["first", "second", "third"]) {
        const reading = each(watchers, (socket) => readUntil(socket, `the ${round}`));
        await site.kv.put("page", `${LARGE}the ${round}`);
        expect((await reading).filter((tail) => !tail.includes(`the ${round}`))).toEqual([]);
      }
    },
  },
  {
    name: "400 clients that each pipeline 40 MGETs of 20 keys",
    run: async (site) => {
      const mget = request("MGET", ...times(20, (key) => `key:${key}`));
      const replies = await redisReplies(site, 400, mget.repeat(40));
      expect(replies.find((tail) => tail.includes("TRYAGAIN") || !tail.includes("+PONG"))).toBeUndefined();
    },
  },
  {
    name: "one client that gets the same value of 1 MB 1,000 times from the leader",
    run: async (site) => {
      await largeKeys(site, 1);
      const [socket] = (await site.crowd("tcp", 1)) as [Socket];
      await send(socket, lines(times(1_000, () => ({ op: "get", key: "shop/large:0", timeoutMs: 60_000 }))));
      await readUntil(socket, '"id":1000,');
      expect(socket.destroyed).toBe(false);
    },
  },
];

export const LOADS: readonly Load[] = [...REDIS, ...LEADER, ...NODE, ...HEALTHY];
