// The names that Redis, etcd, kubectl and Unix shells have for our commands and options. An error
// for such a name suggests ours.

/** Our command, and its names elsewhere. */
const COMMANDS: Readonly<Record<string, string>> = {
  put: "set mset getset create",
  "put <key> <value> --ttl 30s": "setex psetex",
  "put <key> <value> --if-absent": "setnx",
  get: "mget exists read cat",
  del: "rm unlink",
  scan: "keys list ls",
  incr: "incrby",
  decr: "decrby",
  ttl: "pttl",
  expire: "pexpire lease",
  watch: "subscribe psubscribe monitor",
  "stream add": "xadd",
  "stream read": "xread xrange xrevrange tail",
  atomic: "multi txn begin transaction",
  commit: "exec",
  cancel: "discard rollback",
  export: "dump",
  "./runtime backup <folder>": "backup save bgsave snapshot",
  import: "load",
  status: "info ping health endpoint cluster",
  nodes: "member members",
  stats: "dbsize",
  metrics: "top",
  where: "describe",
  help: "h man",
  exit: "q bye",
  "./runtime up": "up start",
  "./runtime down": "down stop shutdown",
  "./runtime follow": "follow",
  "./runtime recover": "recover",
  "./runtime --version": "version",
};

const OPTIONS: Readonly<Record<string, string>> = {
  ttl: "ex px expire expiry lease",
  "if-absent": "nx",
  limit: "count n",
  after: "since from",
  last: "tail",
  raw: "print-value-only",
  json: "o output w write-out format",
  connect: "endpoints endpoint server host h port p address url",
};

/** What to type instead of a name that another tool has for a command. */
export function commandMeant(name: string): string | undefined {
  return meant(name, COMMANDS);
}

/** The same for an option. Both are without dashes. */
export function optionMeant(name: string): string | undefined {
  return meant(name, OPTIONS);
}

function meant(name: string, table: Readonly<Record<string, string>>): string | undefined {
  return Object.keys(table).find((ours) => table[ours]?.split(" ").includes(name));
}
