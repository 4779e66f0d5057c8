// Sends the same commands to Debian's redis-server and to the Redis port, and compares the replies.
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { startCluster, type TestCluster } from "../../../coordinator/testing/cluster.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { freePort } from "../../support/processes/cluster-process.ts";
import { request, talk, type Value } from "./talk.ts";

/** Their replies change from one moment to the next, so they are compared in units of 10 s. */
const TIMES = /^P?(?:TTL|EXPIRETIME)$/i;
const HAS_REDIS = spawnSync("redis-server", ["--version"]).status === 0;

let cluster: TestCluster;
let server: RedisServer;
let redis: ChildProcess;
let ports: readonly number[] = [];

beforeAll(async () => {
  if (!HAS_REDIS) return;
  const port = await freePort();
  redis = spawn("redis-server", ["--port", String(port), "--bind", "127.0.0.1", "--save", ""], { stdio: "ignore" });
  cluster = await startCluster();
  const kv = await cluster.connect({ timeoutMs: 30_000 });
  server = await RedisServer.start({
    host: "127.0.0.1",
    port: 0,
    kv,
    security: NO_SECURITY,
    devCommands: true,
    log: () => {},
  });
  ports = [port, Number(server.address.split(":")[1])];
  while (!(await isOpen(port))) await sleep(20);
});
afterAll(async () => {
  if (!HAS_REDIS) return;
  redis.kill();
  await server.stop();
  await cluster.close();
});

async function isOpen(port: number): Promise<boolean> {
  return await talk(port, request("PING")).then(
    ([reply]) => reply === "+PONG",
    () => false,
  );
}

/** Sends the commands to both servers. Returns those with different replies. */
async function differences(commands: readonly (readonly string[])[]): Promise<unknown[]> {
  const input = commands.map((words) => request(...words)).join("");
  const [real = [], ours = []] = await Promise.all(ports.map((port) => talk(port, input)));
  const rounded = (words: readonly string[], reply: Value = null): Value =>
    TIMES.test(words[0] ?? "") && typeof reply === "number" && reply >= 500 ? Math.round(reply / 10_000) : reply;
  return commands
    .map((words, index) => ({
      words: words.join(" "),
      real: rounded(words, real[index]),
      ours: rounded(words, ours[index]),
    }))
    .filter((each) => JSON.stringify(each.real) !== JSON.stringify(each.ours));
}

const CASES: Readonly<Record<string, string>> = {
  SET: `SET k v; GET k; SET k; SET k v v2; SET k a NX; SET n b NX GET; SET k c XX; SET no c XX; SET k d GET; SET k e XX GET;
    SET k g NX XX; SET k g GET GET; SET k g NX NX; SET k v EX 100; TTL k; SET k w KEEPTTL; TTL k; SET k w; TTL k;
    SET k v EX 0; SET k v EX x; SET k v EX 10 PX 10; SET k v EX 10 KEEPTTL; SET k v EX 10 EX 0; SET k v EXAT 1; GET k;
    SET k v EX 630720000; TTL k; SET k v EX 9223372036854775807; SETNX k a; SETEX k 0 v; GETSET k n; GETDEL k; GETDEL k`,
  values: `APPEND k Hello; APPEND k World; STRLEN k; STRLEN none; GETRANGE k 0 4; GETRANGE k -3 -1; GETRANGE k 5 3;
    GETRANGE k 0 x; SET one 1; GETRANGE one -1 -5; GETDEL one;
    SETRANGE k 6 Redis; SETRANGE pad 3 x; GET pad; SETRANGE k -1 x; SETRANGE k 536870912 x; GETEX k EX 100;
    GETEX k EX 0; GETEX k NX; GETEX k PERSIST; TTL k; MSET a 1 b 2; MGET a b none; MSET a; MSET a 1 b; EXISTS a a none;
    DEL a a; TOUCH b; TYPE b; TYPE none; UNLINK b pad k`,
  copies: `SET a 1 EX 100; SET b 2; RENAME a b; MGET a b; PTTL b; RENAME a b; RENAME b b; RENAMENX b b; SET c 3; RENAMENX b c; RENAMENX c d;
    PTTL d; RENAMENX c d; COPY b d; COPY b d REPLACE; PTTL d; COPY b e; COPY none e REPLACE; COPY b b; COPY b e FOO; RENAME a; MULTI;
    SET a 4; RENAME a e; COPY e d REPLACE; INCR d; EXEC; MGET a b c d e; DEL b c d e`,
  counters: `INCR n; INCRBY n 10; DECRBY n 5; INCRBY n 1.5; INCRBY n +5; INCRBY n 007; SET n abc; INCR n; SET n 01; INCR n;
    SET n 9223372036854775807; INCR n; SET n -9223372036854775808; DECR n; DECRBY n -9223372036854775808; SET n 5 EX 100;
    INCR n; TTL n; SET f 10.50; INCRBYFLOAT f 0.1; INCRBYFLOAT f abc; INCRBYFLOAT f inf; DEL n f`,
  expiry: `EXPIRE none 10; SET k v; TTL k; EXPIRE k 100; TTL k; EXPIRE k 100 NX; EXPIRE k 200 XX; EXPIRE k 100 GT; EXPIRE k 50 LT;
    TTL k; EXPIRE k 50 NX XX; EXPIRE k x GT NX; EXPIRE k 50 foo; EXPIRE k -9223372036854775808; PERSIST k; PERSIST k; PTTL k;
    EXPIRETIME none; EXPIRE k 9223372036854775807; EXPIRE k -1; EXISTS k; SET k v; EXPIREAT k 1; EXISTS k`,
  databases: `SELECT 9; SET k 9; DBSIZE; SELECT 0; GET k; SELECT 9; SCAN 0 MATCH k* COUNT 100; KEYS *; FLUSHDB; DBSIZE;
    SELECT x; SELECT 16; SELECT 0`,
  transactions: `MULTI; SET a 1; INCR a; GET a; EXEC; EXEC; DISCARD; MULTI; MULTI; DISCARD; MULTI; GET; EXEC; MULTI; SET a x; INCR a;
    SET a 5; EXEC; MULTI; EXEC x; EXEC; DEL a; MULTI; SADD s a; SMEMBERS s; SUNION s; SADD s b; SCARD s; HSET h a 1; HGETALL h; HSET h a 2;
    BLPOP l 1; RPUSH l x; BRPOP k l 0; BLMOVE l k LEFT LEFT 0; DEL s h; EXEC`,
  connection: `PING; PING x; PING a b; ECHO; CLIENT SETNAME; CLIENT SETNAME me; CLIENT GETNAME; CLIENT FOO; CLIENT NO-EVICT x;
    CLIENT ID x; CLIENT REPLY FOO; CLIENT TRACKING off; HELLO 1; HELLO 02; HELLO 2 FOO; RESET; CLIENT GETNAME; nonsense a b;
    INFO nonsense; COMMAND GETKEYS mset a 1 b 2; SCAN x; SCAN 0 COUNT 0; SCAN 0 FOO; SCRIPT FLUSH; EVALSHA abc 0`,
  types: `HSET h a 1; GET h; GETSET h 1; SET h 1 GET; SET h 1 NX GET; GETDEL h; GETEX h; APPEND h x; INCR h; INCRBYFLOAT h 1; STRLEN h;
    GETRANGE h 0 1; SETRANGE h 0 x; MGET h none; LPUSH h a; SADD h a; ZADD h 1 a; HSET h b 2 EX; TYPE h; EXPIRE h 100; HSET h b 2; TTL h;
    RENAME h g; COPY g h; HGETALL h; HDEL h a b; EXISTS h; TTL h; PERSIST g; SET s 1; HGET s a; HSET s a 1; LRANGE s 0 1; SMEMBERS s;
    ZRANGE s 0 1; SET g 1; GET g; RPUSH l a; TYPE l; SADD m a; TYPE m; ZADD z 1 a; TYPE z; SCAN 0 TYPE zset COUNT 1000; MULTI;
    HINCRBY h n 5; HGET h n; RPUSH h x; LPUSH l b; LRANGE l 0 -1; EXEC; DEL h g s l m z`,
  hashes: `HSET h a 1 b 2; HSET h a 3 c 4; HSET h a; HSET h a 1 b; HMSET h d 5; HMSET h d; HGET h a; HGET h none; HGET none a; HMGET h a none b;
    HGETALL none; HLEN h; HEXISTS h a; HEXISTS h z; HSTRLEN h a; HSTRLEN h z; HSETNX h a 9; HSETNX h e 6; HDEL h a z; HDEL h a;
    HINCRBY h b 10; HINCRBY h b x; HINCRBY h n 9223372036854775807; HINCRBY h n 1; HSET h t x; HINCRBY h t 1; HINCRBYFLOAT h t 1;
    HINCRBYFLOAT h b 0.5; HINCRBYFLOAT h b x; HKEYS h; HVALS h; HGETALL h; HSCAN h 0 MATCH b*; HSCAN h x; HSCAN h 0 FOO; DEL h`,
  sets: `SADD s a b c; SADD s a d; SCARD s; SISMEMBER s a; SISMEMBER s z; SMISMEMBER s a z; SREM s a z; SADD t c d e; SINTERSTORE u s t; SCARD u;
    SUNIONSTORE u s t; SCARD u; SDIFFSTORE u s t; SMEMBERS u; SMOVE s t b; SMOVE s t z; SCARD t; SPOP u; SPOP u; SPOP u 2; SPOP u -1;
    SRANDMEMBER u; SRANDMEMBER u 2; SDIFFSTORE u none t; EXISTS u; SSCAN none 0; SUNION none; DEL s t`,
  lists: `RPUSH l a b c; LPUSH l x y; LRANGE l 0 -1; LRANGE l -2 100; LRANGE l 5 1; LRANGE l x 1; LLEN l; LINDEX l 0; LINDEX l -1; LINDEX l 9;
    LSET l 0 z; LSET l 9 z; LSET l -9 z; LSET none 0 z; LINSERT l BEFORE a n; LINSERT l AFTER a m; LINSERT l AFTER none m; LINSERT none AFTER a m;
    LINSERT l FOO a m; LRANGE l 0 -1; LPOP l; RPOP l; LPOP l 2; RPOP l 0; LPOP none; LPOP none 2; LPOP l -1; LPOP l 1 2; RPUSH l a b a c a;
    LREM l 1 a; LREM l -1 a; LREM l 0 a; LRANGE l 0 -1; LTRIM l 1 -1; LRANGE l 0 -1; LTRIM l 5 9; EXISTS l; LPUSHX l a; RPUSHX l a;
    RPUSH l 1 2 3 2 1 2; LMOVE l k LEFT RIGHT; LMOVE l l RIGHT LEFT; LMOVE l k FOO LEFT; RPOPLPUSH l k;
    RPOPLPUSH none k; LRANGE l 0 -1; LRANGE k 0 -1; DEL l k`,
  "pops that may wait": `RPUSH l a b c d e f; BLPOP k l 1; BRPOP l k 0; BRPOPLPUSH l k 1; BLMOVE l k LEFT RIGHT 0.5; LRANGE k 0 -1; BLPOP l x; BRPOP l -1;
    BLMOVE l k LEFT FOO 1; BLMOVE l k LEFT LEFT x; SET s 1; BLPOP s 1; BLPOP l; ZADD z 1 a 2 b 3 c; BZPOPMIN y z 1; BZPOPMAX z 1; BZPOPMAX l 1; DEL l k s z`,
  "sorted sets": `ZADD z 1 a 2 b 3 c; ZADD z 2 a 4 d; ZADD z CH 5 a; ZADD z NX 9 a 9 e; ZADD z XX 1 a 1 f; ZADD z GT CH 0 a 3 b; ZADD z LT CH 0 a 9 b;
    ZADD z INCR 5 a; ZADD z NX INCR 5 a; ZADD z XX NX 1 a; ZADD z GT LT 1 a; ZADD z INCR 1 a 2 b; ZADD z x a; ZADD z 1; ZADD z 1 a b; ZADD z nan a;
    ZRANGE z 0 -1 WITHSCORES; ZREVRANGE z 0 1; ZRANGE z 0 -1 REV; ZRANGE z 1 x; ZRANGE z 2 5 BYSCORE; ZRANGE z (3 +inf BYSCORE WITHSCORES;
    ZRANGE z 5 2 BYSCORE REV LIMIT 1 2; ZRANGE z 0 1 LIMIT 0 1; ZRANGE z 0 1 FOO; ZRANGEBYSCORE z -inf (4 WITHSCORES LIMIT 1 2; ZRANGEBYSCORE z x 4;
    ZREVRANGEBYSCORE z 9 (3; ZREVRANGEBYSCORE z 9 3 REV; ZCOUNT z 2 4; ZCOUNT z (2 +inf; ZCOUNT z a b; ZSCORE z a; ZSCORE z none; ZMSCORE z a none;
    ZRANK z a; ZREVRANK z a; ZRANK z none; ZINCRBY z 1 a; ZINCRBY z x a; ZADD z inf i; ZINCRBY z -inf i; ZINCRBY z 1 i; ZREM z i none; ZCARD z; ZREMRANGEBYRANK z 0 0;
    ZREMRANGEBYSCORE z 9 99; ZRANGE z 0 -1 WITHSCORES; ZPOPMIN z; ZPOPMAX z 2; ZPOPMIN none; ZPOPMIN z -1; ZADD z 1 a 2 b; ZADD y 3 b 4 c; SADD s a b; ZSCAN y 0; DEL z l y s x`,
};

/** Each gets the keys `a` and `b`, and the arguments `1` and `x`. */
const SCRIPTS = `
  return 120 / 60
  return {1, 'a', {2}, false, 3.99, true}
  return {1, nil, 3}
  return 1, 2
  return {KEYS[1], KEYS[2], ARGV[1], #ARGV, ARGV[3]}
  return tostring(2 ^ 53) .. tostring(1.5) .. tostring(0.1)
  return table.getn({1, 2}) + #{unpack({1, 2, 3})}
  return string.format('%5.2f|%s|%d|%q', 3.14159, 'x', 42, 'a"b')
  return string.char(0, 128, 255)
  return {string.find('hello world', 'o w'), string.gsub('hello', 'l', 'L')}
  return redis.status_reply('FINE')
  return {ok = 'FINE'}
  return redis.error_reply('MY error')
  return {err = 'MY error'}
  return redis.sha1hex('a')
  return redis.call('set', KEYS[1], ARGV[2])
  return redis.call('get', KEYS[1])
  return {redis.call('incrby', KEYS[2], 5), redis.call('get', KEYS[2]), redis.call('get', 'none')}
  return {redis.call('expire', KEYS[2], 100), redis.call('ttl', KEYS[2]), redis.call('ttl', 'none')}
  return redis.call('mget', unpack(KEYS))
  return {redis.call('type', KEYS[1]).ok, redis.call('exists', unpack(KEYS))}
  return redis.call('del', unpack(KEYS))
  return {redis.call('hset', KEYS[1], 'f', 1, 'g', 2), redis.call('hgetall', KEYS[1]), redis.call('hincrby', KEYS[1], 'f', 2)}
  return {redis.call('zadd', KEYS[2], 1, 'm', 2, 'n'), redis.call('zrange', KEYS[2], 0, -1, 'withscores'), redis.call('zscore', KEYS[2], 'n')}
  return redis.call('get', KEYS[1])
  return redis.pcall('get', KEYS[1])
  return redis.pcall('get', KEYS[1]).err
  local ok, e = pcall(redis.call, 'get', KEYS[1]) return {tostring(ok), type(e), e}
  return {redis.call('del', unpack(KEYS)), redis.call('rpush', KEYS[1], 'a', 'b'), redis.call('lrange', KEYS[1], 0, -1)}
  return redis.call('del', KEYS[1])
  return redis.call('nonsense')
  return redis.call('get')
  return redis.call()
  return redis.call('get', {})
  return redis.call('multi')
  return redis.call('select', 99)
  return {redis.call('select', 3), redis.call('set', 'k', 1), redis.call('del', 'k'), redis.call('echo', 'x'), redis.call('ping')}
  x = 1
  return x
  return {type(os), 1}
  return {type(coroutine), type(loadstring), type(redis), type(KEYS)}
  return {pcall(error, 'x')}
  error('boom')
  error()
  if
  return redis.REDIS_VERSION .. redis.REPL_ALL .. redis.LOG_WARNING
  return {redis.replicate_commands(), redis.set_repl(redis.REPL_ALL), redis.log(redis.LOG_DEBUG, 'x')}
  return cjson.encode({1, 2, {a = 'b'}, 1.5, false})
  return cjson.decode('{"a": [1, 2, {"b": null}]}').a[2]
  return cjson.decode('x')
  return cmsgpack.unpack(cmsgpack.pack({1, 'a', {2}}))
  return cmsgpack.pack({1, 2.5, 'a'})
  return {struct.pack('>I2s', 258, 'a'), struct.unpack('>I2', string.char(1, 2))}
  return {bit.band(7, 10), bit.bor(1, 8), bit.bxor(5, 1), bit.lshift(1, 4), bit.tohex(255)}
  return math.floor(7 / 2) + math.max(1, 5)
  local t = {} for i = 1, 10 do t[i] = i * i end table.sort(t, function(a, b) return a > b end) return table.concat(t, ',')
  return setmetatable({}, {__index = function() return 1 end}).x
  local n = 0 for w in string.gmatch('one two three', '%a+') do n = n + #w end return n`;

const KEYS = ["a", "b", "c"];
const VALUES = ["1", "0", "-5", "abc", "", "3.5", "\0\xff", "9223372036854775806", "007", " 7"];
const NUMBERS = ["0", "1", "-1", "5", "100", "-100", "x", "1.5", "", "+3", "03"];
const OPTIONS = ["NX", "XX", "GET", "KEEPTTL", "EX 100", "PX 100000", "EX 0"];
/** The arguments of random commands: what to choose from. */
const RANDOM: readonly (readonly [name: string, ...choices: readonly (readonly string[])[]])[] = [
  ["SET", KEYS, VALUES],
  ["SET", KEYS, VALUES, OPTIONS],
  ["SET", KEYS, VALUES, OPTIONS, OPTIONS],
  ...["GET", "INCR", "DECR", "STRLEN", "GETDEL", "PERSIST", "TTL"].map((name) => [name, KEYS] as const),
  ...["INCRBY", "DECRBY"].map((name) => [name, KEYS, NUMBERS] as const),
  ...["APPEND", "GETSET", "SETNX"].map((name) => [name, KEYS, VALUES] as const),
  ["GETRANGE", KEYS, NUMBERS, NUMBERS],
  ["SETRANGE", KEYS, ["0", "1", "5", "-1", "x"], VALUES],
  ["EXPIRE", KEYS, NUMBERS, ["NX", "XX", "GT", "LT"]],
  ["MGET", KEYS, KEYS],
  ["MSET", KEYS, VALUES, KEYS, VALUES],
  ...["DEL", "RENAME", "RENAMENX", "COPY"].map((name) => [name, KEYS, KEYS] as const),
];

describe.skipIf(!HAS_REDIS)("like redis-server (skipped if it is not installed)", () => {
  test.each(Object.entries(CASES))("%s", async (_name, lines) => {
    expect(await differences(lines.split(";").map((line) => line.trim().split(/\s+/)))).toEqual([]);
  });

  test("scripts", async () => {
    const scripts = SCRIPTS.trim().split(/\n\s+/);
    const sent = scripts.map((text) => ["EVAL", text, "2", "a", "b", "1", "x"]);
    const wrong = ["", "x", "-1", "9"].map((count) => ["EVAL", "return 1", count, "a"]);
    expect(await differences([...sent, ...wrong, ["EVAL_RO", "return redis.call('del', 'a')", "0"]])).toEqual([]);
  });

  test("random commands", async () => {
    const seed = Date.now() % 1_000_000;
    let state = seed;
    const pick = <Item>(items: readonly Item[]): Item => {
      state = (state * 16_807 + 1) % 2_147_483_647;
      return items[state % items.length] as Item;
    };
    const commands = Array.from({ length: 500 }, (_, index) => {
      const [name, ...choices] = pick(RANDOM);
      // An option and its argument are one choice. Values may have spaces.
      const words = choices.flatMap((items) => (items === OPTIONS ? pick(items).split(" ") : [pick(items)]));
      // Times differ by seconds: whether a millisecond passes between two commands must not decide
      // what GT and LT answer.
      return [name, ...words.map((word) => (name === "EXPIRE" && /^[1-9]/.test(word) ? word + String(index) : word))];
    });
    expect({ seed, found: await differences(commands) }).toEqual({ seed, found: [] });
  });
});
