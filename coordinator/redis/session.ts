// The state of one Redis client (role, protocol version, database, MULTI queue, subscriptions), and
// the entry point of its commands: `execute` finds the command, checks permissions, and runs or
// queues it.
import type { Role } from "../../shared/protocol/roles.ts";
import type { Level } from "../../shared/client/client.ts";
import type { RefusalLog, TokenSet } from "../../shared/net/auth.ts";
import { parseInteger, type Arg } from "./arguments.ts";
import { databaseFor } from "./keyspace/database-numbers.ts";
import { DATABASES, keyIn } from "./keyspace/databases.ts";
import { type DataCommand, hasArity } from "./commands/data-command.ts";
import type { Info } from "./commands/info.ts";
import type { ConflictQueues } from "./keyspace/conflict-queues.ts";
import type { WriteBatcher } from "./keyspace/write-batcher.ts";
import type { ScriptCall } from "./lua/worker.ts";
import { missingCommand } from "./commands/unsupported.ts";
import { catchErrors } from "./replies.ts";
import { type Failure, type ProtocolVersion, RedisError, type Reply } from "./resp.ts";
import type { ScanCursors } from "./scan-cursors.ts";
import type { ScriptCache } from "./lua/script-cache.ts";
import type { Store } from "./store.ts";
import { MultiQueue } from "./multi-queue.ts";
import type { Target, Transaction } from "./keyspace/optimistic.ts";
import { type Polls, block } from "./commands/blocking.ts";
import type { Frame } from "./pubsub/frames.ts";
import type { Hub } from "./pubsub/hub.ts";
import { Publisher, type Stage } from "./pubsub/publisher.ts";
import { Subscriptions } from "./pubsub/subscriptions.ts";

/** Unlike a data command, it has no keys by default. */
export interface Command extends Omit<DataCommand, "run"> {
  /** Also allowed before authentication. */
  readonly open?: boolean;
  /** Is never queued by MULTI. */
  readonly immediate?: boolean;
  /**
   * Which of the client's pipelined requests wait for this one, because it takes several round
   * trips: `all`, or those with overlapping `keys`. The batcher already orders requests with
   * identical keys. Default: none.
   */
  readonly excludes?: (args: readonly string[]) => "all" | "keys" | false;
  /** Only available with `--dev-commands`. */
  readonly dev?: boolean;
  /** @param tx The enclosing transaction, within EXEC. @throws KvError, RedisError */
  readonly run: (args: readonly string[], session: RedisSession, tx?: Transaction) => Reply | Promise<Reply>;
}

export type CommandTable = ReadonlyMap<string, Command>;

export interface Request {
  readonly command: Command;
  readonly args: readonly string[];
}

/** Runs a command within a transaction. */
export type Change = (tx: Transaction) => Promise<Reply>;

/** A script in a batch, which can have those of many clients. */
export interface ScriptJob {
  readonly call: ScriptCall;
  readonly stage: Stage;
}

/** Shared by all clients of a port. */
export interface PortContext {
  readonly kv: Store;
  /** Undefined if the cluster has no tokens. Then any password is accepted. */
  readonly tokens: TokenSet | undefined;
  readonly refused: RefusalLog;
  readonly commands: CommandTable;
  /** Whether it was started with `--dev-commands`. */
  readonly allowsDev: boolean;
  /** Clients that select these databases get database 0. */
  readonly database0For: readonly number[];
  /** Logs a warning if a client that selects this database may not find its keys. */
  readonly checkDatabase: (arg: Arg) => Promise<void>;
  readonly cursors: ScanCursors;
  readonly conflicts: ConflictQueues;
  readonly changes: WriteBatcher<Change>;
  readonly scripts: WriteBatcher<ScriptJob>;
  readonly scriptCache: ScriptCache;
  readonly info: Info;
  readonly polls: Polls;
  /** Identifies the connection to the leader, so it changes with a failover. */
  readonly leaderSession: () => unknown;
  readonly hub: Hub;
  readonly clients: () => readonly RedisSession[];
}

/** The client has selected a database that does not exist. */
const NO_DATABASE = -1;

/** The result of a command that answers with pushes. The connection sends nothing for it. */
export const NO_REPLY: Reply = [];

/** RESP2 cannot tell a reply from a message, so a subscriber may only send these. */
const SUBSCRIBER_COMMANDS = /^(?:p?(?:un)?subscribe|ping|quit|reset)$/;
/** Errors name these together with their subcommand. */
const CONTAINERS = /^(?:client|command|config|function|pubsub|script)$/;

export class RedisSession {
  readonly port: PortContext;
  readonly id: number;
  /** `host:port` of the client. */
  readonly peer: string;
  version: ProtocolVersion = 2;
  name = "";
  level: Level = "quorum";
  /** How many replies to suppress. Infinity after `CLIENT REPLY OFF`. */
  skippedReplies = 0;
  /** Set by the connection. */
  isDisconnected: () => boolean = () => false;
  /** Closes the connection after the outstanding replies. Set by the connection. */
  close: () => void = () => {};
  /** Sends a frame that is not a reply. Set by the connection. */
  push: (frame: Frame) => void = () => {};
  readonly publisher: Publisher;
  readonly subscriptions: Subscriptions;
  multi = new MultiQueue<Request>();
  /** Undefined until the client has authenticated. */
  #role: Role | undefined;
  /** The number of the selected database, or -1 if it does not exist. */
  selected = 0;

  constructor(port: PortContext, client: { readonly id: number; readonly peer: string }) {
    this.port = port;
    this.id = client.id;
    this.peer = client.peer;
    this.publisher = new Publisher(port.hub);
    this.subscriptions = new Subscriptions(port.hub, this);
    this.#role = port.tokens === undefined ? "admin" : undefined;
  }

  get isAuthenticated(): boolean {
    return this.#role !== undefined;
  }

  get isInSubscribedMode(): boolean {
    return this.version === 2 && this.subscriptions.size > 0;
  }

  get mayWrite(): boolean {
    return this.#role === "admin";
  }

  /** For conditional writes and counters, which do not work at level `one`. */
  get target(): Target {
    const { kv, conflicts } = this.port;
    return { kv, conflicts, consistency: this.level === "one" ? "quorum" : this.level };
  }

  /** @param user `one` and `all` select that consistency level. All other names select `quorum`. */
  authenticate(user: string, password: string): void {
    const { tokens } = this.port;
    const role = tokens === undefined ? "admin" : tokens.roleOf(password);
    if (role === undefined) {
      this.port.refused(this.peer, "the password is no token of this cluster");
      throw new RedisError("WRONGPASS invalid username-password pair or user is disabled.");
    }
    this.#role = role;
    this.level = user === "one" || user === "all" ? user : "quorum";
  }

  /** Runs a request, or queues it for EXEC. Only rejects if we have a bug. */
  execute(request: readonly string[]): Reply | Promise<Reply> {
    const name = (request[0] ?? "").toLowerCase();
    const command = this.port.commands.get(name);
    if (command === undefined) return this.refuse(missingCommand(request));
    const refusal = this.#refusalOf(command, request);
    if (refusal !== undefined) return this.refuse(refusal, request);
    const args = request.slice(1);
    if (this.multi.isOpen && command.immediate !== true) return catchErrors(() => this.multi.add({ command, args }));
    if (command.blocksOn === undefined) return run({ command, args }, this);
    return catchErrors(() => block(name, () => run({ command, args }, this), command, args, this));
  }

  /**
   * Some clients ignore a failed SELECT, and would then use the wrong database.
   * @throws RedisError if the last SELECT failed
   */
  get database(): number {
    if (this.selected !== NO_DATABASE) return this.selected;
    throw new RedisError(
      "NOPERM nothing was done: this connection has selected a database that does not exist. Send SELECT 0, or " +
        `connect with a database number up to ${DATABASES - 1}`,
    );
  }

  /** @throws RedisError if there is no such database */
  select(arg: Arg): void {
    this.selected = databaseFor(arg, this.port.database0For) ?? NO_DATABASE;
    if (this.selected !== NO_DATABASE) return;
    parseInteger(arg); // throws if it is not an integer
    throw new RedisError("ERR DB index is out of range");
  }

  /** The cluster's key for an argument. @throws RedisError if there can be no such key */
  keyOf(arg: Arg): string {
    return keyIn(this.database, arg);
  }

  keysOf(args: readonly string[]): string[] {
    return args.map((arg) => this.keyOf(arg));
  }

  /** @param command Its name, for the error. @throws RedisError if the client has not sent MULTI */
  endMulti(command: string): MultiQueue<Request> {
    const { multi } = this;
    if (!multi.isOpen) throw new RedisError(`ERR ${command} without MULTI`);
    this.multi = new MultiQueue();
    return multi;
  }

  /** Whether to suppress the reply to the request that has just started. Counts it down. */
  skipsReply(): boolean {
    if (this.skippedReplies === 0) return false;
    this.skippedReplies--;
    return true;
  }

  /** As after connecting, but the client keeps its id. */
  reset(): void {
    this.subscriptions.leave();
    this.version = 2;
    this.name = "";
    this.skippedReplies = 0;
    this.level = "quorum";
    this.#role = this.port.tokens === undefined ? "admin" : undefined;
    this.multi = new MultiQueue();
    this.selected = 0;
  }

  /** Rejects a request, and makes an open transaction abort. A rejected EXEC discards it. */
  refuse(text: string, [name = ""]: readonly string[] = []): Failure {
    this.multi.abort();
    if (name.toLowerCase() !== "exec") return { error: text };
    if (this.multi.isOpen) this.endMulti("EXEC");
    return { error: `EXECABORT Transaction discarded because of: ${text.replace(/^ERR /, "")}` };
  }

  #refusalOf({ arity, open, writes }: Command, request: readonly string[]): string | undefined {
    const name = (request[0] ?? "").toLowerCase();
    if (open !== true && this.#role === undefined) {
      this.port.refused(this.peer, "this cluster requires a token as the password");
      return "NOAUTH Authentication required.";
    }
    if (!hasArity(arity, request.length)) return `ERR wrong number of arguments for '${name}' command`;
    if (writes === true && !this.mayWrite) return `NOPERM this token may only read, and ${name} writes`;
    if (writes === true && this.port.info.isMemoryFull)
      return "OOM command not allowed when used memory > 'maxmemory'.";
    if (this.isInSubscribedMode && !SUBSCRIBER_COMMANDS.test(name)) return refusalForSubscriber(name, request[1]);
    return undefined;
  }
}

function refusalForSubscriber(name: string, subcommand: string | undefined): string {
  const shown = CONTAINERS.test(name) && subcommand ? `${name}|${subcommand.slice(0, 128).toLowerCase()}` : name;
  return `ERR Can't execute '${shown}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`;
}

/** Runs a command. Only rejects if we have a bug. */
export function run({ command, args }: Request, session: RedisSession, tx?: Transaction): Reply | Promise<Reply> {
  return catchErrors(() => command.run(args, session, tx));
}
