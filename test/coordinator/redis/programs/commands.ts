// The arguments of each command of the port. A command without an entry fails the test, unless
// differences.ts says why it cannot be compared.
import fc from "fast-check";
import * as word from "./words.ts";
import { all, integer, key, keys, maybe, member, one, options, several, some, value, type Words } from "./words.ts";

const none = all();
const members = all(key, several(member, "m#"));
const pairs = several(all(key, value), { key: "k#" }, "v#");
const fields = all(key, several(all(member, value), "f#", '"#"'));
const items = all(key, several(value, '{"id":"#","type":"like","by":"a","on":"post"}'));
const side = word.weighted([20, one("left", "RIGHT")], [1, one("up")]);
/** None of them blocks for long. */
const timeout = word.weighted([4, one("0.002", "2e-3")], [1, one("-1", "x", "", "nan")]);
const lifetimes = [
  all("ex", word.ttl(1_000)),
  all("PX", word.ttl(1)),
  all("exat", word.date(1_000)),
  all("pxat", word.date(1)),
];
const conditions = fc.oneof(none, options("nx", "XX", "gt", "lt"));
const bound = fc.oneof(
  word.float,
  one("-inf", "+inf"),
  word.float.map((words) => words.map((each) => `(${each as string}`)),
);
const indexes = fc.oneof(all(integer, integer), all("0", "-1"));
const limit = all("limit", integer, integer);
const withScores = some(one("withscores"), 0, 2);
const cursor = word.weighted([20, one("0")], [1, one("x", "1.5", "18446744073709551616")]);
/** With this COUNT, both servers return everything at once. */
const scan = (...more: readonly Words[]): Words =>
  all(
    cursor,
    "COUNT",
    word.weighted([9, one("10000")], [1, one("0", "x")]),
    options(all("match", word.pattern), ...more),
  );

/** By the names of the commands that take them. */
const ARGUMENTS: Readonly<Record<string, Words>> = {
  "get strlen getdel incr decr": key,
  "getrange substr": all(key, indexes),
  set: all(key, value, fc.oneof(none, options("nx", "XX", "get", "keepttl", ...lifetimes))),
  "setnx getset append": all(key, value),
  setex: all(key, word.ttl(1_000), value),
  psetex: all(key, word.ttl(1), value),
  getex: all(key, options("persist", ...lifetimes)),
  "mset msetnx": pairs,
  setrange: all(key, word.offset, value),
  "incrby decrby": all(key, integer),
  incrbyfloat: all(key, word.float),

  "mget exists touch del unlink watch": keys,
  "type ttl pttl expiretime pexpiretime persist": key,
  "rename renamenx": all(key, key),
  copy: all(key, key, options("replace")),
  expire: all(key, word.ttl(1_000), conditions),
  pexpire: all(key, word.ttl(1), conditions),
  expireat: all(key, word.date(1_000), conditions),
  pexpireat: all(key, word.date(1), conditions),

  "hgetall hkeys hvals hlen": key,
  "hget hexists hstrlen": all(key, member),
  "hmget hdel": members,
  "hset hmset": fields,
  hsetnx: all(key, member, value),
  hincrby: all(key, member, integer),
  hincrbyfloat: all(key, member, word.float),
  "hscan sscan zscan": all(key, scan()),

  "smembers scard": key,
  sismember: all(key, member),
  "sadd srem smismember": members,
  spop: all(key, maybe(integer)),
  // Redis would build a reply of any size.
  srandmember: all(key, maybe(one("0", "1", "2", "-1", "-3", "10000", "9223372036854775807", "x"))),
  smove: all(key, key, member),
  "sinter sunion sdiff": keys,
  "sinterstore sunionstore sdiffstore": all(key, keys),

  zcard: key,
  "zscore zrank zrevrank": all(key, member),
  "zmscore zrem": members,
  zadd: all(
    key,
    fc.oneof(none, options("nx", "XX", "gt", "lt", "ch", "incr")),
    several(all(word.float, member), "#", "m#"),
  ),
  zincrby: all(key, word.float, member),
  "zcount zremrangebyscore": all(key, bound, bound),
  zremrangebyrank: all(key, indexes),
  zrange: fc.oneof(
    all(key, indexes, maybe(one("rev")), withScores, fc.oneof(none, none, limit)),
    all(key, bound, bound, withScores, "BYSCORE", maybe(limit), maybe(one("rev"))),
  ),
  zrevrange: all(key, indexes, withScores, maybe(limit)),
  "zrangebyscore zrevrangebyscore": all(key, bound, bound, maybe(limit), withScores),
  "zpopmin zpopmax lpop rpop": all(key, maybe(integer)),

  llen: key,
  lindex: all(key, integer),
  "lrange ltrim": all(key, indexes),
  "lpush rpush lpushx rpushx": items,
  "lset lrem": all(key, integer, member),
  linsert: all(key, one("before", "AFTER", "after", "at"), member, value),
  lmove: all(key, key, side, side),
  rpoplpush: all(key, key),
  "blpop brpop bzpopmin bzpopmax": all(some(key), timeout),
  blmove: all(key, key, fc.oneof(all(side, side, "0.002"), all("left", "right", timeout))),
  brpoplpush: all(key, key, timeout),

  scan: scan(all("type", one("string", "LIST", "hash", "set", "zset", "x"))),
  keys: word.pattern,
  "flushdb flushall": maybe(one("sync", "ASYNC", "x")),
  "dbsize time multi exec discard unwatch reset": none,
  ping: maybe(value),
  echo: value,
  select: one(...word.DATABASES.map(String), "16", "-1", "x", "01"),
  hello: all(maybe(one("2", "3", "1", "02", "x")), options(all("setname", one("me", "a b")), "x")),
  client: fc.oneof(
    one("getname", "getredir", "unpause"),
    all("setname", one("me", "", "a b")),
    all("no-evict", one("on", "x")),
    all("tracking", "off"),
    all("reply", one("on", "x")),
  ),
  command: all("getkeys", fc.oneof(all("mset", pairs), all(one("get", "del", "ping", "x"), some(key)))),
  script: fc.oneof(all("exists", one("0".repeat(40), "x")), one("kill")),
  // program.ts makes the scripts that call commands.
  "eval eval_ro": all("return {KEYS, ARGV}", one("0", "1", "2", "9", "-1", "x"), some(key), some(value, 0)),
  "evalsha evalsha_ro": all("0".repeat(40), one("0", "1", "-1", "x"), maybe(key)),
  publish: all(one("news", "", "\xff"), value),
};

export const ARGUMENTS_OF: ReadonlyMap<string, Words> = new Map(
  Object.entries(ARGUMENTS).flatMap(([names, words]) => names.split(" ").map((name) => [name, words] as const)),
);

/** One of these commands. Some lack their last word, or have one too many. */
export function commandOf(names: readonly string[]): Words {
  const known = names.flatMap((name) => {
    const words = ARGUMENTS_OF.get(name);
    return words === undefined ? [] : [all(one(name, name.toUpperCase()), words)];
  });
  const command = fc.oneof(...known);
  const plain = command.filter(([name]) => !/^(?:client|command|script)$/i.test(name as string));
  return word.weighted(
    [40, command],
    [1, plain.map((words) => (words.length > 1 ? words.slice(0, -1) : ["nonsense"]))],
    [1, all(plain, "extra")],
  );
}

/** For each type, a command that makes a key of it. */
export const FILLED: Readonly<Record<string, (name: word.Word) => Words>> = {
  string: (name) => all("set", one(name), value),
  hash: (name) =>
    all(
      "hset",
      one(name),
      several(all(member, value), "f#", '"#"'),
      word.padding((each) => [each, "1"]),
    ),
  set: (name) =>
    all(
      "sadd",
      one(name),
      several(member, "m#"),
      word.padding((each) => [each]),
    ),
  zset: (name) =>
    all(
      "zadd",
      one(name),
      several(all(word.float, member), "#", "m#"),
      word.padding((each) => ["2", each]),
    ),
  list: (name) =>
    all(
      "rpush",
      one(name),
      several(member, '{"id":"#","type":"like","by":"a","on":"post"}'),
      word.padding((each) => [each]),
    ),
};
