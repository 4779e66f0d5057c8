// Generic commands for keys of any type: existence, deletion, renaming, copying and expiry.
import { type Lifetime, parseExpire, parseOptions, type TimeUnit, type Args } from "../arguments.ts";
import { ALL, FIRST_TWO, type DataCommand, type DataCommands } from "./data-command.ts";
import { type WorkingSet, remainingMs } from "../keyspace/working-set.ts";
import { OK } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import { type Expiry, typeOf } from "../keyspace/values.ts";

export const KEY_COMMANDS: DataCommands = {
  exists: { arity: -2, keys: ALL, run: count },
  touch: { arity: -2, keys: ALL, run: count },
  type: { arity: 2, run: type },
  del: { arity: -2, keys: ALL, writes: true, run: del },
  unlink: { arity: -2, keys: ALL, writes: true, run: del },
  delex: { arity: -2, writes: true, run: delex },
  rename: { arity: 3, keys: FIRST_TWO, writes: true, run: rename },
  renamenx: { arity: 3, keys: FIRST_TWO, writes: true, run: renamenx },
  copy: { arity: -3, keys: FIRST_TWO, writes: true, run: copy },
  ttl: { arity: 2, run: timeOf((expiry) => Math.round(remainingMs(expiry) / 1_000)) },
  pttl: { arity: 2, run: timeOf(remainingMs) },
  expiretime: { arity: 2, run: timeOf((expiry) => Math.round(expiryTimeOf(expiry) / 1_000)) },
  pexpiretime: { arity: 2, run: timeOf(expiryTimeOf) },
  expire: { arity: -3, writes: true, run: expireIn("ex", "expire") },
  pexpire: { arity: -3, writes: true, run: expireIn("px", "pexpire") },
  expireat: { arity: -3, writes: true, run: expireIn("exat", "expireat") },
  pexpireat: { arity: -3, writes: true, run: expireIn("pxat", "pexpireat") },
  persist: { arity: 2, writes: true, run: persist },
};

function count(keys: Args, data: WorkingSet): Reply {
  return keys.filter((key) => data.get(key) !== undefined).length;
}

function type([key]: Args, data: WorkingSet): Reply {
  const item = data.get(key);
  return { status: item === undefined ? "none" : typeOf(item.value) };
}

function del(keys: Args, data: WorkingSet): Reply {
  const found = new Set(keys.filter((key) => data.get(key) !== undefined));
  for (const key of found) data.put(key, undefined);
  return found.size;
}

/** `DELEX key [IFEQ value]` */
function delex([key = "", ...args]: Args, data: WorkingSet): Reply {
  const { ifeq } = parseOptions(args, { ifeq: 1 });
  return ifeq === undefined || data.value(key, "string") === ifeq[0] ? del([key], data) : 0;
}

function rename([from, to]: Args, data: WorkingSet): Reply {
  if (data.get(from) === undefined) throw new RedisError("ERR no such key");
  if (from !== to) data.move(from, to);
  return OK;
}

function renamenx(args: Args, data: WorkingSet): Reply {
  if (args.every((key) => data.get(key) !== undefined)) return 0;
  rename(args, data);
  return 1;
}

/** `COPY source destination [REPLACE]` */
function copy([from, to, ...args]: Args, data: WorkingSet): Reply {
  const { replace, db } = parseOptions(args, { replace: 0, db: 1 });
  if (db) throw new RedisError("NOPERM COPY works within one database: read the key, and write it there");
  if (from === to) throw new RedisError("ERR source and destination objects are the same");
  const item = data.get(from);
  if (item === undefined || (!replace && data.get(to) !== undefined)) return 0;
  data.putDerived(to, structuredClone(item)); // later commands may change one of the two
  return 1;
}

/** TTL and its variants: -2 if the key does not exist, -1 if it never expires. */
function timeOf(time: (expiry: Expiry) => number): DataCommand["run"] {
  return ([key], data) => {
    const item = data.get(key);
    if (item === undefined) return -2;
    return remainingMs(item) === Infinity ? -1 : time(item);
  };
}

/** Unix time in ms. */
function expiryTimeOf(expiry: Expiry): number {
  return expiry.expiresAt === undefined ? Date.now() + remainingMs(expiry) : Number(expiry.expiresAt);
}

/** `EXPIRE key time [NX | XX | GT | LT]`, with the time in the given unit. */
function expireIn(unit: TimeUnit, name: string): DataCommand["run"] {
  return ([key, time, ...conditions], data) => {
    const holds = conditionOf(conditions);
    const lifetime = parseExpire(unit, time, name);
    const item = data.get(key);
    if (item === undefined || !holds(item, lifetime)) return 0;
    data.put(key, { value: item.value, ...lifetime });
    return 1;
  };
}

/** For GT and LT, a key without an expiry has an infinite TTL. @throws RedisError */
function conditionOf(args: Args): (item: Expiry, lifetime: Lifetime) => boolean {
  const names = args.map((arg) => arg.toLowerCase());
  const [nx, xx, gt, lt] = ["nx", "xx", "gt", "lt"].map((name) => names.includes(name));
  const unknown = args.find((_arg, index) => !["nx", "xx", "gt", "lt"].includes(names[index] ?? ""));
  if (unknown !== undefined) throw new RedisError(`ERR Unsupported option ${unknown}`);
  if (nx && (xx || gt || lt))
    throw new RedisError("ERR NX and XX, GT or LT options at the same time are not compatible");
  if (gt && lt) throw new RedisError("ERR GT and LT options at the same time are not compatible");
  return (item, lifetime) => {
    const isPersistent = remainingMs(item) === Infinity;
    const laterMs =
      "ttlMs" in lifetime ? lifetime.ttlMs - remainingMs(item) : Number(lifetime.expiresAt) - expiryTimeOf(item);
    return (!nx || isPersistent) && (!xx || !isPersistent) && (!gt || laterMs > 0) && (!lt || laterMs < 0);
  };
}

function persist([key]: Args, data: WorkingSet): Reply {
  const item = data.get(key);
  if (item === undefined || remainingMs(item) === Infinity) return 0;
  data.put(key, { value: item.value });
  return 1;
}
