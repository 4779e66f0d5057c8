// All commands that need nothing but their keys. Scripts can call them.
import type { Words } from "../arguments.ts";
import type { DataCommands } from "../keyspace/working-set.ts";
import { HASH_COMMANDS } from "./hash.ts";
import { KEY_COMMANDS } from "./key.ts";
import { LIST_COMMANDS } from "./list.ts";
import { RedisError, type Reply } from "../resp.ts";
import { SET_COMMANDS } from "./set.ts";
import { SORTED_SET_COMMANDS } from "./sorted-set.ts";
import { STRING_COMMANDS } from "./string.ts";

/** Clients and scripts have them, and they need no keys. */
export const PLAIN_COMMANDS = {
  ping: { arity: -1, run: ping },
  echo: { arity: 2, run: ([text = ""]: Words): Reply => text },
  time: { arity: 1, run: time },
};

function ping(words: Words): Reply {
  if (words.length > 1) throw new RedisError("ERR wrong number of arguments for 'ping' command");
  return words[0] ?? { status: "PONG" };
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
