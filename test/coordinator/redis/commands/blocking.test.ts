// Blocking commands, with real connections and several ports.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { NULL_ARRAY, type Reply } from "../../../../coordinator/redis/resp.ts";
import { RedisServer } from "../../../../coordinator/redis/server.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
import { startCluster, type TestCluster } from "../../../../coordinator/testing/cluster.ts";
import { NO_SECURITY } from "../../../../shared/net/security.ts";
import { memoryStore } from "../memory-store.ts";
import { ask, replies, type Value } from "../talk.ts";

let cluster: TestCluster;
let servers: readonly RedisServer[] = [];

beforeAll(async () => {
  cluster = await startCluster();
  const kv = await cluster.connect({ timeoutMs: 30_000 });
  const options = { host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, log: () => {} };
  servers = [await RedisServer.start(options), await RedisServer.start(options)];
});
afterAll(async () => {
  for (const server of servers) await server.stop();
  await cluster.close();
});

const portOf = (index: number): number => Number(servers[index]?.address.split(":")[1]);

/** A blocked client. The reply to PING shows that it is connected. */
async function waitingClient(line: string): Promise<{ readonly socket: Socket; readonly reply: Promise<Value> }> {
  const socket = connect({ port: portOf(0), host: "127.0.0.1" }).setEncoding("latin1");
  socket.write("PING\r\n");
  await replies(socket, 1);
  socket.write(`${line}\r\n`);
  return { socket, reply: replies(socket, 1).then(([reply = null]) => reply) };
}

test("the blocked clients of a port are served in FIFO order", async () => {
  const context = createContext({ kv: memoryStore() });
  const send = async (id: number, ...words: readonly string[]): Promise<Reply> =>
    await new RedisSession(context, { id, peer: "test" }).execute(words);
  const waiting = [1, 2, 3].map((id) => send(id, "BRPOP", "queue", "0"));
  await send(4, "LPUSH", "queue", "a", "b");
  await send(4, "LPUSH", "queue", "c");
  expect(await Promise.all(waiting)).toEqual(["a", "b", "c"].map((item) => ["queue", item]));
});

test.each([
  ["BLPOP queue 0", "RPUSH queue a b", "LRANGE queue 0 -1"],
  ["BRPOP none queue 0", "RPUSH queue a b", "LRANGE queue 0 -1"],
  ["BZPOPMIN queue 0", "ZADD queue 0.1 a inf b", "ZRANGE queue 0 -1 WITHSCORES"],
  ["BZPOPMAX queue 0", "ZADD queue 0.1 a inf b", "ZRANGE queue 0 -1 WITHSCORES"],
])("%s takes nothing if its client disconnects during a failover", async (pop, fill, list) => {
  let leader = 1;
  const context = { ...createContext({ kv: memoryStore() }), leaderSession: () => leader };
  const session = new RedisSession(context, { id: 1, peer: "test" });
  await session.execute(fill.split(" "));
  const before = await session.execute(list.split(" "));
  const popping = session.execute(pop.split(" "));
  leader = 2;
  session.isDisconnected = () => true;
  expect(await popping).toBe(NULL_ARRAY);
  expect(await session.execute(list.split(" "))).toEqual(before);
});

test("a pop that spans a failover times out without its item, or else gets it later", async () => {
  let leader = 1;
  const context = { ...createContext({ kv: memoryStore() }), leaderSession: () => leader };
  const session = new RedisSession(context, { id: 1, peer: "test" });
  const popAcrossFailover = (seconds: string) => {
    const popping = session.execute(["BRPOP", "queue", seconds]);
    leader++;
    return popping;
  };
  await session.execute(["RPUSH", "queue", "a"]);
  expect(await popAcrossFailover("0.1")).toBe(NULL_ARRAY);
  expect(await popAcrossFailover("0")).toEqual(["queue", "a"]);
  expect(await session.execute(["LLEN", "queue"])).toBe(0);
});

test("a client receives an item pushed through another port, in one of several lists", async () => {
  const { socket, reply } = await waitingClient("BLPOP none queue 0");
  expect(await ask(portOf(1), "RPUSH queue 1")).toEqual([1]);
  expect(await reply).toEqual(["queue", "1"]);
  socket.destroy();
});

test("a disconnected client pops nothing", async () => {
  const { socket, reply } = await waitingClient("BLPOP left 0");
  reply.catch(() => {});
  const before = servers[0]?.clients.connected ?? 0;
  socket.end();
  await once(socket, "close");
  while ((servers[0]?.clients.connected ?? 0) >= before) await new Promise((resolve) => setTimeout(resolve, 5));
  expect(await ask(portOf(0), "RPUSH left a", "LLEN left")).toEqual([1, 1]);
});

test("the client's later requests wait until the timeout", async () => {
  const { socket, reply } = await waitingClient("BLMOVE empty to LEFT LEFT 0.01\r\nPING");
  expect(await reply).toBeNull();
  socket.destroy();
});
