// COMMAND: introspection of the command table. DOCS is left out, so that redis-cli falls back to
// its built-in help.
import type { Args } from "../arguments.ts";
import { hasArity, keysIn } from "./data-command.ts";
import { compileGlob } from "../glob.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { Command, RedisSession } from "../session.ts";
import { withSubcommands } from "./subcommands.ts";

/** Redis has fewer commands. */
const NAMES_MAX = 1_000;

const subcommand = withSubcommands("command", {
  count: { arity: 2, help: "- how many commands there are.", run: (_args, { port }) => port.commands.size },
  list: { arity: -2, help: "[FILTERBY PATTERN <pattern>] - their names.", run: list },
  info: { arity: -2, help: "[<command> ...] - their arguments and keys.", run: info },
  getkeys: { arity: -4, help: "<command> <arg> ... - the keys in this request.", run: getkeys },
});

export const command: Command["run"] = (args, session) =>
  args.length === 0 ? info([], session) : subcommand(args, session);

function list(args: Args, { port }: RedisSession): Reply {
  const [filter, kind, pattern = "*"] = args.map((arg) => arg.toLowerCase());
  const isPattern = filter === "filterby" && kind === "pattern" && args.length === 3;
  if (args.length > 0 && !isPattern) throw new RedisError("ERR syntax error");
  return [...port.commands.keys()].filter(compileGlob(pattern));
}

function info(args: Args, { port: { commands } }: RedisSession): Reply {
  if (args.length > NAMES_MAX) throw new RedisError(`ERR COMMAND INFO takes at most ${NAMES_MAX} names`);
  const names = args.length === 0 ? [...commands.keys()] : args.map((arg) => arg.toLowerCase());
  return names.map((name) => descriptionOf(name, commands.get(name)));
}

function descriptionOf(name: string, known: Command | undefined): Reply {
  if (known === undefined) return null;
  const flags = new Set([{ status: known.writes === true ? "write" : "readonly" }]);
  const keys = typeof known.keys === "function" ? undefined : known.keys;
  return [name, known.arity, flags, ...(keys ?? [0, 0, 0]), new Set(), [], [], []];
}

function getkeys(args: Args, { port }: RedisSession): Reply {
  const known = port.commands.get((args[0] ?? "").toLowerCase());
  if (known === undefined) throw new RedisError("ERR Invalid command specified");
  if (known.keys === undefined) throw new RedisError("ERR The command has no key arguments");
  if (!hasArity(known.arity, args.length))
    throw new RedisError("ERR Invalid number of arguments specified for command");
  return keysIn(args.slice(1), known.keys);
}
