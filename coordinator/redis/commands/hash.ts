// Commands for hashes: fields with a value each.
import { integerOf, type Word, type Words } from "../arguments.ts";
import { remove, scanned } from "./collections.ts";
import { sumOf } from "../decimal.ts";
import type { DataCommand, DataCommands, Draft } from "../keyspace/working-set.ts";
import { OK } from "../replies.ts";
import type { Reply } from "../resp.ts";
import { pairsOf, sumOfIntegers } from "./string.ts";

export const HASH_COMMANDS: DataCommands = {
  hget: { arity: 3, run: ([key, field = ""], draft) => fieldsOf(key, draft, [field]).get(field) ?? null },
  hmget: { arity: -3, run: ([key, ...names], draft) => names.map((name) => fieldsOf(key, draft).get(name) ?? null) },
  hgetall: { arity: 2, run: ([key], draft) => new Map(fieldsOf(key, draft)) },
  hkeys: { arity: 2, run: ([key], draft) => [...fieldsOf(key, draft).keys()] },
  hvals: { arity: 2, run: ([key], draft) => [...fieldsOf(key, draft).values()] },
  hlen: { arity: 2, run: ([key], draft) => fieldsOf(key, draft).size },
  hexists: { arity: 3, run: ([key, field = ""], draft) => (fieldsOf(key, draft).has(field) ? 1 : 0) },
  hstrlen: { arity: 3, run: ([key, field = ""], draft) => fieldsOf(key, draft).get(field)?.length ?? 0 },
  hscan: { arity: -3, run: ([key, ...words], draft) => scanned(words, fieldsOf(key, draft)) },
  hset: { arity: -4, writes: true, run: (words, draft) => put(words, "hset", draft) },
  hmset: { arity: -4, writes: true, run: hmset },
  hsetnx: { arity: 4, writes: true, run: hsetnx },
  hdel: { arity: -3, writes: true, run: (words, draft) => remove("hash", words, draft) },
  hincrby: {
    arity: 4,
    writes: true,
    run: add((value, by) => sumOfIntegers(value, integerOf(by), "ERR hash value is not an integer")),
  },
  hincrbyfloat: { arity: 4, writes: true, run: add((value, by) => sumOf(value, by, "ERR hash value is not a float")) },
};

/** @param names The fields that the command asks for, if it names them. */
function fieldsOf(key: Word, draft: Draft, names: Words = []): Map<string, string> {
  return draft.value(key, "hash", names) ?? new Map<string, string>();
}

/** Returns how many fields are new. */
function put([key, ...words]: Words, command: string, draft: Draft): number {
  const pairs = pairsOf(words, command);
  const names = pairs.map(([name]) => name);
  const fields = fieldsOf(key, draft, names);
  const before = fields.size;
  for (const [name, value] of pairs) fields.set(name, value);
  draft.replace(key, fields);
  return fields.size - before;
}

function hmset(words: Words, draft: Draft): Reply {
  put(words, "hmset", draft);
  return OK;
}

function hsetnx([key = "", field = "", value = ""]: Words, draft: Draft): Reply {
  return fieldsOf(key, draft).has(field) ? 0 : put([key, field, value], "hsetnx", draft);
}

function add(sum: (value: string, by: string) => bigint | string): DataCommand["run"] {
  return ([key, field = "", by = ""], draft) => {
    const fields = fieldsOf(key, draft, [field]);
    const result = sum(fields.get(field) ?? "0", by);
    draft.replace(key, fields.set(field, String(result)));
    return result;
  };
}
