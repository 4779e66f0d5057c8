// Dispatches the subcommands of a container command, such as CLIENT LIST, and generates its HELP.
import { hasArity } from "./data-command.ts";
import { RedisError } from "../resp.ts";
import type { Command } from "../session.ts";

interface Subcommand extends Pick<Command, "arity" | "run"> {
  /** Its arguments and what it does. */
  readonly help: string;
}

/** @param name The container command, in lower case. */
export function withSubcommands(name: string, table: Readonly<Record<string, Subcommand>>): Command["run"] {
  const help: Subcommand = { arity: 2, help: "- prints this help.", run: () => lines };
  const all = new Map(Object.entries({ ...table, help }));
  const lines = [
    `${name.toUpperCase()} <subcommand> [<arg>]. Subcommands are:`,
    ...[...all].map(([each, { help: text }]) => `${each.toUpperCase()} ${text}`),
  ].map((line) => ({ status: line }));
  return ([arg = "", ...args], session) => {
    const found = all.get(arg.toLowerCase());
    if (found === undefined)
      throw new RedisError(`ERR unknown subcommand '${arg.slice(0, 128)}'. Try ${name.toUpperCase()} HELP.`);
    if (!hasArity(found.arity, args.length + 2))
      throw new RedisError(`ERR wrong number of arguments for '${name}|${arg.toLowerCase()}' command`);
    return found.run(args, session);
  };
}
