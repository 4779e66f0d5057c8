// The shell's connection to the coordinator that runs its commands.
//
// It connects lazily through `connect`, which finds the leader, and reconnects after a loss. A
// command follows NOT_LEADER redirects. A write is only resent if the first attempt had no effect.
// With an application's token, commands see their keys without its prefix.

import { checkFitsLine, fitted } from "../../../shared/client/connection/line-fit.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { hiddenPrefix } from "../../../shared/model/applications.ts";
import type { AnswerTo, CoordinatorMessage } from "../../../shared/protocol/client-messages.ts";
import { HiddenPrefix } from "../../../shared/protocol/hidden-prefix.ts";
import { isOperation, OPERATIONS } from "../../../shared/protocol/operations.ts";
import type { Connection } from "../command.ts";
import { messageOf } from "../failure.ts";

/** The part of a session that the shell uses. Tests implement it. */
export type ShellSession = Pick<
  Session,
  "address" | "hello" | "isNode" | "open" | "closed" | "call" | "drain" | "close"
>;

/** Connects to exactly this address. Without one, finds the leader. @throws KvError */
export type Connect = (address?: string) => Promise<ShellSession>;

interface CoordinatorConnectionOptions {
  readonly connect: Connect;
  /** Reports that the connection was lost, or is back. */
  readonly notify: (line: string) => void;
  /** Interval of background reconnects, in ms. Default: reconnect on the next command. */
  readonly retryMs?: number;
}

/**
 * A change of the cluster state first answers when it is stored, which may take long during a
 * failover.
 */
const BEGIN_MS = 15_000;
/** Attempts for one command, counting redirects and reconnects. */
const ATTEMPTS_MAX = 4;

export class CoordinatorConnection {
  readonly #options: CoordinatorConnectionOptions;
  #session: ShellSession | undefined;
  #opening: Promise<ShellSession> | undefined;
  /** The coordinator that the user has switched to, if any. */
  #target: string | undefined;
  /** The node that the user reads from, if any. */
  #node: { readonly id: string; readonly address: string } | undefined;
  #retry: NodeJS.Timeout | undefined;
  #closing = false;

  constructor(options: CoordinatorConnectionOptions) {
    this.#options = options;
  }

  get target(): Connection {
    if (this.#node !== undefined) return { kind: "node", name: this.#node.id, address: this.#node.address };
    const address = this.#target ?? this.#session?.hello.leader ?? this.#session?.address ?? "not connected";
    return { kind: this.#target === undefined ? "leader" : "coordinator", name: address, address };
  }

  /** The cluster's limit for values. @throws KvError */
  async valueBytesMax(): Promise<number> {
    return (await this.open()).hello.valueBytesMax ?? VALUE_BYTES_MAX_DEFAULT;
  }

  /** Sends a request to the leader. @throws KvError */
  async call<Op extends CoordinatorMessage["op"]>(
    message: CoordinatorMessage & { readonly op: Op },
    onProgress?: (answer: AnswerTo<Op>) => void,
  ): Promise<AnswerTo<Op>> {
    const { op }: CoordinatorMessage = message;
    const kind = isOperation(op) ? OPERATIONS[op].kind : "view";
    for (let attempt = 1; ; attempt++) {
      const session = await this.open();
      const hidden = new HiddenPrefix(hiddenPrefix(session.hello.grant));
      const whole = hidden.request(message);
      if (kind === "atomic") checkFitsLine(whole, session.hello.valueBytesMax);
      const sent = fitted(whole, session.hello);
      try {
        const limits = kind === "topology" || kind === "application" ? { timeoutMs: BEGIN_MS } : limitsOf(message);
        return hidden.answer(message, await session.call(sent, onProgress, limits));
      } catch (error) {
        const leader = leaderNamed(error);
        const isRead = kind === "read" || kind === "view";
        const mayRepeat = leader !== undefined || wasNotSent(error, session) || (isRead && isLoss(error));
        if (!mayRepeat || attempt >= ATTEMPTS_MAX) throw hidden.error(error);
        if (leader === undefined) this.#lost(session, "it went away");
        else if (session === this.#session) await this.#connect(leader);
      }
    }
  }

  async open(): Promise<ShellSession> {
    return this.#session ?? (await this.#connect(this.#target));
  }

  /** Reads from the node that the user has switched to. */
  async readNode(key: string): Promise<unknown> {
    if (this.#node === undefined) throw new KvError("BAD_REQUEST", "not switched to a node");
    const session = await this.#options.connect(this.#node.address);
    try {
      return await session.call({ op: "read", key });
    } finally {
      void session.close();
    }
  }

  /**
   * From now on, reads go to this node.
   * @throws KvError if it does not answer; then nothing changes
   */
  async switchToNode(id: string, address: string): Promise<void> {
    const session = await this.#options.connect(address);
    void session.close();
    this.#node = { id, address };
  }

  /** From now on, commands go to this coordinator. Undefined: back to the leader. */
  async switchToCoordinator(address: string | undefined): Promise<void> {
    const session = await this.#options.connect(address);
    if (session.isNode) {
      void session.close();
      throw new KvError("BAD_REQUEST", `${address} is a storage node, not a coordinator; use its id: switch <id>`);
    }
    this.#node = undefined;
    this.#target = address;
    this.#adopt(session);
  }

  close(): void {
    this.#closing = true;
    clearTimeout(this.#retry);
    void this.#session?.close();
  }

  /** Concurrent calls share one connection attempt. */
  #connect(address: string | undefined): Promise<ShellSession> {
    this.#opening ??= this.#connectTo(address).finally(() => (this.#opening = undefined));
    return this.#opening;
  }

  async #connectTo(address: string | undefined): Promise<ShellSession> {
    try {
      const session = await this.#options.connect(address);
      this.#adopt(session);
      return session;
    } catch (error) {
      if (error instanceof KvError && error.code !== "NODE_UNREACHABLE") throw error;
      throw new KvError("NO_LEADER", messageOf(error));
    }
  }

  #adopt(session: ShellSession): void {
    const old = this.#session;
    this.#session = session;
    void old?.drain().then(() => old.close());
    void session.closed.then((reason) => this.#lost(session, reason));
  }

  #lost(session: ShellSession, reason: string): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    if (this.#closing) return;
    this.#options.notify(`Lost the connection to the coordinator (${reason}). Reconnecting...`);
    this.#retryLater();
  }

  #retryLater(): void {
    const { retryMs } = this.#options;
    if (retryMs === undefined || this.#closing) return;
    clearTimeout(this.#retry);
    this.#retry = setTimeout(() => {
      if (this.#closing) return;
      this.open().then(
        () => this.#options.notify("Connected again."),
        (error: unknown) => (isRefusal(error) ? this.#options.notify(error.message) : this.#retryLater()),
      );
    }, retryMs);
  }
}

function leaderNamed(error: unknown): string | undefined {
  if (!(error instanceof KvError) || error.code !== "NOT_LEADER") return undefined;
  const { leader } = error.details;
  return typeof leader === "string" && leader !== "" ? leader : undefined;
}

/** Such as for a revoked token. Further attempts would only fill the cluster's log. */
function isRefusal(error: unknown): error is KvError {
  return error instanceof KvError && error.code === "UNAUTHORIZED";
}

/** Whether the connection had ended before the request was sent. */
function wasNotSent(error: unknown, session: ShellSession): boolean {
  return error instanceof KvError && error.code === "NO_LEADER" && !session.open;
}

/** Whether the connection was lost after the request was sent. */
function isLoss(error: unknown): boolean {
  return error instanceof KvError && (error.code === "LOST" || error.code === "SHUTTING_DOWN");
}

/** A measurement may outlast the session's timeout. The leader ends it at its own deadline. */
function limitsOf(message: CoordinatorMessage): { readonly timeoutMs?: number } {
  return message.op === "usage" && message.timeoutMs !== undefined ? { timeoutMs: message.timeoutMs + BEGIN_MS } : {};
}
