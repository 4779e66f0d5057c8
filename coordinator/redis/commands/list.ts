// List commands.
import { parseChoice, parseInteger, type Arg, type Args } from "../arguments.ts";
import { countOf, sliceOf } from "./collections.ts";
import { FIRST_TWO, type DataCommand, type DataCommands } from "./data-command.ts";
import type { WorkingSet } from "../keyspace/working-set.ts";
import { OK } from "../replies.ts";
import { NULL_ARRAY, RedisError, type Reply } from "../resp.ts";
import { popAny, blocking } from "./blocking.ts";

export const LIST_COMMANDS: DataCommands = {
  llen: { arity: 2, run: ([key], data) => itemsOf(key, data).length },
  lindex: { arity: 3, run: lindex },
  lrange: { arity: 4, run: ([key, from, to], data) => sliceOf(from, to)(itemsOf(key, data)) },
  lpush: { arity: -3, writes: true, run: push("left") },
  rpush: { arity: -3, writes: true, run: push("right") },
  lpushx: { arity: -3, writes: true, run: push("left", true) },
  rpushx: { arity: -3, writes: true, run: push("right", true) },
  lpop: { arity: -2, writes: true, run: pop("left") },
  rpop: { arity: -2, writes: true, run: pop("right") },
  blpop: blocking(-3, { type: "list", keys: "any" }, popAny(pop("left"))),
  brpop: blocking(-3, { type: "list", keys: "any" }, popAny(pop("right"))),
  lset: { arity: 4, writes: true, run: lset },
  linsert: { arity: 5, writes: true, run: linsert },
  lrem: { arity: 4, writes: true, run: lrem },
  ltrim: { arity: 4, writes: true, run: ltrim },
  lmove: { arity: 5, keys: FIRST_TWO, writes: true, run: (args, data) => move(args, args.slice(2), data) },
  rpoplpush: { arity: 3, keys: FIRST_TWO, writes: true, run: (keys, data) => move(keys, ["right", "left"], data) },
  blmove: blocking(6, { type: "list", keys: "first" }, (args, data) => move(args, args.slice(2), data)),
  brpoplpush: blocking(4, { type: "list", keys: "first" }, (keys, data) => move(keys, ["right", "left"], data)),
};

type Side = "left" | "right";

function itemsOf(key: Arg, data: WorkingSet): readonly string[] {
  return data.value(key, "list") ?? [];
}

function replace(key: Arg, items: string[], data: WorkingSet): number {
  data.replace(key, items);
  return items.length;
}

function push(side: Side, mustExist = false): DataCommand["run"] {
  return ([key, ...args], data) => {
    const items = itemsOf(key, data);
    if (mustExist && items.length === 0) return 0;
    return replace(key, side === "left" ? [...args.toReversed(), ...items] : [...items, ...args], data);
  };
}

/** `LPOP key [count]` */
function pop(side: Side): DataCommand["run"] {
  return ([key, arg, ...more], data) => {
    if (more.length > 0) throw new RedisError(`ERR wrong number of arguments for '${side.charAt(0)}pop' command`);
    const count = arg === undefined ? 1 : countOf(arg);
    const items = [...itemsOf(key, data)];
    if (items.length === 0) return arg === undefined ? null : NULL_ARRAY;
    const taken = side === "left" ? items.splice(0, count) : items.splice(Math.max(0, items.length - count)).reverse();
    if (taken.length > 0) data.replace(key, items);
    return arg === undefined ? (taken[0] ?? null) : taken;
  };
}

function lindex([key, index]: Args, data: WorkingSet): Reply {
  return data.value(key, "list")?.at(Number(parseInteger(index))) ?? null;
}

function lset([key, arg, value = ""]: Args, data: WorkingSet): Reply {
  const items = itemsOf(key, data);
  if (items.length === 0) throw new RedisError("ERR no such key");
  const index = Number(parseInteger(arg));
  if (items.at(index) === undefined) throw new RedisError("ERR index out of range");
  data.replace(key, items.with(index, value));
  return OK;
}

/** `LINSERT key (BEFORE | AFTER) pivot item` */
function linsert([key, place, pivot = "", item = ""]: Args, data: WorkingSet): Reply {
  const offset = parseChoice(place, "before", "after") === "after" ? 1 : 0;
  const items = itemsOf(key, data);
  const found = items.indexOf(pivot);
  if (found < 0) return items.length === 0 ? 0 : -1;
  return replace(key, items.toSpliced(found + offset, 0, item), data);
}

/** A negative count removes from the tail, and 0 removes all matches. */
function lrem([key, arg, value]: Args, data: WorkingSet): Reply {
  const count = Number(parseInteger(arg));
  const items = itemsOf(key, data);
  let left = Math.abs(count) || Infinity;
  const keep = (each: string): boolean => each !== value || --left < 0;
  const kept = count < 0 ? items.toReversed().filter(keep).toReversed() : items.filter(keep);
  if (kept.length < items.length) data.replace(key, kept);
  return items.length - kept.length;
}

function ltrim([key, from, to]: Args, data: WorkingSet): Reply {
  const slice = sliceOf(from, to);
  const items = itemsOf(key, data);
  const kept = slice(items);
  if (kept.length < items.length) data.replace(key, kept);
  return OK;
}

function move([from = "", to = ""]: Args, sides: Args, data: WorkingSet): Reply {
  const [out = "left", into = "left"] = sides.map((side) => parseChoice(side, "left", "right"));
  const item = itemsOf(from, data).at(out === "left" ? 0 : -1);
  if (item === undefined) return null;
  if (from === to && out === into) return item;
  // The push comes first: it checks the type, and a list that is never empty keeps its expiry.
  push(into)([to, item], data);
  return pop(out)([from], data);
}
