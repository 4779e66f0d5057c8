// Error replies for the data commands of Redis that the port does not support.
//
// They begin with NOPERM, because phpredis hides ERR replies: an application would continue as if
// its data were stored. Any other command gets Redis's "unknown command".

/** The missing feature and a workaround, by command names. */
const MISSING: Readonly<Record<string, string>> = {
  ["blmpop bzmpop hrandfield lmpop lpos sintercard zdiff zdiffstore zinter zintercard zinterstore zlexcount zmpop zrandmember " +
  "zrangebylex zrangestore zremrangebylex zrevrangebylex zunion zunionstore"]:
    "rare commands for collections. Instead, read the collection, and compute the result",
  "hexpire hexpireat hexpiretime hgetdel hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl":
    "fields that expire. Instead, store a key for each field",
  "xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim":
    "streams. Instead, keep this data in Redis, or follow keys with `watch` of the package holdfast",
  "spublish ssubscribe sunsubscribe": "sharded channels. Instead, use PUBLISH and SUBSCRIBE",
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

export function missingCommand([command = "", ...args]: readonly string[]): string {
  const name = command.toLowerCase();
  const missing = BY_COMMAND.get(name);
  if (missing !== undefined) return `NOPERM '${name}' is not offered: this server has no ${missing}`;
  // Clients match on this text, and continue without the command.
  let shown = "";
  for (const arg of args) if (shown.length < 128) shown += `'${arg.slice(0, 128 - shown.length)}' `;
  return `ERR unknown command '${command.slice(0, 128)}', with args beginning with: ${shown}`;
}
