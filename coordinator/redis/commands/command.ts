// COMMAND: which commands the port has.
//
// DOCS is left out, so that redis-cli shows the help that it has itself.
import type { Words } from "../arguments.ts";
import { keysIn } from "../keyspace/working-set.ts";
import { matcherOf } from "../glob.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { Command, RedisSession } from "../session.ts";
import { withSubcommands } from "./subcommands.ts";

/** Redis has fewer commands. */
const NAMES_MAX = 1_000;

const subcommand = withSubcommands("command", {
  count: { arity: 2, help: "- how many commands there are.", run: (_words, { port }) => port.commands.size },
  list: { arity: -2, help: "[FILTERBY PATTERN <pattern>] - their names.", run: list },
  info: { arity: -2, help: "[<command> ...] - their arguments and keys.", run: info },
  getkeys: { arity: -4, help: "<command> <arg> ... - the keys in this request.", run: getkeys },
});

export const command: Command["run"] = (words, session) =>
  words.length === 0 ? info([], session) : subcommand(words, session);

function list(words: Words, { port }: RedisSession): Reply {
  const [filter, kind, pattern = "*"] = words.map((word) => word.toLowerCase());
  const isPattern = filter === "filterby" && kind === "pattern" && words.length === 3;
  if (words.length > 0 && !isPattern) throw new RedisError("ERR syntax error");
  return [...port.commands.keys()].filter(matcherOf(pattern));
}

function info(words: Words, { port: { commands } }: RedisSession): Reply {
  if (words.length > NAMES_MAX) throw new RedisError(`ERR COMMAND INFO takes at most ${NAMES_MAX} names`);
  const names = words.length === 0 ? [...commands.keys()] : words.map((word) => word.toLowerCase());
  return names.map((name) => descriptionOf(name, commands.get(name)));
}

function descriptionOf(name: string, known: Command | undefined): Reply {
  if (known === undefined) return null;
  const flags = new Set([{ status: known.writes === true ? "write" : "readonly" }]);
  const keys = typeof known.keys === "function" ? undefined : known.keys;
  return [name, known.arity, flags, ...(keys ?? [0, 0, 0]), new Set(), [], [], []];
}

function getkeys(words: Words, { port }: RedisSession): Reply {
  const known = port.commands.get((words[0] ?? "").toLowerCase());
  if (known === undefined) throw new RedisError("ERR Invalid command specified");
  if (known.keys === undefined) throw new RedisError("ERR The command has no key arguments");
  return keysIn(words.slice(1), known.keys);
}
