// Commands for sets.
import { randomInt } from "node:crypto";
import { integerOf, type Word, type Words } from "../arguments.ts";
import { countOf, remove, scanned } from "./collections.ts";
import { ALL, FIRST_TWO, type DataCommand, type DataCommands, type Draft } from "../keyspace/working-set.ts";
import { RedisError, type Reply } from "../resp.ts";

/** The highest number of members that a client gets if it allows repetitions. */
const REPEATED_MAX = 100_000;

type Combine = (members: Set<string>, others: Set<string>) => Set<string>;

const inBoth: Combine = (members, others) => new Set([...members].filter((member) => others.has(member)));
const inEither: Combine = (members, others) => new Set([...members, ...others]);
const inFirst: Combine = (members, others) => new Set([...members].filter((member) => !others.has(member)));

export const SET_COMMANDS: DataCommands = {
  smembers: { arity: 2, run: ([key], draft) => new Set(membersOf(key, draft)) },
  scard: { arity: 2, run: ([key], draft) => membersOf(key, draft).size },
  sismember: { arity: 3, run: ([key, member = ""], draft) => (membersOf(key, draft).has(member) ? 1 : 0) },
  smismember: { arity: -3, run: smismember },
  srandmember: { arity: -2, run: pick(false) },
  sscan: { arity: -3, run: ([key, ...words], draft) => scanned(words, membersOf(key, draft)) },
  sinter: { arity: -2, keys: ALL, run: combined(inBoth) },
  sunion: { arity: -2, keys: ALL, run: combined(inEither) },
  sdiff: { arity: -2, keys: ALL, run: combined(inFirst) },
  sadd: { arity: -3, writes: true, run: sadd },
  srem: { arity: -3, writes: true, run: (words, draft) => remove("set", words, draft) },
  spop: { arity: -2, writes: true, run: pick(true) },
  smove: { arity: 4, keys: FIRST_TWO, writes: true, run: smove },
  sinterstore: { arity: -3, keys: ALL, writes: true, run: stored(inBoth) },
  sunionstore: { arity: -3, keys: ALL, writes: true, run: stored(inEither) },
  sdiffstore: { arity: -3, keys: ALL, writes: true, run: stored(inFirst) },
};

function membersOf(key: Word, draft: Draft): Set<string> {
  return draft.value(key, "set") ?? new Set<string>();
}

function smismember([key, ...words]: Words, draft: Draft): Reply {
  const members = membersOf(key, draft);
  return words.map((word) => (members.has(word) ? 1 : 0));
}

function sadd([key, ...words]: Words, draft: Draft): Reply {
  const members = membersOf(key, draft);
  const before = members.size;
  for (const word of words) members.add(word);
  if (members.size > before) draft.replace(key, members);
  return members.size - before;
}

/** Random members. With a negative count, the same one can come several times. */
function randomOf<Item>(items: readonly Item[], count: number): Item[] {
  if (items.length === 0) return [];
  if (-count > REPEATED_MAX) throw new RedisError("ERR value is out of range");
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
  return ([key = "", word, ...more], draft) => {
    if (more.length > 0) throw new RedisError("ERR syntax error");
    const all = [...membersOf(key, draft)];
    const members = randomOf(all, word === undefined ? 1 : removes ? countOf(word) : Number(integerOf(word)));
    if (removes) remove("set", [key, ...members], draft);
    return word === undefined ? (members[0] ?? null) : removes ? new Set(members) : members;
  };
}

function smove([from = "", to = "", member = ""]: Words, draft: Draft): Reply {
  membersOf(to, draft); // throws if it is no set
  if (remove("set", [from, member], draft) === 0) return 0;
  sadd([to, member], draft);
  return 1;
}

function combined(combine: Combine) {
  return (keys: Words, draft: Draft): Set<string> => new Set(keys.map((key) => membersOf(key, draft)).reduce(combine));
}

function stored(combine: Combine): DataCommand["run"] {
  return ([to, ...keys], draft) => {
    const members = combined(combine)(keys, draft);
    draft.put(to, { value: members });
    return members.size;
  };
}
