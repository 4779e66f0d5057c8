// Commands for sorted sets: members with a score each. Those with the same score are in the order
// of their bytes.
import { integerOf, optionsIn, type Word, type Words } from "../arguments.ts";
import { countOf, remove, scanned, slice } from "./collections.ts";
import type { DataCommand, DataCommands, Draft } from "../keyspace/working-set.ts";
import { RedisError, type Reply } from "../resp.ts";
import { pairsOf } from "./string.ts";
import { popAny, waiting } from "./blocking.ts";

const RANGE_OPTIONS = { withscores: 0, limit: 2 };

export const SORTED_SET_COMMANDS: DataCommands = {
  zcard: { arity: 2, run: ([key], draft) => scoresOf(key, draft).size },
  zscore: { arity: 3, run: ([key, member = ""], draft) => shown(scoresOf(key, draft).get(member)) },
  zmscore: { arity: -3, run: zmscore },
  zrank: { arity: 3, run: rank("up") },
  zrevrank: { arity: 3, run: rank("down") },
  zcount: { arity: 4, run: (words, draft) => inRange(words, { by: "score" }, draft).length },
  zrange: { arity: -4, run: range({}, { ...RANGE_OPTIONS, byscore: 0, rev: 0 }) },
  zrevrange: { arity: -4, run: range({ order: "down" }) },
  zrangebyscore: { arity: -4, run: range({ by: "score" }) },
  zrevrangebyscore: { arity: -4, run: range({ by: "score", order: "down" }) },
  zscan: { arity: -3, run: ([key, ...words], draft) => scanned(words, sorted(key, draft)) },
  zadd: { arity: -4, writes: true, run: zadd },
  zincrby: { arity: 4, writes: true, run: ([key = "", ...words], draft) => zadd([key, "incr", ...words], draft) },
  zrem: { arity: -3, writes: true, run: (words, draft) => remove("zset", words, draft) },
  zremrangebyrank: { arity: 4, writes: true, run: removeRange("rank") },
  zremrangebyscore: { arity: 4, writes: true, run: removeRange("score") },
  zpopmin: { arity: -2, writes: true, run: pop("up") },
  zpopmax: { arity: -2, writes: true, run: pop("down") },
  bzpopmin: waiting(-3, "any", popAny(pop("up"))),
  bzpopmax: waiting(-3, "any", popAny(pop("down"))),
};

type Entry = readonly [member: string, score: number];
/** `up`: the lowest score comes first. */
type Order = "up" | "down";

function scoresOf(key: Word, draft: Draft): Map<string, number> {
  return draft.value(key, "zset") ?? new Map<string, number>();
}

function sorted(key: Word, draft: Draft, order: Order = "up"): Entry[] {
  const entries = [...scoresOf(key, draft)].sort(([a, x], [b, y]) => (x === y ? (a < b ? -1 : 1) : x < y ? -1 : 1));
  return order === "up" ? entries : entries.reverse();
}

function shown(score: number | undefined): Reply {
  return score === undefined ? null : { double: score };
}

const FLOAT = /^[+-]?(?:inf(?:inity)?|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)$/i;

/** @throws RedisError */
function scoreOf(word: string, error = "ERR value is not a valid float"): number {
  if (!FLOAT.test(word)) throw new RedisError(error);
  return /inf/i.test(word) ? (word.startsWith("-") ? -Infinity : Infinity) : Number(word);
}

function zmscore([key, ...members]: Words, draft: Draft): Reply {
  const scores = scoresOf(key, draft);
  return members.map((member) => shown(scores.get(member)));
}

function rank(order: Order): DataCommand["run"] {
  return ([key, wanted], draft) => {
    const found = sorted(key, draft, order).findIndex(([member]) => member === wanted);
    return found < 0 ? null : found;
  };
}

/** Which members a command is about. */
interface Range {
  readonly by?: "rank" | "score" | undefined;
  /** `down`: the upper end comes first in the arguments, too. */
  readonly order?: Order | undefined;
  /** The offset and the number of members. A negative number: all. */
  readonly limit?: readonly number[] | undefined;
}

/** `key from to` */
function inRange([key, from = "", to = ""]: Words, { by, order, limit = [0, -1] }: Range, draft: Draft): Entry[] {
  if (by !== "score") return slice(sorted(key, draft, order), from, to);
  const isInside = order === "down" ? betweenScores(to, from) : betweenScores(from, to);
  const [offset = 0, count = 0] = limit;
  const found = sorted(key, draft, order).filter(isInside);
  return offset < 0 ? [] : found.slice(offset, count < 0 ? undefined : offset + count);
}

function betweenScores(low: string, high: string): (entry: Entry) => boolean {
  const [min = 0, max = 0] = [low, high].map((word) =>
    scoreOf(word.replace(/^\(/, ""), "ERR min or max is not a float"),
  );
  const [isAbove, isBelow] = [low, high].map((word) => word.startsWith("("));
  return ([, score]) => (isAbove ? score > min : score >= min) && (isBelow ? score < max : score <= max);
}

/** `key from to [BYSCORE] [REV] [LIMIT offset count] [WITHSCORES]` */
function range(kind: Range, known: Readonly<Record<string, number>> = RANGE_OPTIONS): DataCommand["run"] {
  return ([key = "", from = "", to = "", ...words], draft) => {
    const options = optionsIn(words, known);
    const limit = options["limit"]?.map((word) => Number(integerOf(word)));
    const { by = options["byscore"] && "score", order = options["rev"] && "down" } = kind;
    if (limit && by === undefined)
      throw new RedisError("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
    const entries = inRange([key, from, to], { by, order, limit }, draft);
    return options["withscores"] ? pairs(entries) : entries.map(([member]) => member);
  };
}

function pairs(entries: readonly Entry[]) {
  return { pairs: entries.map(([member, score]) => [member, { double: score }] as const) };
}

function removeRange(by: "rank" | "score"): DataCommand["run"] {
  return (words, draft) => removeAll(words[0], inRange(words, { by }, draft), draft);
}

function removeAll(key = "", entries: readonly Entry[], draft: Draft): number {
  return remove("zset", [key, ...entries.map(([member]) => member)], draft);
}

/** `ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member …` */
function zadd([key, ...words]: Words, draft: Draft): Reply {
  const flags = new Set<string>();
  while (/^(?:nx|xx|gt|lt|ch|incr)$/i.test(words[0] ?? "")) flags.add((words.shift() ?? "").toLowerCase());
  const [nx, xx, gt, lt, ch, incr] = ["nx", "xx", "gt", "lt", "ch", "incr"].map((name) => flags.has(name));
  if (words.length === 0 || words.length % 2 !== 0) throw new RedisError("ERR syntax error");
  if (nx && xx) throw new RedisError("ERR XX and NX options at the same time are not compatible");
  if ((gt && lt) || (nx && (gt || lt)))
    throw new RedisError("ERR GT, LT, and/or NX options at the same time are not compatible");
  if (incr && words.length > 2) throw new RedisError("ERR INCR option supports a single increment-element pair");
  const changes = pairsOf(words, "zadd").map(([score, member]) => [member, scoreOf(score)] as const);
  const scores = scoresOf(key, draft);
  let [added, updated] = [0, 0];
  for (const [member, wanted] of changes) {
    const before = scores.get(member);
    const score = incr ? (before ?? 0) + wanted : wanted;
    if (Number.isNaN(score)) throw new RedisError("ERR resulting score is not a number (NaN)");
    const isKept =
      before === undefined ? xx : nx || score === before || (gt && score < before) || (lt && score > before);
    if (incr && isKept && score !== before) return null;
    if (isKept) continue;
    scores.set(member, score);
    if (before === undefined) added++;
    else updated++;
  }
  if (added + updated > 0) draft.replace(key, scores);
  if (incr) return shown(scores.get(changes[0]?.[0] ?? ""));
  return ch ? added + updated : added;
}

/** `ZPOPMIN key [count]` */
function pop(order: Order): DataCommand["run"] {
  return ([key, word, ...more], draft) => {
    if (more.length > 0) throw new RedisError("ERR syntax error");
    const count = word === undefined ? 1 : countOf(word);
    const taken = sorted(key, draft, order).slice(0, count);
    removeAll(key, taken, draft);
    return word === undefined ? pairs(taken).pairs.flat() : pairs(taken);
  };
}
