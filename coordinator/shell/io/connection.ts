// Sends the requests of the shell's commands, with the client library.
//
// `connect` opens the session. It fails at once if nothing answers, and without a leader it yields
// a process that can say why there is none. If the leader goes away, the library's retry loop takes
// over: it finds the next leader, and resends a write with its operation id (C8). With an
// application's token, commands see their keys without its prefix.

import type { OnProgress } from "../../../shared/client/connection/calls.ts";
import { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { checkFitsLine, fitted } from "../../../shared/client/connection/line-fit.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { OperationIds } from "../../../shared/client/requests/retries/operation-ids.ts";
import { RetryLoop } from "../../../shared/client/requests/retries/retry-loop.ts";
import { waitFor } from "../../../shared/client/waits/deadline.ts";
import { awaitedNode, mayChange, RetryBudget } from "../../../shared/client/requests/retries/retry.ts";
import { KvError } from "../../../shared/errors.ts";
import { hiddenPrefix } from "../../../shared/model/applications.ts";
import { isEmbeddedAddress } from "../../../shared/model/embedded-address.ts";
import { monotonicMs, wallClockMs } from "../../../shared/process/clock.ts";
import type { AnswerTo, CoordinatorMessage } from "../../../shared/protocol/client-messages.ts";
import { HiddenPrefix } from "../../../shared/protocol/applications/hidden-prefix.ts";
import { isOperation, OPERATIONS } from "../../../shared/protocol/operations.ts";
import type { Connection } from "../command.ts";
import { messageOf } from "../failure.ts";
import type { ShellOptions } from "./options.ts";

interface ConnectionOptions extends Pick<ShellOptions, "connect"> {
  readonly onLost: (reason: string) => void;
  /** Closes the connection. */
  readonly closing: AbortSignal;
}

interface CallOptions<Answer> {
  readonly onProgress?: OnProgress<Answer>;
  /** Ends the retries. Default: `closing` does. */
  readonly signal?: AbortSignal;
}

/** A failover takes a second or two, and up to ten on a busy machine. */
export const FAILOVER_MS = 10_000;
/** The leader drops a frozen node after ten seconds, and then moves its slots (M11). */
const FALLBACK_MS = 30_000;
/** A change of the cluster state first answers when it is stored, which a failover delays. */
const BEGIN_MS = 15_000;
/** A leader that ignores the ping before a write is replaced by then, which ends its session. */
const PING_MS_MAX = 4_000;

export class CoordinatorConnection {
  readonly #options: ConnectionOptions;
  /** Keeps the session. */
  readonly #finder: LeaderFinder;
  readonly #budget = new RetryBudget();
  #ids: OperationIds | undefined;
  #opening: Promise<Session> | undefined;
  /** The voters and standbys that the lost leader had named. */
  #others: string[] = [];
  /** The coordinator that the user has switched to, if any. */
  #target: string | undefined;
  /** The node that the user reads from, if any. */
  #node: { readonly id: string; readonly address: string } | undefined;

  constructor(options: ConnectionOptions) {
    this.#options = options;
    const onLost = ({ hello: { others = [] } }: Session, reason: string): void => {
      this.#others = [...others];
      options.onLost(reason);
    };
    this.#finder = new LeaderFinder([], {}, (address) => options.connect(address), { onLost });
    options.closing.addEventListener("abort", () => void this.#finder.close());
  }

  get target(): Connection {
    if (this.#node !== undefined) return { kind: "node", name: this.#node.id, address: this.#node.address };
    const { session } = this.#finder;
    const leader = isEmbeddedAddress(session?.hello.leader) ? undefined : session?.hello.leader;
    const address = this.#target ?? leader ?? session?.address ?? "not connected";
    return { kind: this.#target === undefined ? "leader" : "coordinator", name: address, address };
  }

  /** Replaces the listener for requests that wait for a node. */
  whenNodeAwaited(listener: (node: string) => void): void {
    this.#finder.onNodeAwaited = listener;
  }

  /** Sends a request to the leader. @throws KvError */
  async call<Op extends CoordinatorMessage["op"]>(
    message: CoordinatorMessage & { readonly op: Op },
    options: CallOptions<AnswerTo<Op>> = {},
  ): Promise<AnswerTo<Op>> {
    const session = await this.open();
    const hidden = new HiddenPrefix(hiddenPrefix(session.hello.grant));
    this.#ids ??= new OperationIds(session.hello.grant);
    const request = hidden.request(mayChange(message) ? { ...message, operation: this.#ids.next(":") } : message);
    if (request.op === "atomic") checkFitsLine(request, session.hello.valueBytesMax);
    const send = (to: Session): Promise<AnswerTo<Op>> =>
      to.call(fitted(request, to.hello), options.onProgress, limitsOf(request));
    const { signal = this.#options.closing } = options;
    if (mayChange(request) && !session.latest.isRecentFor(monotonicMs()))
      await waitFor({ deadlineAtMs: monotonicMs() + PING_MS_MAX, signal }, (done) => session.latest.onRefresh(done));
    const [after, startedAtMs] = [session.latest.version, wallClockMs()];
    const recover = async (error: KvError): Promise<AnswerTo<Op>> => {
      const awaitsNode = awaitedNode(error) !== undefined;
      if (awaitsNode || (!changesCluster(request) && (await this.#isFailover(error, session)))) {
        const deadlineAtMs = monotonicMs() + (limitsOf(request).timeoutMs ?? (awaitsNode ? FALLBACK_MS : FAILOVER_MS));
        const operation = { message: request, place: null, startedAtMs, deadlineAtMs, signal };
        const loop = new RetryLoop(operation, { finder: this.#finder, budget: this.#budget });
        // The first retry may use the same silent connection, which must not cost two attempts.
        const isFree = error.code === "TIMEOUT";
        return (await loop.run({ session, after, error, isFree })) as AnswerTo<Op>;
      }
      const { leader } = error.details;
      if (error.code !== "NOT_LEADER" || typeof leader !== "string") throw error;
      return await send(await this.#replace(session, leader));
    };
    try {
      return hidden.answer(message, await send(session).catch(recover));
    } catch (error) {
      throw hidden.error(error);
    }
  }

  async open(): Promise<Session> {
    return this.#finder.session ?? (await this.#connect(this.#target));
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
    if (isEmbeddedAddress(address))
      throw new KvError("BAD_REQUEST", `an embedded store has one copy, so get already reads from ${id}`);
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
    this.#finder.use(session);
  }

  /** Whether another leader may answer soon. A cluster without a majority is not waited for. */
  async #isFailover({ code, details }: KvError, session: Session): Promise<boolean> {
    if (session.isNode) return false;
    if (code === "TIMEOUT") return "op" in details; // it is this side's own, so the leader has not answered
    if (code !== "NO_LEADER" || !session.open)
      return ["NO_LEADER", "NOT_LEADER", "SHUTTING_DOWN", "LOST"].includes(code);
    const { hello } = await this.#replace(session, session.address);
    return hello.role === "standby" || (hello.role === "leader" && hello.epoch > session.epoch);
  }

  /** Connects to this address, unless a concurrent call has replaced the session. */
  #replace(session: Session, address: string): Promise<Session> {
    return session === this.#finder.session ? this.#connect(address) : this.open();
  }

  /** Concurrent calls share one connection attempt. */
  #connect(address: string | undefined): Promise<Session> {
    this.#opening ??= this.#connectTo(address).finally(() => (this.#opening = undefined));
    return this.#opening;
  }

  async #connectTo(address: string | undefined): Promise<Session> {
    try {
      const session = (address === undefined && (await this.#successor())) || (await this.#options.connect(address));
      this.#finder.use(session);
      return session;
    } catch (error) {
      if (error instanceof KvError && error.code !== "NODE_UNREACHABLE") throw error;
      throw new KvError("NO_LEADER", messageOf(error), error instanceof KvError ? error.details : {});
    }
  }

  /** Another coordinator of the cluster. The user may have named only the one that was lost. */
  async #successor(): Promise<Session | undefined> {
    const { connect } = this.#options;
    const found = await LeaderFinder.searchOnce(this.#others.splice(0), connect);
    const session = found.session ?? (found.reachable === undefined ? undefined : await connect(found.reachable));
    if (session?.isNode === false && session.hello.cluster === this.#finder.cluster) return session;
    await session?.close();
    return undefined;
  }
}

/** Such a request has no operation id, so it is only resent if it was turned away. */
function changesCluster({ op }: CoordinatorMessage): boolean {
  return isOperation(op) && ["topology", "application"].includes(OPERATIONS[op].kind);
}

/** A measurement may outlast the session's timeout. The leader ends it at its own deadline. */
function limitsOf(message: CoordinatorMessage): { readonly timeoutMs?: number } {
  if (changesCluster(message)) return { timeoutMs: BEGIN_MS };
  return message.op === "usage" && message.timeoutMs !== undefined ? { timeoutMs: message.timeoutMs + BEGIN_MS } : {};
}
