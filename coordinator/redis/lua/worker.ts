// Runs Lua scripts, inside the worker thread that thread.ts starts.
//
// lua-redis-wasm is Redis's Lua 5.1 with `cjson`, `cmsgpack`, `bit` and `struct`, compiled to
// WebAssembly. `redis.call` runs commands on a working set, so a script does no I/O. The writes of
// a script that fails are rolled back.
import { parentPort } from "node:worker_threads";
import { LuaWasmEngine, type ReplyValue } from "lua-redis-wasm";
import type { Args } from "../arguments.ts";
import { DATA_COMMANDS, KEYLESS_COMMANDS } from "../commands/table.ts";
import { databaseFor } from "../keyspace/database-numbers.ts";
import { keyIn } from "../keyspace/databases.ts";
import { type DataCommand, hasArity, keysIn } from "../commands/data-command.ts";
import { WorkingSet, type Items, KeyNotLoaded } from "../keyspace/working-set.ts";
import { missingCommand } from "../commands/unsupported.ts";
import { OK } from "../replies.ts";
import { doubleText, RedisError, type Reply } from "../resp.ts";

/** EVAL or EVALSHA. */
export interface ScriptCall {
  readonly sha: string;
  readonly keys: Args;
  readonly argv: Args;
  readonly isReadOnly: boolean;
  /** The client's selected database. */
  readonly database: number;
  readonly database0For: readonly number[];
}

/** `text` is undefined if no script has this SHA-1. */
type Script = ScriptCall & { readonly text: string | undefined };

export interface ScriptRequest {
  /** They run in order. */
  readonly scripts: readonly Script[];
  /** The keys loaded so far. */
  readonly items: Items;
}

export interface ScriptAnswer {
  readonly replies: readonly Reply[];
  readonly changes: Items;
  readonly read: ReadonlySet<string>;
  /** Keys that a script read but that were not loaded. If there are any, discard the result. */
  readonly missing: ReadonlySet<string>;
}

/** About a second per script. */
const INSTRUCTIONS_MAX = 100_000_000;
/** The size of the cache of scripts that passed the syntax check. */
const CHECKED_MAX = 10_000;

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const textOf = (buffer: Buffer): string => buffer.toString("latin1");

/** The state of the running script, for `redis.call`. */
let workingSet = new WorkingSet(new Map(), 0);
let isReadOnly = false;
let database0For: readonly number[] = [];
let missing = new Set<string>();
const checked = new Set<string>();

/**
 * The library's C stack has 64 KiB, and an overflow corrupts Lua's data. Each level of nested
 * functions or JSON uses some of it, so we move the stack to a larger allocation.
 */
const STACK_BYTES = 16 * 1024 * 1024;
type Exports = Readonly<Record<"alloc" | "_emscripten_stack_restore", (value: number) => number>>;
type Instantiate = (...args: readonly unknown[]) => Promise<{ readonly instance: { readonly exports: Exports } }>;
const { WebAssembly: host } = globalThis as unknown as { readonly WebAssembly: { instantiate: Instantiate } };
const { instantiate } = host;
host.instantiate = async (...args) => {
  const result = await instantiate(...args);
  const { alloc, _emscripten_stack_restore: moveStack } = result.instance.exports;
  moveStack((alloc(STACK_BYTES) + STACK_BYTES) & -16); // it grows downwards, and has to be aligned
  return result;
};

const engine = await LuaWasmEngine.create({
  host: { redisCall: call, redisPcall: call, log: () => {} },
  limits: { maxFuel: INSTRUCTIONS_MAX },
  profile: "redis-7.0",
  redisProps: {
    REDIS_VERSION: { value: "7.0.15" },
    REDIS_VERSION_NUM: { value: 0x07_00_0f },
    REPL_NONE: { value: 0 },
    REPL_AOF: { value: 1 },
    REPL_SLAVE: { value: 2 },
    REPL_REPLICA: { value: 2 },
    REPL_ALL: { value: 3 },
    replicate_commands: { returns: true },
    set_repl: { returns: null },
    breakpoint: { returns: false },
    debug: { returns: null },
    acl_check_cmd: { returns: true },
  },
});

parentPort?.on("message", (request: ScriptRequest) => parentPort?.postMessage(runAll(request)));
parentPort?.postMessage("ready");

function runAll({ scripts, items }: ScriptRequest): ScriptAnswer {
  const all = new WorkingSet(items, 0);
  missing = new Set();
  const replies = scripts.map((script): Reply => {
    // Each script gets a copy, because one that fails may already have mutated values.
    workingSet = new WorkingSet(structuredClone(items), script.database);
    let changes: Items = new Map();
    try {
      const reply = run(script);
      changes = workingSet.changes();
      return reply;
    } catch (error) {
      if (error instanceof RedisError) return { error: error.message };
      throw error;
    } finally {
      all.add({ read: workingSet.read, changes });
    }
  });
  return { replies, changes: all.changes(), read: all.read, missing };
}

/** `#!lua flags=no-writes` */
const HEADER = /^#!(\S*)([^\n]*)/;

/** @throws RedisError if an error has ended the script */
function run({ sha, text: script, keys, argv, ...others }: Script): Reply {
  if (script === undefined) throw new RedisError("NOSCRIPT No matching script. Please use EVAL.");
  const [header = "", language = "lua", flags = ""] = HEADER.exec(script) ?? [];
  if (language !== "lua") throw new RedisError(`ERR Unexpected engine in script shebang: ${language}`);
  const source = script.slice(header.length);
  isReadOnly = others.isReadOnly || flags.includes("no-writes");
  ({ database0For } = others);
  if (!checked.has(sha)) checkSyntax(source);
  if (checked.size >= CHECKED_MAX) checked.clear();
  checked.add(sha);
  const call = bytes(`${CHECKED}((function(...) ${source}\nend)())`);
  const value = engine.evalWithArgs(call, keys.map(bytes), argv.map(bytes));
  if (value === null || typeof value !== "object" || !("err" in value) || value.meta === undefined)
    return replyOf(value);
  const { kind, name = "", line } = value.meta;
  const text = textOf(value.err);
  const message = ERRORS[kind ?? text.replace(/^user_script:\d+: (?=Script killed)/, "")]?.(line, name) ?? text;
  throw new RedisError(`${textOf(value.code ?? bytes("ERR"))} ${message} script: ${sha}, on @user_script:${line}.`);
}

/**
 * Returns the first value of a script, as Redis does. The library writes beyond its memory if a
 * reply has more than 40 levels.
 */
const CHECKED = `return (function(reply)
  local function check(value, levels)
    if type(value) ~= 'table' then return end
    if levels == 0 then error('the reply has more than 32 levels', 0) end
    for _, each in ipairs(value) do check(each, levels - 1) end
    for key, each in pairs(rawget(value, 'map') or rawget(value, 'set') or {}) do check({key, each}, levels) end
  end
  check(reply, 32) return reply end)`.replaceAll("\n", " ");

/** Translates the library's errors into Redis's texts. */
const ERRORS: Readonly<Record<string, (line: number, name: string) => string>> = {
  "global-read": (line, name) =>
    `user_script:${line}: Script attempted to access nonexistent global variable '${name}'`,
  "command-arg-type": () => "Lua redis lib command arguments must be strings or integers",
  "Script killed by fuel limit": () => "Script killed by user with SCRIPT KILL.",
  "script execution failed\0": () => "nil",
};

const CHECK = "local f, e = loadstring(ARGV[1], '@user_script') return f and 1 or e";

function checkSyntax(source: string): void {
  const error = engine.evalWithArgs(CHECK, [], [bytes(source)]);
  if (Buffer.isBuffer(error)) throw new RedisError(`ERR Error compiling script (new function): ${textOf(error)}`);
}

const COMMANDS = new Map<string, DataCommand>(
  Object.entries({ ...DATA_COMMANDS, ...KEYLESS_COMMANDS, select: { arity: 2, run: select } }),
);
/** Commands that only clients may call. */
const NO_SCRIPT =
  /^(?:auth|client|command|config|dbsize|discard|eval|eval_ro|evalsha|evalsha_ro|exec|flushall|flushdb|function|hello|info|keys|multi|quit|reset|scan|script|unwatch|watch)$/;

function call(argv: readonly Buffer[]): ReplyValue {
  const [arg = "", ...args] = argv.map(textOf);
  const name = arg.toLowerCase();
  const command = COMMANDS.get(name);
  try {
    if (argv.length === 0) throw new RedisError("ERR Please specify at least one argument for this redis lib call");
    if (command === undefined) throw new RedisError(refusalOf([name, ...args]));
    if (!hasArity(command.arity, argv.length))
      throw new RedisError("ERR Wrong number of args calling Redis command from script");
    if (isReadOnly && command.writes === true)
      throw new RedisError("ERR Write commands are not allowed from read-only scripts.");
    return valueOf(command.run(args, workingSet));
  } catch (error) {
    if (error instanceof KeyNotLoaded)
      for (const key of keysIn(args, command?.keys)) missing.add(keyIn(workingSet.database, key));
    else if (!(error instanceof RedisError)) throw error;
    return { err: bytes(error.message) };
  }
}

function refusalOf(args: Args): string {
  if (NO_SCRIPT.test(args[0] ?? "")) return "ERR This Redis command is not allowed from script";
  const refusal = missingCommand(args);
  return refusal.startsWith("ERR ") ? "ERR Unknown Redis command called from script" : refusal;
}

/** As in Redis, it does not change the database of the calling client. */
function select([arg]: Args): Reply {
  const database = databaseFor(arg, database0For);
  if (database === undefined) throw new RedisError("ERR DB index is out of range");
  workingSet.database = database;
  return OK;
}

/** Converts a command's reply to a Lua value. */
function valueOf(reply: Reply): ReplyValue {
  if (typeof reply === "string") return bytes(reply);
  if (reply === null || typeof reply !== "object") return reply;
  if ("status" in reply) return { ok: bytes(reply.status) };
  if ("error" in reply) return { err: bytes(reply.error) };
  if ("double" in reply) return bytes(doubleText(reply.double));
  if ("text" in reply) return bytes(reply.text);
  const list = "pairs" in reply ? reply.pairs.flat() : reply instanceof Map ? [...reply].flat() : [...reply];
  return (list as readonly Reply[]).map(valueOf);
}

/** Converts a script's return value to a reply. */
function replyOf(value: ReplyValue): Reply {
  if (value === null || typeof value === "number" || typeof value === "bigint") return value;
  if (typeof value === "boolean") return value ? 1 : null;
  if (Buffer.isBuffer(value)) return textOf(value);
  if (Array.isArray(value)) return value.map(replyOf);
  if ("ok" in value) return { status: textOf(value.ok) };
  if ("err" in value) return { error: [value.code ?? [], value.err].flat().map(textOf).join(" ") };
  if ("double" in value) return value;
  if ("set" in value) return new Set(value.set.map(replyOf));
  if ("map" in value) return { pairs: value.map.map(([key, each]) => [replyOf(key), replyOf(each)]) };
  return textOf("big_number" in value ? value.big_number : value.verbatim_string.string);
}
