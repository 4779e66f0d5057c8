// The commands of the Redis port. The differential tests compare them with Redis in depth.
import { createHash } from "node:crypto";
import { ask, eventually, FAR_FUTURE, namesOf, NON_ASCII, offer, shapeOf, TTL_MS, TTL_S } from "../answers.ts";
import { type Cluster, TOKEN_FILES } from "./cluster.ts";
import { metricsOf, request } from "./http.ts";
import { freePort, start } from "./processes.ts";
import { RedisConnection } from "./resp.ts";

const AT_MS = FAR_FUTURE.getTime();
const AT_S = AT_MS / 1_000;
const SCRIPT = 'return {redis.call("get", KEYS[1]), ARGV[1], 1.5, cjson.encode({1})}';
const SHA = createHash("sha1").update(SCRIPT).digest("hex");

/** Each of these runs in RESP2 and in RESP3, in an empty database. */
const DATA = `
SET s '${NON_ASCII}' | GET s | GET missing | STRLEN s | TYPE s | SET '' 1 | SET e '' | GET e | SET s 1 NX | SET s 1 XX GET
SET t 1 EX ${TTL_S} | TTL t | SET t 2 KEEPTTL | PTTL t | SET t 1 PXAT ${AT_MS} | SET t 1 EX 0 | SET t 1 EX x | SET t 1 WHAT
SETNX s 2 | SETEX t ${TTL_S} 1 | PSETEX t ${TTL_MS} 1 | GETSET s 2 | GETEX t PERSIST | GETDEL t | DELEX e IFEQ x | DELEX e
MSET a 1 b 2 | MSETNX a 1 c 3 | MGET a missing b | EXISTS a a c | TOUCH a | DEL a c | UNLINK b
APPEND s bc | GETRANGE s 0 -2 | SUBSTR s 1 1 | SETRANGE s 1 x | GET s
INCR n | DECR n | INCRBY n 5 | DECRBY n 2 | INCRBY n 1.5 | INCRBYFLOAT n 0.25 | INCRBYFLOAT n nan | INCR s
EXPIRE s ${TTL_S} | PEXPIRE s ${TTL_MS} NX | EXPIREAT s ${AT_S} | EXPIRETIME s | PEXPIREAT s ${AT_MS} | PEXPIRETIME s
PERSIST s | TTL s | TTL missing | COPY s c | RENAME c d | RENAMENX d s | RENAME missing x | EXPIRE d -1
HSET h a 1 b '${NON_ASCII}' | HSETNX h a 2 | HMSET h c 3 | HGET h a | HMGET h a z | HGETALL h | HKEYS h | HVALS h | HLEN h
HEXISTS h a | HSTRLEN h b | HDEL h c | HINCRBY h a 2 | HINCRBYFLOAT h a 0.5 | HSCAN h 0 | TYPE h | GET h | HGET s a
SADD x a b c | SADD y b | SREM x c | SMEMBERS x | SISMEMBER x a | SMISMEMBER x a z | SCARD x | SRANDMEMBER y | SSCAN x 0
SINTER x y | SUNION x y | SDIFF x y | SINTERSTORE o x y | SUNIONSTORE o x y | SDIFFSTORE o x y | SMOVE x y b | SPOP y
ZADD z 1 a 2.5 b 3 c 4 d 5 e 6 f inf g | ZADD z nan a | ZADD z GT CH 0 a | ZINCRBY z 0.5 a | ZSCORE z g | ZMSCORE z a q
ZCARD z | ZCOUNT z (1.5 3 | ZRANK z b | ZREVRANK z b | ZRANGE z 0 1 WITHSCORES | ZREVRANGE z 0 1 | ZSCAN z 0
ZRANGEBYSCORE z 2 +inf LIMIT 0 2 | ZREVRANGEBYSCORE z 3 -inf | ZPOPMIN z | ZPOPMAX z | BZPOPMIN z 1 | BZPOPMAX z 1
ZREM z c | ZREMRANGEBYRANK z 0 0 | ZREMRANGEBYSCORE z 0 9
RPUSH l a b c d e f | LPUSH l z | LPUSHX missing a | RPUSHX l g | LLEN l | LINDEX l -1 | LSET l 0 y | LSET l 99 y
LINSERT l BEFORE a x | LREM l 1 x | LTRIM l 0 6 | LRANGE l 0 -1 | LPOP l | RPOP l 1 | LMOVE l m LEFT RIGHT | RPOPLPUSH l m
BLMOVE l m LEFT LEFT 1 | BRPOPLPUSH l m 1 | BLPOP m 1 | BRPOP m 1 | BLPOP missing 0.01 | BLPOP m -1
MULTI | SET q 1 | INCR s | GET q | EXEC | MULTI | DISCARD | EXEC | WATCH q | SET q 2 | MULTI | GET q | EXEC | UNWATCH
EVAL '${SCRIPT}' 1 q arg | EVAL_RO '${SCRIPT}' 1 q arg | SCRIPT LOAD '${SCRIPT}' | SCRIPT EXISTS ${SHA} 0
EVALSHA ${SHA} 1 q arg | EVALSHA_RO ${SHA} 1 q arg | SCRIPT FLUSH | EVALSHA ${SHA} 0 | SCRIPT KILL | EVAL 'error(1)' 0
KEYS q* | DBSIZE | FLUSHDB | SCAN 0 MATCH q* COUNT 100000`;

const CONNECTION = `
PING | PING a | ECHO '${NON_ASCII}' | SELECT 16 | NONSENSE | XADD s * a 1 | CONFIG GET maxmemory | AUTH wrong
CLIENT SETNAME shop | CLIENT GETNAME | CLIENT SETINFO lib-name test | CLIENT UNBLOCK 999 | CLIENT KILL ID 999
COMMAND INFO get | COMMAND GETKEYS mset a 1 b 2 | COMMAND LIST FILTERBY PATTERN hgeta*
CLIENT REPLY ON | CLIENT NO-EVICT off | CLIENT NO-TOUCH off | CLIENT PAUSE 0 | CLIENT UNPAUSE | FUNCTION FLUSH
CLIENT TRACKING off | CLIENT TRACKINGINFO | CLIENT GETREDIR | CLIENT CACHING yes
PUBSUB SHARDCHANNELS | PUBSUB SHARDNUMSUB quiet | PUBLISH quiet 1 | PUBSUB CHANNELS | PUBSUB NUMSUB quiet | PUBSUB NUMPAT`;

/** These answer with ids, times and figures. */
const VIEWS = "TIME | CLIENT ID | CLIENT INFO | CLIENT LIST | COMMAND COUNT";

function commandsOf(table: string): string[] {
  return table.trim().split(/ \| |\n/);
}

export async function useRedis(cluster: Cluster): Promise<void> {
  const [port, http] = [freePort(), freePort()];
  const options = `--port ${port} --http ${http} --dev-commands --insecure`;
  const server = start("runtime", `redis ${options} --connect ${cluster.address} ${TOKEN_FILES}`);
  const redis = await eventually(() => RedisConnection.open(port));
  const askAll = async (table: string, label = "Redis"): Promise<void> => {
    for (const line of commandsOf(table)) await ask(`${label} ${line}`, () => redis.call(line));
  };
  await askAll(`GET apple | AUTH ${cluster.token}`);
  await eventually(async () => (await redis.call('EVAL \'return redis.call("exists", "missing")\' 0')) === 0);
  const names = await offerCommands(redis);
  for (const protocol of [3, 2]) {
    await ask(`Redis HELLO ${protocol}`, async () =>
      JSON.stringify(await redis.call(`HELLO ${protocol}`)).replace(/("id"|"version"),[^,]+/g, "$1"),
    );
    await askAll(`SELECT ${protocol}\n${DATA.trim()}`, `RESP${protocol}`);
  }
  await askAll(CONNECTION);
  for (const line of commandsOf(VIEWS)) await ask(`Redis ${line}`, async () => shapeOf(await redis.call(line)));
  await ask("Redis INFO", async () => namesOf(String(await redis.call("INFO")).match(/^(?!db\d)\w+(?=:)/gm) ?? []));
  await ask("a Redis hash over REST", async () => {
    const replies = [await redis.call("SELECT 2"), await redis.call("HSET shared a 1")];
    return [replies, await request(cluster, "GET /keys/~db2:shared")];
  });
  await usePubSub(redis, port, cluster);
  await ask("the arity and keys of Redis commands", async () => {
    const described = (await redis.call(`COMMAND INFO ${names.join(" ")}`)) as [string, ...unknown[]][];
    return Object.fromEntries(described.map(([name, ...rest]) => [`the command ${name}`, rest]));
  });
  const { body } = await request(cluster, "POST /apps", { body: { app: "cache" } });
  await ask("Redis AUTH of an application", () => redis.call(`AUTH ${(body as { token: string }).token}`));
  await askAll("SELECT 0 | GET apple | SET a 1 | FLUSHALL | GET a | RESET | GET a | QUIT", "an application's");
  redis.close();
  await ask("the metrics of the Redis port", () => metricsOf({ ...cluster, url: `http://127.0.0.1:${http}` }));
  await ask("runtime redis after SIGTERM", () => server.stop());
}

/** Commands that have subcommands list them in their help. */
async function offerCommands(redis: RedisConnection): Promise<string[]> {
  const names = ((await redis.call("COMMAND LIST")) as string[]).map((name) => name.toUpperCase());
  offer(...names.map((name) => `Redis ${name}`));
  for (const name of ["CLIENT", "COMMAND", "PUBSUB", "SCRIPT"]) {
    const [, ...lines] = (await redis.call(`${name} HELP`)) as string[];
    offer(...lines.map((line) => `Redis ${name} ${/[\w-]+/.exec(line)?.[0]}`));
  }
  return names;
}

async function usePubSub(publisher: RedisConnection, port: number, { token }: Cluster): Promise<void> {
  const subscriber = await RedisConnection.open(port);
  await subscriber.call(`AUTH ${token}`);
  for (const [command, channel] of [
    ["SUBSCRIBE", "news"],
    ["PSUBSCRIBE", "n*"],
  ] as const)
    await ask(`Redis ${command}`, async () => [
      await subscriber.call(`${command} ${channel}`),
      await subscriber.call("GET a"),
      await publisher.call(`PUBLISH news '${NON_ASCII}'`),
      await subscriber.reply(),
      await subscriber.call(command.replace("SUB", "UNSUB")),
    ]);
  subscriber.close();
}
