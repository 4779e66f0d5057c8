// Blocking commands, with real connections and several ports.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { WRONG_TYPE } from "../../../../coordinator/redis/keyspace/working-set.ts";
import { NULL_ARRAY, type Reply } from "../../../../coordinator/redis/resp.ts";
import { RedisServer } from "../../../../coordinator/redis/server.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { NO_SECURITY } from "../../../../shared/net/security.ts";
import { memoryStore } from "../memory-store.ts";
import { ask, replies, type Value } from "../talk.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";

let cluster: TestCluster;
let servers: readonly RedisServer[] = [];

beforeAll(async () => {
  cluster = await startCluster();
  const kv = await cluster.connect(PATIENT);
  const options = { host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, blockingPops: true, log: () => {} };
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
  const send = clientsOf();
  const waiting = [1, 2, 3].map(() => send("BRPOP queue 0"));
  await send("LPUSH queue a b");
  await send("LPUSH queue c");
  expect(await Promise.all(waiting)).toEqual(["a", "b", "c"].map((item) => ["queue", item]));
});

/** Sends each line as a new client of one port, whose store is in memory. */
function clientsOf(kv = memoryStore()): (line: string) => Promise<Reply> {
  const context = createContext({ kv, blockingPops: true });
  return async (line) => await new RedisSession(context, { id: 1, peer: "test" }).execute(line.split(" "));
}

const LIST_POPS = ["BLPOP queue", "BRPOP none queue", "BLMOVE queue to LEFT LEFT", "BRPOPLPUSH queue other"];
const SET_POPS = ["BZPOPMIN queue", "BZPOPMAX none queue"];
const pairsOf = (pops: readonly string[], push: string): string[][] =>
  pops.flatMap((first) => pops.map((second) => [first, second, push]));

test.each([...pairsOf(LIST_POPS, "RPUSH queue"), ...pairsOf(SET_POPS, "ZADD queue 1")])(
  "%s is not overtaken by a later %s",
  async (first, second, push) => {
    const send = clientsOf();
    const waiting = send(`${first} 0`);
    expect(await send(`${second} 0.001`)).toBe(NULL_ARRAY);
    const [, later] = await Promise.all([send(`${push} token`), send(`${second} 0.001`)]);
    expect(later).toBe(NULL_ARRAY);
    expect([await waiting].flat()).toContain("token");
  },
);

test.each([
  ...LIST_POPS.flatMap((list) => SET_POPS.map((set) => [list, "RPUSH queue", set, "ZADD queue 1"])),
  ...SET_POPS.map((set) => [set, "ZADD queue 1", "BLPOP queue", "RPUSH queue"]),
])("a blocked %s outlasts a value of another type, which a later client gets", async (pop, push, other, otherPush) => {
  const send = clientsOf();
  const waiting = send(`${pop} 0`);
  expect(await send(`${pop} 0.001`)).toBe(NULL_ARRAY);
  await send(`${otherPush} first`);
  expect(await send(`${pop} 0`)).toEqual({ error: WRONG_TYPE });
  expect([await send(`${other} 0`)].flat()).toContain("first");
  await send(`${push} second`);
  expect([await waiting].flat()).toContain("second");
});

test("a blocked client is served from its second key while the first has another type", async () => {
  const send = clientsOf();
  const waiting = send("BLPOP high low 0");
  expect(await send("BLPOP high low 0.001")).toBe(NULL_ARRAY);
  await send("SET high text");
  await send("RPUSH low item");
  expect(await waiting).toEqual(["low", "item"]);
});

test("later clients get the remaining items in order, even if their timeout is shorter than a poll", async () => {
  const send = clientsOf();
  const first = send("BLPOP queue 0");
  await send("BLPOP queue 0.001");
  await send("RPUSH queue a b c");
  await send("RPUSH low x");
  const later = [send("BLMOVE queue to LEFT LEFT 0.001"), send("BLPOP queue low 0.001"), send("BLPOP queue low 0.001")];
  expect(await Promise.all([first, ...later])).toEqual([["queue", "a"], "b", ["queue", "c"], ["low", "x"]]);
});

test("concurrent pops of a long queue share one write", async () => {
  let writes = 0;
  const send = clientsOf(memoryStore((call) => void (call === "put" && writes++)));
  await send("RPUSH queue a b c d");
  const popped = await Promise.all([1, 2, 3].map(() => send("BLPOP queue 0")));
  expect([popped, writes]).toEqual([["a", "b", "c"].map((item) => ["queue", item]), 2]);
});

const blocked = (count: number): Promise<void> =>
  soon(async () => expect(String(await ask(portOf(0), "INFO clients"))).toContain(`blocked_clients:${count}\r`));

test("INFO counts a blocked client once, until it is served or disconnects", async () => {
  const [served, leaving] = [await waitingClient("BLPOP counted too counted 0"), await waitingClient("BLPOP too 0")];
  await blocked(2);
  leaving.reply.catch(() => {});
  leaving.socket.destroy();
  await blocked(1);
  await ask(portOf(0), "RPUSH counted a");
  expect(await served.reply).toEqual(["counted", "a"]);
  await blocked(0);
  served.socket.destroy();
  expect(String(await ask(portOf(0), "INFO server"))).toMatch(/^arch_bits:(?:32|64)\r$/m);
});

test.each([
  ["BLPOP queue 0", "RPUSH queue a b", "LRANGE queue 0 -1"],
  ["BRPOP none queue 0", "RPUSH queue a b", "LRANGE queue 0 -1"],
  ["BZPOPMIN queue 0", "ZADD queue 0.1 a inf b", "ZRANGE queue 0 -1 WITHSCORES"],
  ["BZPOPMAX queue 0", "ZADD queue 0.1 a inf b", "ZRANGE queue 0 -1 WITHSCORES"],
])("%s takes nothing if its client disconnects during a failover", async (pop, fill, list) => {
  let leader = 1;
  const context = { ...createContext({ kv: memoryStore(), blockingPops: true }), leaderSession: () => leader };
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
  const context = { ...createContext({ kv: memoryStore(), blockingPops: true }), leaderSession: () => leader };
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

/** Sends the requests one by one, so that the port reads them separately. */
async function sendWhileBlocked(socket: Socket, requests: readonly string[]): Promise<void> {
  for (const request of requests) {
    await blocked(1);
    socket.write(request);
  }
  await blocked(1);
}

const PIPELINES: [string, string[]][] = [
  ["nothing else", []],
  ["pings", Array.from({ length: 3 }, () => "PING\r\n")],
  ["a long pipeline", [`ECHO ${"x".repeat(1_000)}\r\n`.repeat(500)]],
];

test.each(
  (["end", "resetAndDestroy"] as const).flatMap((leave) =>
    PIPELINES.map(([name, requests]) => [leave, name, requests] as const),
  ),
)("a client that leaves with %s, after %s, runs nothing behind its pop", async (leave, _name, requests) => {
  await ask(portOf(0), "DEL behind:empty behind:full behind:written", "RPUSH behind:full job");
  const socket = connect({ port: portOf(0), host: "127.0.0.1", noDelay: true }).resume();
  socket.write("BLPOP behind:empty 0\r\n");
  await sendWhileBlocked(socket, ["BLPOP behind:full 0\r\nSET behind:written 1\r\n", ...requests]);
  socket[leave]();
  await once(socket, "close");
  await blocked(0);
  const lines = ["RPUSH behind:empty job", "LLEN behind:empty", "LLEN behind:full", "EXISTS behind:written"];
  expect(await ask(portOf(0), ...lines)).toEqual([1, 1, 1, 0]);
});

test("what a client sends while it is blocked runs after its pop", async () => {
  const socket = connect({ port: portOf(0), host: "127.0.0.1" }).setEncoding("latin1");
  socket.write("BLPOP resumed 0\r\n");
  await sendWhileBlocked(socket, ["ECHO a\r\n", "ECHO b\r\n", "ECHO c\r\n"]);
  await ask(portOf(0), "RPUSH resumed job");
  expect(await replies(socket, 4)).toEqual([["resumed", "job"], "a", "b", "c"]);
  socket.destroy();
});

test("a client that has closed its side gets the items that are there", async () => {
  await ask(portOf(0), "RPUSH there a b");
  const socket = connect({ port: portOf(0), host: "127.0.0.1" }).setEncoding("latin1");
  socket.end("BLPOP there 0\r\nBLPOP there 0\r\n");
  expect(await replies(socket, 2)).toEqual(["a", "b"].map((item) => ["there", item]));
});

test("the client's later requests wait until the timeout", async () => {
  const { socket, reply } = await waitingClient("BLMOVE empty to LEFT LEFT 0.01\r\nPING");
  expect(await reply).toBeNull();
  socket.destroy();
});
