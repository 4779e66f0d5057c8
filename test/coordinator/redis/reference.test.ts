// Sends the same commands to Debian's redis-server and to the Redis port, and compares the replies.
// These are the cases that the random programs of differential.test.ts reach rarely or never.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { HAS_REDIS, type Servers, startServers } from "./servers.ts";
import { request, talk, type Value } from "./talk.ts";

/** Their replies change from one moment to the next, so they are compared in units of 10,000 s. */
const TIMES = /^TTL$/i;

let servers: Servers;

/** Sends the commands to both servers. Returns those with different replies. */
async function differences(commands: readonly (readonly string[])[]): Promise<unknown[]> {
  const input = commands.map((words) => request(...words)).join("");
  const [real = [], ours = []] = await Promise.all(
    [servers.realPort, servers.ourPort].map((port) => talk(port, input)),
  );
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
  connection: `PING; PING x; PING a b; ECHO; CLIENT SETNAME; CLIENT SETNAME me; CLIENT GETNAME; CLIENT FOO; CLIENT NO-EVICT x;
    CLIENT ID x; CLIENT REPLY FOO; CLIENT TRACKING off; HELLO 1; HELLO 02; HELLO 2 FOO; RESET; CLIENT GETNAME; nonsense a b;
    INFO nonsense; COMMAND GETKEYS mset a 1 b 2; SCAN x; SCAN 0 COUNT 0; SCAN 0 FOO; SCRIPT FLUSH; EVALSHA abc 0`,
  "a key that is both source and target": `RPUSH l a; EXPIRE l 100000; RPOPLPUSH l l; TTL l; LMOVE l l LEFT LEFT; TTL l; RENAME l l; TTL l;
    SADD s a; EXPIRE s 100000; SMOVE s s a; SMOVE s s b; TTL s; SDIFF s s; SMOVE none l a; RPOPLPUSH none s; DEL l s`,
  "FLUSHDB in a transaction": `SELECT 9; SET a 1; MULTI; SET b 1; FLUSHDB; SET c 1; EXEC; KEYS *; FLUSHDB`,
  scores: `ZADD z 1 a; ZADD z NX INCR 0 a; ZADD z GT INCR 0 a; ZADD z INCR 0 a; ZADD z 1e999 b; ZADD z 1e-999 b; ZADD z 0e999 b;
    ZADD z inf c; ZADD z NX INCR -inf c; ZINCRBY z -inf c; ZCOUNT z ( 1e999; ZRANGE z 0 -1 LIMIT 0 -1; BZPOPMIN z 1e-1; DEL z`,
  "times far ahead": `SET k v PX 9007199254740991; PERSIST k; EXPIREAT k 9007199254740991; PERSIST k; PEXPIRE k 9223372036854775807; DEL k`,
  "a script among the commands of a pipeline": `EVAL redis.call('del',KEYS[1]) 1 h; HSET h a 1; EVAL return(redis.call('hlen',KEYS[1])) 1 h;
    HSET h b 2; EVAL return(redis.call('del',KEYS[1])) 1 h; HSET h c 3; HKEYS h; DEL h`,
  "a large collection full of quotes in a transaction": `MULTI; RPUSH l ${'"'.repeat(9_000)}; INCR n; EXEC; TYPE l; LLEN l; DEL l n`,
  "a large MSET in a pipeline": `MSET a ${"x".repeat(200_000)} b ${"y".repeat(200_000)}; STRLEN a; DEL a b`,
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
  return {redis.call('hset', KEYS[1], 'f', 1, 'g', 2), redis.call('hgetall', KEYS[1]), redis.call('hincrby', KEYS[1], 'f', 2)}
  return redis.call('get', KEYS[1])
  return redis.pcall('get', KEYS[1])
  return redis.pcall('get', KEYS[1]).err
  local ok, e = pcall(redis.call, 'get', KEYS[1]) return {tostring(ok), type(e), e}
  return redis.call('del', KEYS[1])
  return redis.call('nonsense')
  return redis.call('get')
  return redis.call()
  return redis.call('get', {})
  return redis.call('multi')
  return redis.call('select', 99)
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

describe.skipIf(!HAS_REDIS)("like redis-server (skipped if it is not installed)", () => {
  beforeAll(async () => void (servers = await startServers()));
  afterAll(() => servers.stop());

  test.each(Object.entries(CASES))("%s", async (_name, lines) => {
    expect(await differences(lines.split(";").map((line) => line.trim().split(/\s+/)))).toEqual([]);
  });

  test("inline commands with any byte in any place", async () => {
    const bytes = Array.from({ length: 255 }, (_, at) => String.fromCharCode(at + 1));
    const lines = bytes
      .filter((byte) => !`\n"'\\`.includes(byte))
      .flatMap((byte) => [`${byte}a`, `a${byte}b`, `a${byte}`, `"${byte}"`, `'${byte}'`, `"\\${byte}41"`]);
    const input = lines.map((line) => `ECHO ${line}\r\n`).join("");
    // Redis drops its unsent replies at a half-close, so they are few enough for one write.
    const [real, ours] = await Promise.all([servers.realPort, servers.ourPort].map((port) => talk(port, input)));
    expect(real).toHaveLength(lines.length);
    expect(ours).toEqual(real);
  });

  test("scripts", async () => {
    const scripts = SCRIPTS.trim().split(/\n\s+/);
    const sent = scripts.map((text) => ["EVAL", text, "2", "a", "b", "1", "x"]);
    const wrong = ["", "x", "-1", "9"].map((count) => ["EVAL", "return 1", count, "a"]);
    expect(await differences([...sent, ...wrong, ["EVAL_RO", "return redis.call('del', 'a')", "0"]])).toEqual([]);
  });
});
