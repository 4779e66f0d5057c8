// All commands of the shell, in the order in which `help` shows them.

import type { CommandSpec } from "./command.ts";
import { ADDNODE, CANCEL, OPS, PLAN, RECOVER, REMOVENODE, REPAIR, SETREPLICA, STEPDOWN } from "./commands-cluster.ts";
import { ATOMIC } from "./commands-atomic.ts";
import { DEL, GET, PUT, SCAN, WHERE } from "./commands-data.ts";
import { EXPORT, IMPORT } from "./commands-files.ts";
import { RESTORE } from "./commands-restore.ts";
import { RETYPE } from "./commands-retype.ts";
import { CLEAR, CONSISTENCY, EXIT, HELP, LOGS, SWITCH } from "./commands-shell.ts";
import { APPEND, DECR, EXPIRE, INCR, PERSIST, TTL_OF } from "./commands-updates.ts";
import { CLIENTS, METRICS, NODES, RING, SHOW, SLOWLOG, STATS, STATUS } from "./commands-view.ts";
import { WATCH } from "./commands-watch.ts";

export const COMMANDS: readonly CommandSpec[] = [
  PUT,
  GET,
  DEL,
  INCR,
  DECR,
  APPEND,
  TTL_OF,
  EXPIRE,
  PERSIST,
  ATOMIC,
  SCAN,
  WATCH,
  EXPORT,
  IMPORT,
  RESTORE,
  RETYPE,
  ADDNODE,
  REMOVENODE,
  SETREPLICA,
  PLAN,
  REPAIR,
  STEPDOWN,
  RECOVER,
  OPS,
  CANCEL,
  SHOW,
  STATS,
  STATUS,
  NODES,
  RING,
  WHERE,
  METRICS,
  SLOWLOG,
  CLIENTS,
  LOGS,
  CONSISTENCY,
  SWITCH,
  HELP,
  CLEAR,
  EXIT,
];
