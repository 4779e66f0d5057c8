// Commands of Redis that the port does not offer, and that change or read data.
//
// Their error begins with NOPERM, because phpredis hides errors that begin with ERR: an application
// would go on as if its data were stored. All other commands are unknown, in Redis's words.

/** What is missing for some commands, and what an application can do. */
const MISSING: Readonly<Record<string, string>> = {
  ["blmpop bzmpop hrandfield lmpop lpos sintercard zdiff zdiffstore zinter zintercard zinterstore zlexcount zmpop zrandmember " +
  "zrangebylex zrangestore zremrangebylex zrevrangebylex zunion zunionstore"]:
    "rare commands for collections. Instead, read the collection, and compute the result",
  "hexpire hexpireat hexpiretime hgetdel hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl":
    "fields that expire. Instead, store a key for each field",
  "xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim":
    "streams. Instead, keep this data in Redis, or follow keys with `watch` of the package holdfast",
  "psubscribe publish pubsub punsubscribe spublish ssubscribe subscribe sunsubscribe unsubscribe":
    "publish and subscribe. Instead, keep messages in Redis, or follow keys with `watch` of the package holdfast",
  "bitcount bitfield bitfield_ro bitop bitpos getbit setbit":
    "bitmaps. Instead, store a key for each bit, or the bits as JSON with SET",
  "geoadd geodist geohash geopos georadius georadiusbymember geosearch geosearchstore pfadd pfcount pfmerge":
    "other types of Redis. Instead, keep this data in Redis",
  "fcall fcall_ro": "Lua functions. Instead, use EVAL",
  "migrate move restore sort sort_ro swapdb":
    "commands that move keys between databases or sort them. Instead, read the keys, and write them with SET",
};

const BY_COMMAND: ReadonlyMap<string, string> = new Map(
  Object.entries(MISSING).flatMap(([names, missing]) => names.split(" ").map((name) => [name, missing])),
);

/** The error for a command that the port does not have. */
export function missingCommand([command = "", ...words]: readonly string[]): string {
  const name = command.toLowerCase();
  const missing = BY_COMMAND.get(name);
  if (missing !== undefined) return `NOPERM '${name}' is not offered: this server has no ${missing}`;
  // Clients check for these words, and continue without the command.
  let shown = "";
  for (const word of words) if (shown.length < 128) shown += `'${word.slice(0, 128 - shown.length)}' `;
  return `ERR unknown command '${command.slice(0, 128)}', with args beginning with: ${shown}`;
}
