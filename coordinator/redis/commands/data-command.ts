// The shape of a data command: one that needs nothing but its keys, such as GET or ZADD. It runs
// the same way for a client, within EXEC and in a Lua script.
import type { Args } from "../arguments.ts";
import type { Type } from "../keyspace/values.ts";
import type { WorkingSet } from "../keyspace/working-set.ts";
import type { Reply } from "../resp.ts";

/**
 * Redis's key specification: the positions of the first and the last key (negative from the end),
 * and the step. Or a function that finds the keys, and tolerates invalid arguments.
 */
export type KeySpec = readonly [first: number, last: number, step: number] | ((args: Args) => Args);
export const FIRST = [1, 1, 1] as const;
export const FIRST_TWO = [1, 2, 1] as const;
export const ALL = [1, -1, 1] as const;
export const EVERY_SECOND = [1, -1, 2] as const;

export function keysIn(args: Args, keys: KeySpec = FIRST): Args {
  if (typeof keys === "function") return keys(args);
  const [first, last, step] = keys;
  if (first === 0) return [];
  const end = last < 0 ? args.length + last : last - 1;
  return args.filter((_arg, at) => at >= first - 1 && at <= end && (at - first + 1) % step === 0);
}

/** For keys that follow a `numkeys` argument, as in `EVAL script 2 a b`. */
export function countedKeys(at = 0) {
  return (args: Args): Args => args.slice(at + 1, at + 1 + Math.max(0, Number(args[at]) || 0));
}

/** What a command waits for: a collection of a type, in any of its keys or in the first. */
export interface BlocksOn {
  readonly type: Type;
  readonly keys: "any" | "first";
}

export interface DataCommand {
  /** As in Redis: includes the command name, and is negative for a minimum. */
  readonly arity: number;
  /** Default: the first argument. */
  readonly keys?: KeySpec;
  /** Changes keys, so the read token is not enough. */
  readonly writes?: boolean;
  /** Set for a blocking command (blocking.ts). */
  readonly blocksOn?: BlocksOn;
  /** @throws RedisError, and has then changed nothing */
  readonly run: (args: Args, data: WorkingSet) => Reply;
}

export type DataCommands = Readonly<Record<string, DataCommand>>;

export function hasArity(arity: number, count: number): boolean {
  return arity > 0 ? count === arity : count >= -arity;
}
