// Sorted set commands.
import { parseDouble, parseInteger, parseOptions, type Arg, type Args } from "../arguments.ts";
import { countOf, remove, scanned, sliceOf } from "./collections.ts";
import type { DataCommand, DataCommands } from "./data-command.ts";
import { byScore, type Scored } from "../keyspace/member-order.ts";
import type { WorkingSet } from "../keyspace/working-set.ts";
import { RedisError, type Reply } from "../resp.ts";
import { pairsOf } from "./string.ts";
import { popAny, blocking } from "./blocking.ts";

const RANGE_OPTIONS = { withscores: 0, limit: 2 };

export const SORTED_SET_COMMANDS: DataCommands = {
  zcard: { arity: 2, run: ([key], data) => scoresOf(key, data).size },
  zscore: { arity: 3, run: ([key, member = ""], data) => scoreReply(scoresOf(key, data).get(member)) },
  zmscore: { arity: -3, run: zmscore },
  zrank: { arity: 3, run: rank("asc") },
  zrevrank: { arity: 3, run: rank("desc") },
  zcount: { arity: 4, run: (args, data) => inRange(args, { by: "score" }, data).length },
  zrange: { arity: -4, run: range({}, { ...RANGE_OPTIONS, byscore: 0, bylex: 0, rev: 0 }) },
  zrevrange: { arity: -4, run: range({ order: "desc" }) },
  zrangebyscore: { arity: -4, run: range({ by: "score" }) },
  zrevrangebyscore: { arity: -4, run: range({ by: "score", order: "desc" }) },
  zscan: { arity: -3, run: ([key, ...args], data) => scanned(args, () => sorted(key, data)) },
  zadd: { arity: -4, writes: true, run: zadd },
  zincrby: { arity: 4, writes: true, run: ([key = "", ...args], data) => zadd([key, "incr", ...args], data) },
  zrem: { arity: -3, writes: true, run: (args, data) => remove("zset", args, data) },
  zremrangebyrank: { arity: 4, writes: true, run: removeRange("rank") },
  zremrangebyscore: { arity: 4, writes: true, run: removeRange("score") },
  zpopmin: { arity: -2, writes: true, run: pop("asc") },
  zpopmax: { arity: -2, writes: true, run: pop("desc") },
  bzpopmin: blocking(-3, { type: "zset", keys: "any" }, popAny(pop("asc"))),
  bzpopmax: blocking(-3, { type: "zset", keys: "any" }, popAny(pop("desc"))),
};

type Order = "asc" | "desc";

function scoresOf(key: Arg, data: WorkingSet): Map<string, number> {
  return data.value(key, "zset") ?? new Map<string, number>();
}

function sorted(key: Arg, data: WorkingSet, order: Order = "asc"): readonly Scored[] {
  const entries = byScore(scoresOf(key, data));
  return order === "asc" ? entries : entries.toReversed();
}

function scoreReply(score: number | undefined): Reply {
  return score === undefined ? null : { double: score };
}

/** @throws RedisError also for a number that would become infinite or 0, such as 1e999 */
function scoreOf(arg: string): number {
  const score = parseDouble(arg);
  const isOutOfRange = (score === 0 || !Number.isFinite(score)) && /^[+-]?[0.]*[1-9]/.test(arg);
  if (isOutOfRange) throw new RedisError("ERR value is not a valid float");
  return score === 0 ? 0 : score; // JSON has no -0
}

/** As in Redis, an empty bound is 0, and spaces may precede a number. @throws RedisError */
function boundOf(arg: string): number {
  const number = arg.replace(/^\(/, "");
  return number === "" ? 0 : parseDouble(number.trimStart(), "ERR min or max is not a float");
}

function zmscore([key, ...members]: Args, data: WorkingSet): Reply {
  const scores = scoresOf(key, data);
  return members.map((member) => scoreReply(scores.get(member)));
}

function rank(order: Order): DataCommand["run"] {
  return ([key, wanted], data) => {
    const found = sorted(key, data, order).findIndex(([member]) => member === wanted);
    return found < 0 ? null : found;
  };
}

interface Range {
  readonly by?: "rank" | "score" | undefined;
  /** With `desc`, the upper bound also comes first in the arguments. */
  readonly order?: Order | undefined;
  /** Offset and count. A negative count means all. */
  readonly limit?: readonly number[] | undefined;
}

/** `key from to` */
function inRange([key, from = "", to = ""]: Args, { by, order, limit = [0, -1] }: Range, data: WorkingSet): Scored[] {
  if (by !== "score") return sliceOf(from, to)(sorted(key, data, order));
  const isInside = order === "desc" ? betweenScores(to, from) : betweenScores(from, to);
  const [offset = 0, count = 0] = limit;
  const found = sorted(key, data, order).filter(isInside);
  return offset < 0 ? [] : found.slice(offset, count < 0 ? undefined : offset + count);
}

function betweenScores(low: string, high: string): (entry: Scored) => boolean {
  const [min = 0, max = 0] = [low, high].map(boundOf);
  const [isAbove, isBelow] = [low, high].map((arg) => arg.startsWith("("));
  return ([, score]) => (isAbove ? score > min : score >= min) && (isBelow ? score < max : score <= max);
}

/** `key from to [BYSCORE] [REV] [LIMIT offset count] [WITHSCORES]` */
function range(kind: Range, known: Readonly<Record<string, number>> = RANGE_OPTIONS): DataCommand["run"] {
  return ([key = "", from = "", to = "", ...args], data) => {
    const options = parseOptions(args, known);
    const limit = options["limit"]?.map((arg) => Number(parseInteger(arg)));
    const { by = options["byscore"] && "score", order = options["rev"] && "desc" } = kind;
    if (options["bylex"]) throw new RedisError("NOPERM BYLEX is not offered: read the sorted set, and filter it");
    if (limit && limit[1] !== -1 && by === undefined)
      throw new RedisError("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
    const entries = inRange([key, from, to], { by, order, limit }, data);
    return options["withscores"] ? pairs(entries) : entries.map(([member]) => member);
  };
}

function pairs(entries: readonly Scored[]) {
  return { pairs: entries.map(([member, score]) => [member, { double: score }] as const) };
}

function removeRange(by: "rank" | "score"): DataCommand["run"] {
  return (args, data) => removeAll(args[0], inRange(args, { by }, data), data);
}

function removeAll(key = "", entries: readonly Scored[], data: WorkingSet): number {
  return remove("zset", [key, ...entries.map(([member]) => member)], data);
}

/** `ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member …` */
function zadd([key, ...words]: Args, data: WorkingSet): Reply {
  const flags = new Set<string>();
  let at = 0;
  while (/^(?:nx|xx|gt|lt|ch|incr)$/i.test(words[at] ?? "")) flags.add((words[at++] ?? "").toLowerCase());
  const args = words.slice(at);
  const [nx, xx, gt, lt, ch, incr] = ["nx", "xx", "gt", "lt", "ch", "incr"].map((name) => flags.has(name));
  if (args.length === 0 || args.length % 2 !== 0) throw new RedisError("ERR syntax error");
  if (nx && xx) throw new RedisError("ERR XX and NX options at the same time are not compatible");
  if ((gt && lt) || (nx && (gt || lt)))
    throw new RedisError("ERR GT, LT, and/or NX options at the same time are not compatible");
  if (incr && args.length > 2) throw new RedisError("ERR INCR option supports a single increment-element pair");
  const changes = pairsOf(args, "zadd").map(([score, member]) => [member, scoreOf(score)] as const);
  const scores = scoresOf(key, data);
  let [added, updated] = [0, 0];
  for (const [member, wanted] of changes) {
    const before = scores.get(member);
    const score = incr ? (before ?? 0) + wanted : wanted;
    const isSkipped = before === undefined ? xx : nx || (gt && score <= before) || (lt && score >= before);
    if (isSkipped && incr) return null;
    if (isSkipped || score === before) continue;
    if (Number.isNaN(score)) throw new RedisError("ERR resulting score is not a number (NaN)");
    scores.set(member, score);
    if (before === undefined) added++;
    else updated++;
  }
  if (added + updated > 0) data.replace(key, scores);
  if (incr) return scoreReply(scores.get(changes[0]?.[0] ?? ""));
  return ch ? added + updated : added;
}

/** `ZPOPMIN key [count]` */
function pop(order: Order): DataCommand["run"] {
  return ([key, arg, ...more], data) => {
    if (more.length > 0) throw new RedisError("ERR syntax error");
    const count = arg === undefined ? 1 : countOf(arg);
    const taken = sorted(key, data, order).slice(0, count);
    removeAll(key, taken, data);
    return arg === undefined ? pairs(taken).pairs.flat() : pairs(taken);
  };
}
