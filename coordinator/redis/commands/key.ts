// Commands for keys, whatever they have: existence, copies and expiry.
import { type Lifetime, newLifetime, optionsIn, type TimeUnit, type Words } from "../arguments.ts";
import { ALL, FIRST_TWO, type DataCommand, type DataCommands, type Draft, leftMs } from "../keyspace/working-set.ts";
import { oldForm } from "../keyspace/legacy-encodings.ts";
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
  ttl: { arity: 2, run: timeOf((expiry) => Math.round(leftMs(expiry) / 1_000)) },
  pttl: { arity: 2, run: timeOf(leftMs) },
  expiretime: { arity: 2, run: timeOf((expiry) => Math.round(endOf(expiry) / 1_000)) },
  pexpiretime: { arity: 2, run: timeOf(endOf) },
  expire: { arity: -3, writes: true, run: expireIn("ex", "expire") },
  pexpire: { arity: -3, writes: true, run: expireIn("px", "pexpire") },
  expireat: { arity: -3, writes: true, run: expireIn("exat", "expireat") },
  pexpireat: { arity: -3, writes: true, run: expireIn("pxat", "pexpireat") },
  persist: { arity: 2, writes: true, run: persist },
};

function count(keys: Words, draft: Draft): Reply {
  return keys.filter((key) => draft.get(key) !== undefined).length;
}

function type([key]: Words, draft: Draft): Reply {
  const item = draft.get(key);
  return { status: item === undefined ? "none" : typeOf(oldForm(item, "zset") ?? item.value) };
}

function del(keys: Words, draft: Draft): Reply {
  const found = new Set(keys.filter((key) => draft.get(key) !== undefined));
  for (const key of found) draft.put(key, undefined);
  return found.size;
}

/** `DELEX key [IFEQ value]` */
function delex([key = "", ...words]: Words, draft: Draft): Reply {
  const { ifeq } = optionsIn(words, { ifeq: 1 });
  return ifeq === undefined || draft.value(key, "string") === ifeq[0] ? del([key], draft) : 0;
}

function rename([from, to]: Words, draft: Draft): Reply {
  const item = draft.get(from);
  if (item === undefined) throw new RedisError("ERR no such key");
  draft.put(from, undefined);
  draft.put(to, item);
  return OK;
}

function renamenx(words: Words, draft: Draft): Reply {
  if (words.every((key) => draft.get(key) !== undefined)) return 0;
  rename(words, draft);
  return 1;
}

/** `COPY source destination [REPLACE]` */
function copy([from, to, ...words]: Words, draft: Draft): Reply {
  const { replace, db } = optionsIn(words, { replace: 0, db: 1 });
  if (db) throw new RedisError("NOPERM COPY works within one database: read the key, and write it there");
  if (from === to) throw new RedisError("ERR source and destination objects are the same");
  const item = draft.get(from);
  if (item === undefined || (!replace && draft.get(to) !== undefined)) return 0;
  draft.put(to, structuredClone(item)); // later commands may change one of the two
  return 1;
}

/** A command that returns a time of a key: -2 if the key does not exist, -1 if it never expires. */
function timeOf(time: (expiry: Expiry) => number): DataCommand["run"] {
  return ([key], draft) => {
    const item = draft.get(key);
    if (item === undefined) return -2;
    return leftMs(item) === Infinity ? -1 : time(item);
  };
}

/** In ms since 1970. */
function endOf(expiry: Expiry): number {
  return expiry.expiresAt === undefined ? Date.now() + leftMs(expiry) : Number(expiry.expiresAt);
}

/** `EXPIRE key time [NX | XX | GT | LT]`, with the time in the given unit. */
function expireIn(unit: TimeUnit, name: string): DataCommand["run"] {
  return ([key, time, ...conditions], draft) => {
    const holds = conditionOf(conditions);
    const lifetime = newLifetime(unit, time, name);
    const item = draft.get(key);
    if (item === undefined || !holds(item, lifetime)) return 0;
    draft.put(key, { value: item.value, ...lifetime });
    return 1;
  };
}

/** For GT and LT, a key that never expires has the latest time. @throws RedisError */
function conditionOf(words: Words): (item: Expiry, lifetime: Lifetime) => boolean {
  const names = words.map((word) => word.toLowerCase());
  const [nx, xx, gt, lt] = ["nx", "xx", "gt", "lt"].map((name) => names.includes(name));
  const unknown = words.find((_word, index) => !["nx", "xx", "gt", "lt"].includes(names[index] ?? ""));
  if (unknown !== undefined) throw new RedisError(`ERR Unsupported option ${unknown}`);
  if (nx && (xx || gt || lt))
    throw new RedisError("ERR NX and XX, GT or LT options at the same time are not compatible");
  if (gt && lt) throw new RedisError("ERR GT and LT options at the same time are not compatible");
  return (item, lifetime) => {
    const isEndless = leftMs(item) === Infinity;
    const laterMs = "ttlMs" in lifetime ? lifetime.ttlMs - leftMs(item) : Number(lifetime.expiresAt) - endOf(item);
    return (!nx || isEndless) && (!xx || !isEndless) && (!gt || laterMs > 0) && (!lt || laterMs < 0);
  };
}

function persist([key]: Words, draft: Draft): Reply {
  const item = draft.get(key);
  if (item === undefined || leftMs(item) === Infinity) return 0;
  draft.put(key, { value: item.value });
  return 1;
}
