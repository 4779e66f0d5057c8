// The Redis port of a small cluster in this process.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { text as readAll } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { TokenSet } from "../../../shared/net/auth.ts";
import { NO_SECURITY, type Security } from "../../../shared/net/security.ts";
import { PATIENT } from "../../support/patient.ts";
import { ask, replies, request, talk, type Value } from "./talk.ts";

let cluster: TestCluster;
let port = 0;
const servers: RedisServer[] = [];

beforeAll(async () => {
  cluster = await startCluster();
  port = portOf(await serve());
});
afterEach(async () => {
  for (const server of servers.splice(1)) await server.stop();
});
afterAll(async () => {
  for (const server of servers) await server.stop();
  await cluster.close();
});

async function serve(security: Security = NO_SECURITY, log: (text: string) => void = () => {}): Promise<RedisServer> {
  const kv = await cluster.connect(PATIENT);
  const options = { host: "127.0.0.1", port: 0, kv, security, devCommands: true, blockingPops: true, log };
  const server = await RedisServer.start(options);
  servers.push(server);
  return server;
}

function portOf({ address }: RedisServer): number {
  return Number(address.split(":")[1]);
}

const NO_DATABASE: unknown = expect.stringMatching(/^-NOPERM nothing was done: .* database that does not exist/);

const NO_TEXT: unknown = expect.stringMatching(/^-BAD_REQUEST the key is not UTF-8 text/);

describe("commands", () => {
  test.each<readonly [string, readonly (readonly [line: string, reply: Value])[]]>([
    [
      "strings",
      [
        ["SET s hello", "+OK"],
        ["get s", "hello"],
        ["GET none", null],
        ["STRLEN s", 5],
        ["STRLEN none", 0],
        ["GETRANGE s 1 -2", "ell"],
        ["GETRANGE s -100 100", "hello"],
        ["GETRANGE s 3 1", ""],
        ["GETRANGE s x 1", "-ERR value is not an integer or out of range"],
        ["TYPE s", "+string"],
        ["TYPE none", "+none"],
        ["GETSET s new", "hello"],
        ["GETDEL s", "new"],
        ["GETDEL s", null],
      ],
    ],
    [
      "conditions",
      [
        ["SET c 1 XX", null],
        ["SET c 1 NX", "+OK"],
        ["SET c 2 NX", null],
        ["SETNX c 2", 0],
        ["SET c 2 XX", "+OK"],
        ["SET c 3 GET", "2"],
        ["SET c 4 NX GET", "3"],
        ["SET c 4 IFEQ 3", "+OK"],
        ["SET c 5 IFEQ 3", null],
        ["SET c 5 IFEQ 3 GET", "4"],
        ["DELEX c IFEQ 3", 0],
        ["DELEX c IFEQ 4", 1],
        ["SET c 4 NX GET", null],
        ["GET c", "4"],
        ["SET c 4 NX XX", "-ERR syntax error"],
        ["SET c 4 FOO", "-ERR syntax error"],
      ],
    ],
    [
      "updates",
      [
        ["INCR n", 1],
        ["INCRBY n 9", 10],
        ["DECR n", 9],
        ["DECRBY n 10", -1],
        ["SET n 9223372036854775807", "+OK"],
        ["INCR n", "-ERR increment or decrement would overflow"],
        ["DECRBY n -9223372036854775808", "-ERR decrement would overflow"],
        ["INCRBY n x", "-ERR value is not an integer or out of range"],
        ["SET f 10.1", "+OK"],
        ["INCRBYFLOAT f 0.2", "10.3"],
        ["INCRBYFLOAT f -5e3", "-4989.7"],
        ["INCRBYFLOAT f x", "-ERR value is not a valid float"],
        ["INCR f", "-ERR value is not an integer or out of range"],
        ["APPEND s ab", 2],
        ["APPEND s cd", 4],
        ["SETRANGE s 1 XY", 4],
        ["GET s", "aXYd"],
        ["SETRANGE none 2 a", 3],
        ["GET none", "\0\0a"],
        ["SETRANGE s -1 a", "-ERR offset is out of range"],
        ["SETRANGE s 4000000000 a", "-ERR string exceeds maximum allowed size (proto-max-bulk-len)"],
        ["DEL n f s none", 4],
      ],
    ],
    [
      "expiry",
      [
        ["SET e 1 EX 100", "+OK"],
        ["TTL e", expect.closeTo(100, -1)],
        ["SET e 2 KEEPTTL", "+OK"],
        ["APPEND e 3", 2],
        ["SETRANGE e 0 1", 2],
        ["TTL e", expect.closeTo(100, -1)],
        ["EXPIRE e 50 GT", 0],
        ["EXPIRE e 50 LT", 1],
        ["EXPIRE e 60 NX", 0],
        ["EXPIRE e 60 FOO", "-ERR Unsupported option FOO"],
        ["TTL e", expect.closeTo(50, -1)],
        ["GETEX e PERSIST", "13"],
        ["TTL e", -1],
        ["PERSIST e", 0],
        ["PEXPIREAT e 4000000000000", 1],
        ["EXPIRETIME e", 4_000_000_000],
        ["PERSIST e", 1],
        ["SETEX e 0 1", "-ERR invalid expire time in 'setex' command"],
        ["SET e 1 EX 10 PX 10", "-ERR syntax error"],
        ["SET e 1 EX", "-ERR syntax error"],
        ["EXPIRE e 0", 1],
        ["GET e", null],
        ["TTL e", -2],
        ["EXPIRE e 10", 0],
        ["SET e 1 PX 1", "+OK"],
      ],
    ],
    [
      "several keys",
      [
        ["MSET m1 a m2 b m1 c", "+OK"],
        ["MGET m1 none m2", ["c", null, "b"]],
        ["MSET m1", "-ERR wrong number of arguments for 'mset' command"],
        ["MSET m1 a m2", "-ERR wrong number of arguments for 'mset' command"],
        ["EXISTS m1 m1 none", 2],
        ["KEYS ?1", ["m1"]],
        ["DEL m1 m2 none", 2],
        ["UNLINK m1", 0],
        ['MSET m1 a "\\xff" b', NO_TEXT],
        ['DEL m1 "\\xff"', NO_TEXT],
        ['MGET m1 "\\xff"', NO_TEXT],
      ],
    ],
    [
      "transactions",
      [
        ["MULTI", "+OK"],
        ["SET t 1", "+QUEUED"],
        ["GET t", "+QUEUED"],
        ["GETSET t 2", "+QUEUED"],
        ["GET t", "+QUEUED"],
        ["MULTI", "-ERR MULTI calls can not be nested"],
        ["EXEC", ["+OK", "1", "1", "2"]],
        ["EXEC", "-ERR EXEC without MULTI"],
        ["MULTI", "+OK"],
        ["NONSENSE", "-ERR unknown command 'NONSENSE', with args beginning with: "],
        ["SET t 3", "+QUEUED"],
        ["EXEC", "-EXECABORT Transaction discarded because of previous errors."],
        ["MULTI", "+OK"],
        ["SET t 3", "+QUEUED"],
        ["DISCARD", "+OK"],
        ["GET t", "2"],
      ],
    ],
    [
      "commands of a transaction see each other's changes",
      [
        ["SET t 5 PX 50000", "+OK"],
        ["MULTI", "+OK"],
        ["INCRBY t 2", "+QUEUED"],
        ["APPEND t 0", "+QUEUED"],
        ["SET t 1 NX", "+QUEUED"],
        ["INCR u", "+QUEUED"],
        ["XADD t 1", expect.stringMatching(/^-NOPERM 'xadd' is not offered/)],
        ["EXEC", "-EXECABORT Transaction discarded because of previous errors."],
        ["GET t", "5"],
        ["MULTI", "+OK"],
        ["INCRBY t 2", "+QUEUED"],
        ["APPEND t 0", "+QUEUED"],
        ["SET t 1 NX", "+QUEUED"],
        ["SET word a", "+QUEUED"],
        ["INCR word", "+QUEUED"],
        ["GETDEL word", "+QUEUED"],
        ["EXISTS word t", "+QUEUED"],
        ["EXEC", [7, 2, null, "+OK", expect.stringMatching(/^-ERR/), "a", 1]],
        ["GET t", "70"],
        ["PERSIST t", 1],
        ["MULTI", "+OK"],
        ["DEL t t", "+QUEUED"],
        ["EXEC", [1]],
      ],
    ],
    [
      "EXEC does nothing if a watched key has changed",
      [
        ["SET w 1", "+OK"],
        ["WATCH w x", "+OK"],
        ["SET w 2", "+OK"],
        ["MULTI", "+OK"],
        ["WATCH w", "-ERR WATCH inside MULTI is not allowed"],
        ["SET w 3", "+QUEUED"],
        ["MSET w 4 x 4", "+QUEUED"],
        ["SELECT 3", "+QUEUED"],
        ["EXEC", null],
        ["MGET w x", ["2", null]],
        ["WATCH w x", "+OK"],
        ["MULTI", "+OK"],
        ["INCR w", "+QUEUED"],
        ["EXEC", [3]],
        ["WATCH w", "+OK"],
        ["INCR w", 4],
        ["UNWATCH", "+OK"],
        ["MULTI", "+OK"],
        ["DEL w", "+QUEUED"],
        ["EXEC", [1]],
        ["EXEC x", expect.stringMatching(/^-EXECABORT .* wrong number of arguments for 'exec' command$/)],
      ],
    ],
    [
      "MSETNX sets all keys or none",
      [
        ["MSETNX n1 1 n2 2", 1],
        ["MSETNX n2 3 n3 4", 0],
        ["MGET n1 n2 n3", ["1", "2", null]],
        ["MULTI", "+OK"],
        ["MSET n1 3 n2 4", "+QUEUED"],
        ["MSETNX n1 5 n3 5", "+QUEUED"],
        ["MSETNX n3 6 n4 7", "+QUEUED"],
        ["MGET n1 n2 n3 n4", "+QUEUED"],
        ["EXEC", ["+OK", 0, 1, ["3", "4", "6", "7"]]],
        ["DEL n1 n2 n3 n4", 4],
      ],
    ],
    [
      "databases 1 to 15 have keys of their own",
      [
        ["SET d 0", "+OK"],
        ["SELECT 1", "+OK"],
        ["GET d", null],
        ["MSET d 1 e 1", "+OK"],
        ["EXPIRE e 50", 1],
        ["INCR d", 2],
        ["DBSIZE", 2],
        ["SCAN 0 MATCH d* COUNT 100", ["0", ["d"]]],
        ["MULTI", "+OK"],
        ["SELECT 15", "+QUEUED"],
        ["SET d 15", "+QUEUED"],
        ["EXEC", ["+OK", "+OK"]],
        ["KEYS *", ["d"]],
        ["SELECT 0", "+OK"],
        ["MGET d e", ["0", null]],
        ["KEYS d*", ["d"]],
        ["SET ~db1:d 5", "-NOPERM this key belongs to database 1: send SELECT 1 first"],
        ["SELECT 1", "+OK"],
        ["FLUSHDB FOO", "-ERR syntax error"],
        ["FLUSHDB ASYNC", "+OK"],
        ["EXISTS d e", 0],
        ["SELECT 15", "+OK"],
        ["GET d", "15"],
        ["FLUSHALL", "+OK"],
        ["GET d", null],
        ["RESET", "+RESET"],
        ["GET d", null],
      ],
    ],
    [
      "after a refused SELECT, commands on keys fail until the client has selected another database",
      [
        ["SET d 1", "+OK"],
        ["SELECT 16", "-ERR DB index is out of range"],
        ["SET d 2", NO_DATABASE],
        ["GET d", NO_DATABASE],
        ["EXPIRE d 0", NO_DATABASE],
        ["DBSIZE", NO_DATABASE],
        ["FLUSHDB", NO_DATABASE],
        ["EVALSHA 81dbecea94d2d10514719b20ed51faf711529d9d 1 d 0 90000", NO_DATABASE],
        ["MULTI", "+OK"],
        ["INCR d", "+QUEUED"],
        ["EXEC", expect.stringMatching(/^-EXECABORT Transaction discarded because of: NOPERM nothing was done: /)],
        ["PING", "+PONG"],
        ["AUTH anything", "+OK"],
        ["GET d", NO_DATABASE],
        ["SELECT 0", "+OK"],
        ["INCR d", 2],
        ["SELECT -1", "-ERR DB index is out of range"],
        ["SELECT x", "-ERR value is not an integer or out of range"],
        ["GET d", NO_DATABASE],
        ["RESET", "+RESET"],
        ["GETDEL d", "2"],
      ],
    ],
    [
      "a loaded script has a name",
      [
        ["SCRIPT LOAD 'return ARGV[1]'", "098e0f0d1448c0a81dafe820f66d460eb09263da"],
        ["SCRIPT EXISTS e0e1 098E0F0D1448C0A81DAFE820F66D460EB09263DA", [0, 1]],
        ["EVALSHA 098e0f0d1448c0a81dafe820f66d460eb09263da 0 me", "me"],
        ["EVALSHA e0e1 0", "-NOSCRIPT No matching script. Please use EVAL."],
        ["KEYS ~*", []],
        ["GET ~lua:098e0f0d1448c0a81dafe820f66d460eb09263da", "-NOPERM this key has a loaded script"],
      ],
    ],
    [
      "what clients say first",
      [
        ["CLIENT SETNAME me", "+OK"],
        ["CLIENT GETNAME", "me"],
        ["CLIENT SETINFO LIB-NAME x", "+OK"],
        ["CLIENT SETNAME", "-ERR wrong number of arguments for 'client|setname' command"],
        ["CLIENT FOO", "-ERR unknown subcommand 'FOO'. Try CLIENT HELP."],
        ["CLIENT constructor", "-ERR unknown subcommand 'constructor'. Try CLIENT HELP."],
        ["SET one 1 constructor", "-ERR syntax error"],
        [
          "CLIENT LIST",
          expect.stringMatching(/^id=\d+ addr=127\.0\.0\.1:\d+ name=me flags=N db=0 sub=0 psub=0 multi=-1 resp=2\n$/),
        ],
        ["CLIENT LIST TYPE pubsub", ""],
        ["CLIENT UNBLOCK 1", expect.stringMatching(/^-NOPERM CLIENT UNBLOCK is not offered/)],
        ["CLIENT PAUSE 1000", expect.stringMatching(/^-NOPERM CLIENT PAUSE is not offered/)],
        ["CLIENT TRACKINGINFO", ["flags", ["off"], "redirect", -1, "prefixes", []]],
        ["SCRIPT HELP", expect.arrayContaining(["+HELP - prints this help."])],
        ["COMMAND COUNT x", "-ERR wrong number of arguments for 'command|count' command"],
        ["COMMAND LIST FILTERBY PATTERN g*t", ["get", "getset"]],
        ["INFO server", expect.stringMatching(/^# Server\r\nredis_version:7\.0\.15\r\n/)],
        ["SET one 1", "+OK"],
        ["DBSIZE", expect.any(Number)], // it waits for the SET, and INFO does not
        ["INFO keyspace", expect.stringMatching(/^# Keyspace\r\ndb0:keys=\d+,expires=0,avg_ttl=0\r\n/)],
        ["INFO none", ""],
        ["COMMAND GETKEYS mset a 1 b 2", ["a", "b"]],
        [
          "BZMPOP 0 1 z MIN",
          expect.stringMatching(/^-NOPERM 'bzmpop' is not offered: .* Instead, read the collection, and compute/),
        ],
        ["SSUBSCRIBE c", expect.stringMatching(/^-NOPERM .* Instead, use PUBLISH and SUBSCRIBE$/)],
        ["PING", "+PONG"],
        ["PING hello", "hello"],
        ["AUTH anything", "+OK"],
        ["HELLO 4", "-NOPROTO unsupported protocol version"],
        ["foo bar 'b z'", "-ERR unknown command 'foo', with args beginning with: 'bar' 'b z' "],
      ],
    ],
  ])("%s", async (_name, steps) => {
    const found = await ask(port, ...steps.map(([line]) => line));
    expect(steps.map(([line], index) => [line, found[index]])).toEqual(steps);
  });

  test.each([
    ["one port", 1],
    ["two ports that take turns", 2],
  ])("SCAN lists every key, on %s", async (_name, count) => {
    const keys = Array.from({ length: 300 }, (_, index) => `scan:${index}`);
    await talk(port, request("MSET", ...keys.flatMap((key) => [key, ""])));
    const ports = [port, portOf(await serve())].slice(0, count);
    for (const pageKeys of [7, 1_000]) {
      const found: Value[] = [];
      let cursor: Value = "0";
      for (let round = 0; round === 0 || cursor !== "0"; round++) {
        const line = `SCAN ${String(cursor)} MATCH scan:* COUNT ${pageKeys}`;
        const [reply] = await ask(ports[round % count] ?? port, line);
        const [next, page] = reply as readonly [string, readonly string[]];
        if (count === 1) expect(page.length).toBeLessThanOrEqual(pageKeys);
        found.push(...page);
        cursor = next;
      }
      expect(new Set(found)).toEqual(new Set(keys));
    }
    await talk(port, request("DEL", ...keys));
  });

  test("SCAN refuses what Redis refuses", async () => {
    expect(await ask(port, "SCAN 0 TYPE list", "SCAN x", "SCAN 0 COUNT 0", "SCAN 0 MATCH")).toEqual([
      [expect.any(String), []],
      "-ERR invalid cursor",
      "-ERR syntax error",
      "-ERR syntax error",
    ]);
  });

  test("KEYS and SCAN find a key, whichever of its bytes the first wildcard replaces", async () => {
    const key = Buffer.from("é€😀").toString("latin1");
    await talk(port, request("SET", `cut~${key}`, "1"));
    for (let at = 0; at < key.length; at++) {
      const pattern = `cut~${key.slice(0, at)}?${key.slice(at + 1)}`;
      const found = await talk(port, request("KEYS", pattern) + request("SCAN", "0", "MATCH", pattern));
      expect(found).toEqual([[`cut~${key}`], ["0", [`cut~${key}`]]]);
    }
    await talk(port, request("DEL", `cut~${key}`));
  });

  test("values can have any bytes, and keys must be UTF-8", async () => {
    const everyByte = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)).toString("latin1");
    const key = Buffer.from("schlüssel 😀").toString("latin1");
    const input = request("SET", key, everyByte) + request("GET", key) + request("SET", "\xff", "1");
    const [, value, refused] = await talk(port, input);
    expect(value).toBe(everyByte);
    expect(refused).toMatch(/^-BAD_REQUEST the key is not UTF-8/);
  });

  test("a transaction can return a value that it replaces or deletes, even if that is no text", async () => {
    const steps = [["MULTI"], ["SET", "bytes", "\xff"], ["GETSET", "bytes", "\xfe"], ["GETDEL", "bytes"], ["EXEC"]];
    const found = await talk(port, steps.map((words) => request(...words)).join(""));
    expect(found.at(-1)).toEqual(["+OK", "\xff", "\xfe"]);
  });

  test("CLIENT KILL closes the chosen connections", async () => {
    const socket = connect({ port, host: "127.0.0.1" }).setEncoding("latin1");
    socket.write(request("CLIENT", "ID"));
    const [id] = await replies(socket, 1);
    const line = `CLIENT KILL ID ${String(id)}`;
    const closed = once(socket.resume(), "close");
    expect(await ask(port, `${line} USER me`, `${line} ADDR 127.0.0.1:1`, line)).toEqual(["-ERR syntax error", 0, 1]);
    await closed;
    expect(await ask(port, line, "CLIENT KILL 127.0.0.1:1")).toEqual([0, "-ERR No such client"]);
    expect(await ask(port, "CLIENT KILL SKIPME no", "PING")).toEqual([1]);
  });

  test("HELLO 3 changes the protocol of all later replies", async () => {
    const socket = connect({ port, host: "127.0.0.1" }).setEncoding("latin1");
    socket.end("GET none\r\nHELLO 3\r\nGET none\r\n");
    let output = "";
    for await (const chunk of socket) output += String(chunk);
    expect(output).toMatch(/^\$-1\r\n%7\r\n\$6\r\nserver\r\n[^]*\r\n_\r\n$/);
  });
});

describe("a pipeline", () => {
  test("is answered in order, and each request sees the effects of earlier ones", async () => {
    const lines = Array.from({ length: 100 }, (_, index) => [`SET p ${index}`, "GET p", `GETSET p x`, "GET p"]).flat();
    const expected = Array.from({ length: 100 }, (_, index) => ["+OK", `${index}`, `${index}`, "x"]).flat();
    expect(await ask(port, ...lines)).toEqual(expected);
  });

  test("is also answered in order if some requests take several steps", async () => {
    const count = "return redis.call('RPUSH', KEYS[1], ARGV[1])";
    const steps = (index: number): [string[], Value][] => [
      [["RPUSH", "steps", `${index}`], 2 * index + 1],
      [["LLEN", "steps"], 2 * index + 1],
      [["EVAL", count, "1", "steps", "x"], 2 * index + 2],
      [["LINDEX", "steps", "-1"], "x"],
      [["SET", "other", `${index}`], "+OK"],
      [["APPEND", "other", "!"], `${index}`.length + 1],
      [["GET", "other"], `${index}!`],
    ];
    const all = Array.from({ length: 20 }, (_, index) => steps(index)).flat();
    const found = await talk(port, all.map(([words]) => request(...words)).join("") + request("DEL", "steps", "other"));
    expect(found).toEqual([...all.map(([, reply]) => reply), 2]);
  });

  test("does not increment an expired value", async () => {
    const lines = ["SET dead 5", "EXPIRE dead 0", "INCR dead", "GET dead", "DEL dead"];
    expect(await ask(port, ...lines)).toEqual(["+OK", 1, 1, "1", 1]);
  });

  test("can read many large values", async () => {
    const value = "x".repeat(128 * 1024);
    await talk(port, request("SET", "large", value));
    const found = await ask(port, ...Array.from({ length: 100 }, () => "GET large"));
    expect(found).toHaveLength(100);
    expect(found.every((each) => each === value)).toBe(true);
  });

  test("can be sent as a whole before any reply is read, as redis-py does", async () => {
    const value = "x".repeat(1_000_000);
    await talk(port, request("SET", "large", value));
    const socket = connect({ port, host: "127.0.0.1" }).setEncoding("latin1").pause();
    // Both directions exceed what the kernel buffers.
    socket.end("GET large\r\n".repeat(12) + request("ECHO", value).repeat(40));
    await once(socket, "finish");
    expect((await readAll(socket)).length).toBe(52 * `$1000000\r\n${value}\r\n`.length);
  });

  test("gets all replies before QUIT, also if it reads them late", async () => {
    await talk(port, request("SET", "large", "x".repeat(1_000_000)));
    const quitting = async (line: string): Promise<Socket> => {
      const socket = connect({ port, host: "127.0.0.1", allowHalfOpen: true }).setEncoding("latin1");
      onTestFinished(() => void socket.destroy());
      socket.write(`${line}\r\nQUIT\r\n`);
      await once(socket, "readable");
      return socket;
    };
    const late = await quitting(`MGET${" large".repeat(12)}`);
    await quitting("CLIENT SETNAME lingering"); // its end shows that the time for lingering is over
    await expect.poll(async () => String(await ask(port, "CLIENT LIST"))).not.toContain("name=lingering");
    expect((await readAll(late)).slice(-8)).toBe("x\r\n+OK\r\n");
  });

  test("can have 5,000 keys in one request", async () => {
    const keys = Array.from({ length: 5_000 }, (_, index) => `many:${index}`);
    const input = keys.map((key) => request("SET", key, key)).join("") + request("MGET", ...keys);
    const replies = await talk(port, input + request("DEL", ...keys));
    expect(replies.slice(-2)).toEqual([keys, keys.length]);
  });

  test("leaves out the replies that the client does not want", async () => {
    expect(await ask(port, "CLIENT REPLY SKIP", "SET q 1", "GET q")).toEqual(["1"]);
    const lines = ["CLIENT REPLY OFF", "INCR q", "CLIENT REPLY SKIP", "NONSENSE", "CLIENT REPLY ON", "GET q"];
    expect(await ask(port, ...lines)).toEqual(["+OK", "2"]);
    await ask(port, "DEL q");
  });

  test("runs no transaction if one of its requests was too large", async () => {
    const large = request("SET", "large", "x".repeat(9 * 1024 * 1024));
    const found = await talk(port, request("MULTI") + request("SET", "q", "1") + large + request("EXEC"));
    expect(found).toEqual([
      "+OK",
      "+QUEUED",
      expect.stringMatching(/^-TOO_LARGE a request has at most/),
      "-EXECABORT Transaction discarded because of previous errors.",
    ]);
  });

  test("ends at QUIT", async () => {
    expect(await ask(port, "SET q 1", "QUIT", "SET q 2")).toEqual(["+OK", "+OK"]);
    expect(await ask(port, "GET q")).toEqual(["1"]);
  });
});

describe("with tokens", () => {
  const [ADMIN, READER] = ["admin-token-0123456789", "read-token-0123456789"];
  const tokens = new TokenSet({ admin: [ADMIN], read: [READER] });

  test("a client has to authenticate first, and a read token cannot write", async () => {
    const secured = portOf(await serve({ ...NO_SECURITY, tokens }));
    expect(await ask(secured, "GET a", "HELLO 3", "AUTH wrong", `AUTH ${READER}`, "SET a 1", "GET none")).toEqual([
      "-NOAUTH Authentication required.",
      expect.stringMatching(/^-NOAUTH HELLO must/),
      "-WRONGPASS invalid username-password pair or user is disabled.",
      "+OK",
      "-NOPERM this token may only read, and set writes",
      null,
    ]);
    expect(await ask(secured, `AUTH one ${ADMIN}`, "SET a 1", "SET a 2 NX", "DEL a")).toEqual(["+OK", "+OK", null, 1]);
    expect((await ask(secured, `HELLO 2 AUTH default ${ADMIN} SETNAME x`, "CLIENT GETNAME"))[1]).toBe("x");
  });

  test("failed authentication is logged, rate-limited and without the password", async () => {
    const log: string[] = [];
    const secured = portOf(await serve({ ...NO_SECURITY, tokens }, (text) => void log.push(text)));
    await ask(secured, "AUTH secret-guess", "HELLO 3 AUTH me secret-guess", "GET a");
    expect(log).toEqual([
      expect.stringMatching(/^refused 127\.0\.0\.1:\d+: the password is no token of this cluster$/),
    ]);
  });

  test("requests before authentication have to be short", async () => {
    const secured = portOf(await serve({ ...NO_SECURITY, tokens }));
    const [refused] = await talk(secured, request("AUTH", "x".repeat(100_000)));
    expect(refused).toMatch(/^-TOO_LARGE a request has at most/);
    expect(await talk(secured, request(...Array.from({ length: 11 }, () => "x")))).toEqual([
      "-ERR Protocol error: invalid multibulk length",
    ]);
  });
});

test("closing waits for commands that have begun", async () => {
  const server = await serve();
  const socket: Socket = connect({ port: portOf(server), host: "127.0.0.1" }).setEncoding("latin1");
  socket.write(request("PING"));
  await replies(socket, 1);
  socket.write(Array.from({ length: 50 }, (_, index) => request("SET", `closing:${index}`, "1")).join(""));
  const found = replies(socket, 50);
  const kv = await cluster.connect();
  while ((await kv.get("closing:0")) === null);
  await server.stop();
  expect(await found).toEqual(Array.from({ length: 50 }, () => "+OK"));
});
