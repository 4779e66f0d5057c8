// Builds the state that all clients of a Redis port share: command table, batchers and caches. It
// needs no sockets, so tests can run a `RedisSession` against any store.
import { KvClient } from "../../shared/client/client.ts";
import { openChannels } from "../../shared/client/connection/channels.ts";
import { CLIENT_INTERNALS } from "../../shared/client/connection/client-internals.ts";
import { refusalLog, type TokenSet } from "../../shared/net/auth.ts";
import { CLIENT_COMMANDS } from "./commands/connection.ts";
import { ConflictQueues } from "./keyspace/conflict-queues.ts";
import { databaseCheck } from "./keyspace/database-numbers.ts";
import { applyAll, CLIENT_DATA_COMMANDS } from "./commands/dispatch.ts";
import { Info, type PortStats } from "./commands/info.ts";
import { WriteBatcher } from "./keyspace/write-batcher.ts";
import { SCAN_COMMANDS } from "./commands/scan.ts";
import { ScanCursors } from "./scan-cursors.ts";
import { ScriptCache } from "./lua/script-cache.ts";
import { runScripts, SCRIPT_COMMANDS } from "./lua/eval.ts";
import type { PortContext, RedisSession } from "./session.ts";
import type { Store } from "./store.ts";
import { TRANSACTION_COMMANDS } from "./commands/multi.ts";
import { PUBSUB_COMMANDS } from "./commands/pubsub.ts";
import { Hub } from "./pubsub/hub.ts";

const TABLES = [
  CLIENT_DATA_COMMANDS,
  SCAN_COMMANDS,
  SCRIPT_COMMANDS,
  CLIENT_COMMANDS,
  TRANSACTION_COMMANDS,
  PUBSUB_COMMANDS,
];

export interface ContextOptions {
  readonly kv: Store;
  /** Default: no tokens, and any password is accepted. */
  readonly tokens?: TokenSet | undefined;
  /** Enables commands for tests and manual use, such as FLUSHALL. */
  readonly devCommands?: boolean;
  /** Clients that select these databases use database 0. */
  readonly database0For?: readonly number[] | undefined;
  readonly log?: (text: string) => void;
  readonly stats?: () => PortStats;
  readonly clients?: () => readonly RedisSession[];
}

const NO_STATS: PortStats = { port: 0, clients: 0, connections: 0, commands: 0 };

export function createContext(options: ContextOptions): PortContext {
  const { kv, tokens, devCommands = false, database0For = [], log = () => {} } = options;
  const { stats = () => NO_STATS, clients = () => [] } = options;
  const commands = TABLES.flatMap((table) => Object.entries(table));
  const scriptCache = new ScriptCache(kv);
  const hub = new Hub(kv instanceof KvClient ? openChannels(kv) : undefined, log);
  return {
    kv,
    tokens,
    refused: refusalLog(log),
    commands: new Map(commands.filter(([, { dev }]) => devCommands || dev !== true)),
    allowsDev: devCommands,
    database0For,
    checkDatabase: databaseCheck({ kv, database0For, log }),
    cursors: new ScanCursors(),
    conflicts: new ConflictQueues(),
    changes: new WriteBatcher(applyAll),
    scripts: new WriteBatcher((jobs, tx) => runScripts(jobs, tx, scriptCache)),
    scriptCache,
    info: new Info(kv, stats, hub),
    polls: new Map(),
    leaderSession: () => CLIENT_INTERNALS.get(kv)?.finder.session,
    hub,
    clients,
  };
}
