// Hash commands.
import { parseInteger, type Arg, type Args } from "../arguments.ts";
import { remove, scanned } from "./collections.ts";
import { addDecimals, checkDecimal } from "../decimal.ts";
import type { DataCommand, DataCommands } from "./data-command.ts";
import type { WorkingSet } from "../keyspace/working-set.ts";
import { OK } from "../replies.ts";
import type { Reply } from "../resp.ts";
import { pairsOf, addIntegers } from "./string.ts";

export const HASH_COMMANDS: DataCommands = {
  hget: { arity: 3, run: ([key, field = ""], data) => fieldsOf(key, data).get(field) ?? null },
  hmget: { arity: -3, run: hmget },
  hgetall: { arity: 2, run: ([key], data) => new Map(fieldsOf(key, data)) },
  hkeys: { arity: 2, run: ([key], data) => [...fieldsOf(key, data).keys()] },
  hvals: { arity: 2, run: ([key], data) => [...fieldsOf(key, data).values()] },
  hlen: { arity: 2, run: ([key], data) => fieldsOf(key, data).size },
  hexists: { arity: 3, run: ([key, field = ""], data) => (fieldsOf(key, data).has(field) ? 1 : 0) },
  hstrlen: { arity: 3, run: ([key, field = ""], data) => fieldsOf(key, data).get(field)?.length ?? 0 },
  hscan: { arity: -3, run: ([key, ...args], data) => scanned(args, () => fieldsOf(key, data)) },
  hset: { arity: -4, writes: true, run: (args, data) => put(args, "hset", data) },
  hmset: { arity: -4, writes: true, run: hmset },
  hsetnx: { arity: 4, writes: true, run: hsetnx },
  hdel: { arity: -3, writes: true, run: (args, data) => remove("hash", args, data) },
  hincrby: {
    arity: 4,
    writes: true,
    run: add(parseInteger, (value, by) => addIntegers(value, by, "ERR hash value is not an integer")),
  },
  hincrbyfloat: {
    arity: 4,
    writes: true,
    run: add(checkDecimal, (value, by) => addDecimals(value, by, "ERR hash value is not a float")),
  },
};

function fieldsOf(key: Arg, data: WorkingSet): Map<string, string> {
  return data.value(key, "hash") ?? new Map<string, string>();
}

function hmget([key, ...names]: Args, data: WorkingSet): Reply {
  const fields = fieldsOf(key, data);
  return names.map((name) => fields.get(name) ?? null);
}

/** Returns how many fields are new. */
function put([key, ...args]: Args, command: string, data: WorkingSet): number {
  const pairs = pairsOf(args, command);
  const fields = fieldsOf(key, data);
  const before = fields.size;
  for (const [name, value] of pairs) fields.set(name, value);
  data.replace(key, fields);
  return fields.size - before;
}

function hmset(args: Args, data: WorkingSet): Reply {
  put(args, "hmset", data);
  return OK;
}

function hsetnx([key = "", field = "", value = ""]: Args, data: WorkingSet): Reply {
  return fieldsOf(key, data).has(field) ? 0 : put([key, field, value], "hsetnx", data);
}

function add<By>(parse: (arg: string) => By, sum: (value: string, by: By) => bigint | string): DataCommand["run"] {
  return ([key, field = "", arg = ""], data) => {
    const by = parse(arg);
    const fields = fieldsOf(key, data);
    const result = sum(fields.get(field) ?? "0", by);
    data.replace(key, fields.set(field, String(result)));
    return result;
  };
}
