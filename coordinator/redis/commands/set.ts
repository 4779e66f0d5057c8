// Set commands.
import { randomInt } from "node:crypto";
import { parseInteger, type Arg, type Args } from "../arguments.ts";
import { countOf, remove, scanned } from "./collections.ts";
import { ALL, FIRST_TWO, type DataCommand, type DataCommands } from "./data-command.ts";
import type { WorkingSet } from "../keyspace/working-set.ts";
import { RedisError, type Reply } from "../resp.ts";

/** The limit for SRANDMEMBER with a negative count. */
const REPEATED_MAX = 100_000;

/** Changes `members`. Each takes time in proportion to `others`, over all sets of a command. */
type Combine = (members: Set<string>, others: ReadonlySet<string>) => void;

const intersection: Combine = (members, others) => {
  for (const member of members) if (!others.has(member)) members.delete(member);
};
const union: Combine = (members, others) => {
  for (const member of others) members.add(member);
};
const difference: Combine = (members, others) => {
  for (const member of others) members.delete(member);
};

export const SET_COMMANDS: DataCommands = {
  smembers: { arity: 2, run: ([key], data) => new Set(membersOf(key, data)) },
  scard: { arity: 2, run: ([key], data) => membersOf(key, data).size },
  sismember: { arity: 3, run: ([key, member = ""], data) => (membersOf(key, data).has(member) ? 1 : 0) },
  smismember: { arity: -3, run: smismember },
  srandmember: { arity: -2, run: pick(false) },
  sscan: { arity: -3, run: ([key, ...args], data) => scanned(args, () => membersOf(key, data)) },
  sinter: { arity: -2, keys: ALL, run: combined(intersection) },
  sunion: { arity: -2, keys: ALL, run: combined(union) },
  sdiff: { arity: -2, keys: ALL, run: combined(difference) },
  sadd: { arity: -3, writes: true, run: sadd },
  srem: { arity: -3, writes: true, run: (args, data) => remove("set", args, data) },
  spop: { arity: -2, writes: true, run: pick(true) },
  smove: { arity: 4, keys: FIRST_TWO, writes: true, run: smove },
  sinterstore: { arity: -3, keys: ALL, writes: true, run: stored(intersection) },
  sunionstore: { arity: -3, keys: ALL, writes: true, run: stored(union) },
  sdiffstore: { arity: -3, keys: ALL, writes: true, run: stored(difference) },
};

function membersOf(key: Arg, data: WorkingSet): Set<string> {
  return data.value(key, "set") ?? new Set<string>();
}

function smismember([key, ...args]: Args, data: WorkingSet): Reply {
  const members = membersOf(key, data);
  return args.map((arg) => (members.has(arg) ? 1 : 0));
}

function sadd([key, ...args]: Args, data: WorkingSet): Reply {
  const members = membersOf(key, data);
  const before = members.size;
  for (const arg of args) members.add(arg);
  if (members.size > before) data.replace(key, members);
  return members.size - before;
}

/** A negative count samples with replacement. */
function randomOf<Item>(items: readonly Item[], count: number): Item[] {
  if (items.length === 0) return [];
  if (-count > REPEATED_MAX)
    throw new RedisError(
      `TOO_LARGE the count of SRANDMEMBER cannot be below -${REPEATED_MAX} here; ask for fewer members`,
    );
  if (count < 0) return Array.from({ length: -count }, () => items[randomInt(items.length)] as Item);
  const rest = [...items];
  for (let at = 0; at < Math.min(count, rest.length); at++) {
    const other = randomInt(at, rest.length);
    [rest[at], rest[other]] = [rest[other] as Item, rest[at] as Item];
  }
  return rest.slice(0, count);
}

/** `SPOP key [count]` and `SRANDMEMBER key [count]` */
function pick(removes: boolean): DataCommand["run"] {
  return ([key = "", arg, ...more], data) => {
    if (more.length > 0) throw new RedisError("ERR syntax error");
    const count = arg === undefined ? 1 : removes ? countOf(arg) : Number(parseInteger(arg));
    const members = randomOf([...membersOf(key, data)], count);
    if (removes) remove("set", [key, ...members], data);
    return arg === undefined ? (members[0] ?? null) : removes ? new Set(members) : members;
  };
}

function smove([from = "", to = "", member = ""]: Args, data: WorkingSet): Reply {
  if (membersOf(from, data).size === 0) return 0;
  const target = membersOf(to, data); // throws if it is not a set
  if (from === to) return target.has(member) ? 1 : 0;
  if (remove("set", [from, member], data) === 0) return 0;
  sadd([to, member], data);
  return 1;
}

function combined(combine: Combine) {
  return ([first, ...keys]: Args, data: WorkingSet): Set<string> => {
    const members = new Set(membersOf(first, data));
    for (const key of new Set(keys)) combine(members, membersOf(key, data));
    return members;
  };
}

function stored(combine: Combine): DataCommand["run"] {
  return ([to, ...keys], data) => {
    const members = combined(combine)(keys, data);
    data.putDerived(to, { value: members });
    return members.size;
  };
}
