// One client of the Redis port: its role, protocol version and transaction. It finds the command of
// each request, and checks permissions.
import type { Role } from "../../shared/protocol/roles.ts";
import type { Level } from "../../shared/client/client.ts";
import type { RefusalLog, TokenSet } from "../../shared/net/auth.ts";
import { integerOf, type Word } from "./arguments.ts";
import { databaseFor } from "./keyspace/database-numbers.ts";
import { DATABASES, keyIn } from "./keyspace/databases.ts";
import { type DataCommand, hasArity } from "./keyspace/working-set.ts";
import type { Info } from "./commands/info.ts";
import type { Lines } from "./keyspace/write-batcher.ts";
import type { ScriptCall } from "./lua/worker.ts";
import { missingCommand } from "./commands/unsupported.ts";
import { answerOf } from "./replies.ts";
import { type Failure, type ProtocolVersion, RedisError, type Reply } from "./resp.ts";
import type { ScanCursors } from "./scan-cursors.ts";
import type { ScriptTexts } from "./lua/script-cache.ts";
import type { Store } from "./store.ts";
import { Transaction } from "./multi-queue.ts";
import type { Target, Update } from "./keyspace/optimistic.ts";
import { type Looks, wait } from "./commands/blocking.ts";

/** Without `keys`, it has none. */
export interface Command extends Omit<DataCommand, "run"> {
  /** Also allowed before authentication. */
  readonly open?: boolean;
  /** Runs at once, even between MULTI and EXEC. */
  readonly immediate?: boolean;
  /**
   * Which of the client's other requests wait meanwhile, because this one takes several steps and
   * all must take effect in order: `all`, or those that share some `keys` with it. Those with
   * exactly the same keys run in their order anyway. Default: none.
   */
  readonly blocks?: (words: readonly string[]) => "all" | "keys" | false;
  /** Only available with `--dev-commands`. */
  readonly dev?: boolean;
  /**
   * @param words The arguments. @param update Within EXEC: what all changes are part of.
   * @throws KvError, RedisError
   */
  readonly run: (words: readonly string[], session: RedisSession, update?: Update) => Reply | Promise<Reply>;
}

export type CommandTable = ReadonlyMap<string, Command>;

/** A command with its arguments. */
export interface Request {
  readonly command: Command;
  readonly words: readonly string[];
}

/** Runs a command on a draft. */
export type Change = (update: Update) => Promise<Reply>;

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
  /** Tells in the log if a client may miss keys in a database. */
  readonly checkDatabase: (word: Word) => Promise<void>;
  readonly cursors: ScanCursors;
  readonly changes: Lines<Change>;
  readonly scripts: Lines<ScriptCall>;
  readonly scriptTexts: ScriptTexts;
  readonly info: Info;
  readonly looks: Looks;
  /** All clients of this port. */
  readonly clients: () => readonly RedisSession[];
}

/** The client has selected a database that does not exist. */
const NO_DATABASE = -1;

export class RedisSession {
  readonly port: PortContext;
  readonly id: number;
  /** `host:port` of the client. */
  readonly peer: string;
  version: ProtocolVersion = 2;
  name = "";
  level: Level = "quorum";
  /** How many replies the client does not want. Infinity after `CLIENT REPLY OFF`. */
  silence = 0;
  /** Whether it takes no further replies. Set by the connection, as the next one. */
  hasLeft: () => boolean = () => false;
  /** Ends the connection after the replies to what runs. Set by the connection. */
  close: () => void = () => {};
  /** Reset by `reset`. */
  transaction = new Transaction<Request>();
  /** Undefined until the client has authenticated. */
  #role: Role | undefined;
  /** The number of the selected database, or -1 if it does not exist. */
  selected = 0;

  constructor(port: PortContext, client: { readonly id: number; readonly peer: string }) {
    this.port = port;
    this.id = client.id;
    this.peer = client.peer;
    this.#role = port.tokens === undefined ? "admin" : undefined;
  }

  get isAuthenticated(): boolean {
    return this.#role !== undefined;
  }

  get mayWrite(): boolean {
    return this.#role === "admin";
  }

  /** For changes that depend on what is there, and for counters. They do not work at level `one`. */
  get target(): Target {
    return { kv: this.port.kv, consistency: this.level === "one" ? "quorum" : this.level };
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
    const command = this.port.commands.get((request[0] ?? "").toLowerCase());
    if (command === undefined) return this.refuse(missingCommand(request));
    const refusal = this.#refusalOf(command, request);
    if (refusal !== undefined) return this.refuse(refusal, request);
    const words = request.slice(1);
    if (this.transaction.isOpen && command.immediate !== true)
      return answerOf(() => this.transaction.add({ command, words }));
    if (command.waits === undefined) return run({ command, words }, this);
    return answerOf(() => wait(() => run({ command, words }, this), command, words, this));
  }

  /**
   * The selected database. The commands of a client that has selected one that does not exist would
   * go to the wrong database, because some clients ignore that error.
   * @throws RedisError if there is no such database
   */
  get database(): number {
    if (this.selected !== NO_DATABASE) return this.selected;
    throw new RedisError(
      "NOPERM nothing was done: this connection has selected a database that does not exist. Send SELECT 0, or " +
        `connect with a database number up to ${DATABASES - 1}`,
    );
  }

  /** @throws RedisError if there is no such database */
  select(word: Word): void {
    this.selected = databaseFor(word, this.port.database0For) ?? NO_DATABASE;
    if (this.selected !== NO_DATABASE) return;
    integerOf(word); // it throws if this is no number
    throw new RedisError("ERR DB index is out of range");
  }

  /** The cluster's key for an argument. @throws RedisError if there can be no such key */
  keyOf(word: Word): string {
    return keyIn(this.database, word);
  }

  keysOf(words: readonly string[]): string[] {
    return words.map((word) => this.keyOf(word));
  }

  /** @param command Its name, for the error. @throws RedisError if the client has not sent MULTI */
  endTransaction(command: string): Transaction<Request> {
    const { transaction } = this;
    if (!transaction.isOpen) throw new RedisError(`ERR ${command} without MULTI`);
    this.transaction = new Transaction();
    return transaction;
  }

  /** Whether the client wants no reply to the request that has just begun. */
  takeSilence(): boolean {
    if (this.silence === 0) return false;
    this.silence--;
    return true;
  }

  /** As after connecting, but the client keeps its id. */
  reset(): void {
    this.version = 2;
    this.name = "";
    this.silence = 0;
    this.level = "quorum";
    this.#role = this.port.tokens === undefined ? "admin" : undefined;
    this.transaction = new Transaction();
    this.selected = 0;
  }

  /** Refuses a request, and the transaction that it belongs to. A refused EXEC ends it. */
  refuse(text: string, [name = ""]: readonly string[] = []): Failure {
    this.transaction.spoil();
    if (name.toLowerCase() !== "exec") return { error: text };
    if (this.transaction.isOpen) this.endTransaction("EXEC");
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
    return undefined;
  }
}

/** Runs a command. Only rejects if we have a bug. */
export function run({ command, words }: Request, session: RedisSession, update?: Update): Reply | Promise<Reply> {
  return answerOf(() => command.run(words, session, update));
}
