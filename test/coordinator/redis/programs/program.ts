// Random programs for two connections: single commands, pipelines, transactions and scripts.
//
// Most commands of a program are for one type and three keys, so that they meet each other's data.
import { createHash } from "node:crypto";
import fc from "fast-check";
import { HASH_COMMANDS } from "../../../../coordinator/redis/commands/hash.ts";
import { KEY_COMMANDS } from "../../../../coordinator/redis/commands/key.ts";
import { LIST_COMMANDS } from "../../../../coordinator/redis/commands/list.ts";
import { SET_COMMANDS } from "../../../../coordinator/redis/commands/set.ts";
import { SORTED_SET_COMMANDS } from "../../../../coordinator/redis/commands/sorted-set.ts";
import { STRING_COMMANDS } from "../../../../coordinator/redis/commands/string.ts";
import { DATA_COMMANDS } from "../../../../coordinator/redis/commands/table.ts";
import { commandOf, FILLED } from "./commands.ts";
import { followUpOf, isForScripts, isValidKey, type Request } from "./differences.ts";
import { all, COMMON_KEYS, DATABASES, keys, one, type Speller, ttl, weighted, type Word, type Words } from "./words.ts";

interface Script {
  readonly calls: readonly (readonly Word[])[];
  readonly command: "eval" | "evalsha" | "eval_ro" | "evalsha_ro";
  readonly declaresKeys: boolean;
  /** Whether it passes numbers as Lua numbers. */
  readonly hasNumbers: boolean;
  /** Whether it raises an error after its calls. */
  readonly fails: boolean;
}

export type Command = readonly Word[] | Script;

export type Step =
  /** A pipeline. */
  | { readonly client: number; readonly send: readonly Command[] }
  /** The key expires now. */
  | { readonly lapse: Word };

export interface Program {
  readonly database: number;
  readonly hasOneKey: boolean;
  /** Of each client. */
  readonly protocols: readonly number[];
  /** The steps of one group shrink together. */
  readonly groups: readonly (readonly Step[])[];
}

const BY_TYPE = {
  string: STRING_COMMANDS,
  hash: HASH_COMMANDS,
  set: SET_COMMANDS,
  zset: SORTED_SET_COMMANDS,
  list: LIST_COMMANDS,
};

const rarely = weighted([7, fc.constant(false)], [1, fc.constant(true)]);
const client = fc.constantFrom(0, 1);
const record = <Fields>(fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> }) =>
  fc.record(fields, { noNullPrototype: true });

/** @param names All commands of the port. */
export function programsOf(names: readonly string[]): fc.Arbitrary<Program> {
  // WATCH is a step of its own, so that the test knows what the client has seen.
  const others = commandOf(names.filter((name) => !(name in DATA_COMMANDS) && name !== "watch"));
  return fc.oneof(...Object.entries(BY_TYPE).map(([type, table]) => programsFor(type, Object.keys(table), others)));
}

function programsFor(type: string, names: readonly string[], others: Words): fc.Arbitrary<Program> {
  const data = weighted(
    [14, commandOf(names)],
    [4, commandOf(Object.keys(KEY_COMMANDS))],
    [2, commandOf(Object.keys(DATA_COMMANDS))],
  );
  const script = record<Script>({
    calls: fc.array(weighted([20, data], [1, commandOf(["select", "ping", "echo", "time"])]), { maxLength: 5 }),
    command: weighted([6, fc.constant("eval")], [1, fc.constantFrom("evalsha", "eval_ro", "evalsha_ro")]),
    declaresKeys: rarely.map((is) => !is),
    hasNumbers: fc.boolean(),
    fails: rarely,
  });
  const command = weighted<Command>([16, data], [2, script], [2, others]);
  const pipeline = (maxLength: number) => fc.array(command, { minLength: 1, maxLength });
  const lapse = record({ lapse: fc.constantFrom(...COMMON_KEYS) });
  const group = weighted<readonly Step[]>(
    [10, fc.tuple(record({ client, send: pipeline(1) }))],
    [5, fc.tuple(record({ client, send: pipeline(8) }))],
    [3, fc.tuple(record({ client, send: pipeline(6).map((queued) => [["multi"], ...queued, ["exec"]]) }))],
    [2, watching(pipeline(3), weighted<Step>([8, record({ client, send: pipeline(2) })], [1, lapse]))],
    [1, fc.tuple(lapse)],
  );
  return record({
    database: fc.constantFrom(0, ...DATABASES),
    hasOneKey: fc.constantFrom(false, false, true),
    protocols: fc.tuple(fc.constantFrom(2, 3), fc.constantFrom(2, 3)),
    groups: fc
      .tuple(setup(type), fc.array(group, { minLength: 1, maxLength: 8 }))
      .map(([first, rest]) => [first, ...rest]),
  });
}

/** Fills most keys, and gives half of them an expiry. */
function setup(type: string): fc.Arbitrary<readonly Step[]> {
  const perKey = COMMON_KEYS.map((name) => {
    const filled = FILLED[type]?.(name) ?? all();
    const expiring = fc.tuple(filled, all("pexpire", one(name), ttl(1)));
    return weighted<readonly Command[]>([1, fc.constant([])], [2, fc.tuple(filled)], [2, expiring]);
  });
  return fc.tuple(...perKey).map((commands) => [{ client: 0, send: commands.flat() }]);
}

/** A transaction with WATCH, and a step before its MULTI or before its end. */
function watching(queued: fc.Arbitrary<readonly Command[]>, meanwhile: fc.Arbitrary<Step>): fc.Arbitrary<Step[]> {
  const end = weighted([9, one("exec")], [1, one("discard")]);
  return fc.tuple(client, all("watch", keys), queued, meanwhile, fc.boolean(), end).map((parts) => {
    const [own, watch, commands, other, isEarly, last] = parts;
    const multi = { client: own, send: [["multi"], ...commands] };
    return [
      { client: own, send: [watch] },
      ...(isEarly ? [other, multi] : [multi, other]),
      { client: own, send: [last] },
    ];
  });
}

/** What a client sends for a command. */
export function requestsOf(command: Command, speller: Speller): Request[] {
  return "calls" in command ? scriptRequests(command, speller) : spelled(command, speller).map((words) => ({ words }));
}

function spelled(command: readonly Word[], speller: Speller): (readonly string[])[] {
  const words = command.flatMap((word) => speller.spell(word));
  return [words, ...followUpOf(words)];
}

const FAILING_CALL = "return redis.call('incrby', 'a', 'x')";

/** The script gets its calls in ARGV, and returns the list of their replies. */
function scriptRequests(script: Script, speller: Speller): Request[] {
  const calls = script.calls
    .filter((call) => speller.keysOf(call).every(isValidKey))
    .flatMap((call) => spelled(call, speller))
    .filter(isForScripts);
  const declared = script.declaresKeys
    ? [...new Set(script.calls.flatMap((call) => speller.keysOf(call)))].filter(isValidKey)
    : [];
  const args = [String(declared.length), ...declared, ...calls.flat()];
  const lines = ["local replies = {}", "local words = {unpack(ARGV)}"];
  if (script.hasNumbers)
    lines.push("for i, word in ipairs(words) do if word:find('^%-?%d+%.?%d*$') then words[i] = tonumber(word) end end");
  let at = 0;
  for (const [index, { length }] of calls.entries())
    lines.push(`replies[${index + 1}] = redis.pcall(unpack(words, ${at + 1}, ${(at += length)}))`);
  if (script.fails)
    return [{ words: ["eval", `${lines.join(" ")} ${FAILING_CALL}`, ...args], onRedis: ["eval", FAILING_CALL, "0"] }];
  const text = `${lines.join(" ")} return replies`;
  if (!script.command.startsWith("evalsha")) return [{ words: [script.command, text, ...args], calls }];
  const sha = createHash("sha1").update(text).digest("hex");
  return [{ words: ["script", "load", text] }, { words: [script.command, sha, ...args], calls }];
}
