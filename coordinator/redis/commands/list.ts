// Commands for lists.
import { choiceOf, integerOf, type Word, type Words } from "../arguments.ts";
import { countOf, slice } from "./collections.ts";
import { FIRST_TWO, type DataCommand, type DataCommands, type Draft } from "../keyspace/working-set.ts";
import { OK } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import { popAny, waiting } from "./blocking.ts";

export const LIST_COMMANDS: DataCommands = {
  llen: { arity: 2, run: ([key], draft) => itemsOf(key, draft).length },
  lindex: { arity: 3, run: ([key, index], draft) => itemsOf(key, draft).at(Number(integerOf(index))) ?? null },
  lrange: { arity: 4, run: ([key, from, to], draft) => slice(itemsOf(key, draft), from, to) },
  lpush: { arity: -3, writes: true, run: push("left") },
  rpush: { arity: -3, writes: true, run: push("right") },
  lpushx: { arity: -3, writes: true, run: push("left", true) },
  rpushx: { arity: -3, writes: true, run: push("right", true) },
  lpop: { arity: -2, writes: true, run: pop("left") },
  rpop: { arity: -2, writes: true, run: pop("right") },
  blpop: waiting(-3, "any", popAny(pop("left"))),
  brpop: waiting(-3, "any", popAny(pop("right"))),
  lset: { arity: 4, writes: true, run: lset },
  linsert: { arity: 5, writes: true, run: linsert },
  lrem: { arity: 4, writes: true, run: lrem },
  ltrim: { arity: 4, writes: true, run: ltrim },
  lmove: { arity: 5, keys: FIRST_TWO, writes: true, run: (words, draft) => move(words, words.slice(2), draft) },
  rpoplpush: { arity: 3, keys: FIRST_TWO, writes: true, run: (keys, draft) => move(keys, ["right", "left"], draft) },
  blmove: waiting(6, "first", (words, draft) => move(words, words.slice(2), draft)),
  brpoplpush: waiting(4, "first", (keys, draft) => move(keys, ["right", "left"], draft)),
};

type Side = "left" | "right";

function itemsOf(key: Word, draft: Draft): readonly string[] {
  return draft.value(key, "list") ?? [];
}

function replace(key: Word, items: string[], draft: Draft): number {
  draft.replace(key, items);
  return items.length;
}

function push(side: Side, mustExist = false): DataCommand["run"] {
  return ([key, ...words], draft) => {
    const items = itemsOf(key, draft);
    if (mustExist && items.length === 0) return 0;
    return replace(key, side === "left" ? [...words.toReversed(), ...items] : [...items, ...words], draft);
  };
}

/** `LPOP key [count]` */
function pop(side: Side): DataCommand["run"] {
  return ([key, word, ...more], draft) => {
    if (more.length > 0) throw new RedisError(`ERR wrong number of arguments for '${side.charAt(0)}pop' command`);
    const count = word === undefined ? 1 : countOf(word);
    const items = [...itemsOf(key, draft)];
    if (items.length === 0) return null;
    const taken = side === "left" ? items.splice(0, count) : items.splice(Math.max(0, items.length - count)).reverse();
    if (taken.length > 0) draft.replace(key, items);
    return word === undefined ? (taken[0] ?? null) : taken;
  };
}

function lset([key, word, value = ""]: Words, draft: Draft): Reply {
  const items = itemsOf(key, draft);
  const index = Number(integerOf(word));
  if (items.length === 0) throw new RedisError("ERR no such key");
  if (items.at(index) === undefined) throw new RedisError("ERR index out of range");
  draft.replace(key, items.with(index, value));
  return OK;
}

/** `LINSERT key (BEFORE | AFTER) pivot item` */
function linsert([key, place, pivot = "", item = ""]: Words, draft: Draft): Reply {
  const offset = choiceOf(place, "before", "after") === "after" ? 1 : 0;
  const items = itemsOf(key, draft);
  const found = items.indexOf(pivot);
  if (found < 0) return items.length === 0 ? 0 : -1;
  return replace(key, items.toSpliced(found + offset, 0, item), draft);
}

/** A negative count removes the last ones, and 0 all. */
function lrem([key, word, value]: Words, draft: Draft): Reply {
  const count = Number(integerOf(word));
  const items = itemsOf(key, draft);
  let left = Math.abs(count) || Infinity;
  const keep = (each: string): boolean => each !== value || --left < 0;
  const kept = count < 0 ? items.toReversed().filter(keep).toReversed() : items.filter(keep);
  if (kept.length < items.length) draft.replace(key, kept);
  return items.length - kept.length;
}

function ltrim([key, from, to]: Words, draft: Draft): Reply {
  const items = itemsOf(key, draft);
  const kept = slice(items, from, to);
  if (kept.length < items.length) draft.replace(key, kept);
  return OK;
}

function move([from = "", to = ""]: Words, sides: Words, draft: Draft): Reply {
  const [out = "left", into = "left"] = sides.map((side) => choiceOf(side, "left", "right"));
  itemsOf(to, draft); // throws if it is no list
  const item = pop(out)([from], draft);
  if (typeof item === "string") push(into)([to, item], draft);
  return item;
}
