// The table of commands that both clients and Lua scripts can call.
import type { Args } from "../arguments.ts";
import type { DataCommands } from "./data-command.ts";
import { HASH_COMMANDS } from "./hash.ts";
import { KEY_COMMANDS } from "./key.ts";
import { LIST_COMMANDS } from "./list.ts";
import { RedisError, type Reply } from "../resp.ts";
import { SET_COMMANDS } from "./set.ts";
import { SORTED_SET_COMMANDS } from "./sorted-set.ts";
import { STRING_COMMANDS } from "./string.ts";

export const KEYLESS_COMMANDS = {
  ping: { arity: -1, run: ping },
  echo: { arity: 2, run: ([text = ""]: Args): Reply => text },
  time: { arity: 1, run: time },
};

function ping(args: Args): Reply {
  if (args.length > 1) throw new RedisError("ERR wrong number of arguments for 'ping' command");
  return args[0] ?? { status: "PONG" };
}

function time(): Reply {
  const now = Date.now();
  return [String(Math.floor(now / 1_000)), String((now % 1_000) * 1_000)];
}

export const DATA_COMMANDS: DataCommands = {
  ...STRING_COMMANDS,
  ...KEY_COMMANDS,
  ...HASH_COMMANDS,
  ...SET_COMMANDS,
  ...SORTED_SET_COMMANDS,
  ...LIST_COMMANDS,
};
