// Error replies for the commands of Redis that the port does not support.
//
// Those for data commands begin with NOPERM, because phpredis hides ERR replies: an application
// would continue as if its data were stored. Any other command gets Redis's "unknown command".

/** The missing feature and a workaround, by command names. */
const MISSING: Readonly<Record<string, string>> = {
  ["blmpop bzmpop hrandfield lmpop lpos sintercard zdiff zdiffstore zinter zintercard zinterstore zlexcount zmpop zrandmember " +
  "zrangebylex zrangestore zremrangebylex zrevrangebylex zunion zunionstore"]:
    "rare commands for collections. Instead, read the collection, and compute the result",
  "hexpire hexpireat hexpiretime hgetdel hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl":
    "fields that expire. Instead, store a key for each field",
  "xadd xdel xinfo xlen xrange xread xrevrange xsetid xtrim":
    "streams of Redis. Instead, use `kv.stream` of the package holdfast, or /streams of its REST API",
  "xack xautoclaim xclaim xgroup xpending xreadgroup":
    "streams with consumer groups. Instead, use BullMQ with the package holdfast, or keep this data in Redis",
  "spublish ssubscribe sunsubscribe": "sharded channels. Instead, use PUBLISH and SUBSCRIBE",
  "bitcount bitfield bitfield_ro bitop bitpos getbit setbit":
    "bitmaps. Instead, store a key for each bit, or the bits as JSON with SET",
  ["geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch " +
  "geosearchstore pfadd pfcount pfdebug pfmerge pfselftest"]: "other types of Redis. Instead, keep this data in Redis",
  "fcall fcall_ro": "Lua functions. Instead, use EVAL",
  "dump migrate move restore restore-asking sort sort_ro swapdb":
    "commands that move keys between databases or sort them. Instead, read the keys, and write them with SET",
  "lcs randomkey": "rare commands for keys and strings. Instead, use SCAN or GET, and compute the result",
};

/** Clients probe for these, and continue without them if they are unknown. */
const MISSING_FOR_SERVERS: Readonly<Record<string, string>> = {
  "asking cluster failover psync readonly readwrite replconf replicaof role slaveof sync wait":
    "Redis replication, because the cluster replicates each write. Instead, connect as to a single server",
  "bgrewriteaof bgsave lastsave save": "snapshots of its own. Instead, use `backup` of the program holdfast",
  "acl config debug function latency lolwut memory module monitor object shutdown slowlog":
    "commands to administer or inspect it. Instead, use the flags and the metrics of the port",
};

function byCommand(table: Readonly<Record<string, string>>): ReadonlyMap<string, string> {
  return new Map(Object.entries(table).flatMap(([names, missing]) => names.split(" ").map((name) => [name, missing])));
}

const DATA = byCommand(MISSING);
export const UNSUPPORTED = byCommand({ ...MISSING, ...MISSING_FOR_SERVERS });

export function missingCommand([command = "", ...args]: readonly string[]): string {
  const name = command.toLowerCase();
  const missing = UNSUPPORTED.get(name);
  if (DATA.has(name)) return `NOPERM '${name}' is not offered: this server has no ${missing}`;
  // Clients match on this text, and continue without the command.
  let shown = "";
  for (const arg of args) if (shown.length < 128) shown += `'${arg.slice(0, 128 - shown.length)}' `;
  const advice = missing === undefined ? "" : `(this server has no ${missing})`;
  return `ERR unknown command '${command.slice(0, 128)}', with args beginning with: ${shown}${advice}`;
}
