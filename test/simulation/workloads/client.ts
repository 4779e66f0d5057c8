// One client of a simulated cluster. It sends one operation after the other, over connections that
// break, and the client library's own state machine decides what is retried.
import {
  type AtomicMessage,
  AttemptHistory,
  type OperationMessage,
  type SnapshotMessage,
} from "../../../shared/client/requests/retries/retry.ts";
import { type ErrorCode, KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_MAX, OPERATIONS_REMEMBERED_MAX, OPERATIONS_REMEMBERED_MS } from "../../../shared/limits.ts";
import { changesKeys } from "../../../shared/protocol/operations.ts";
import { format, highest, parsePair, type Version, ZERO } from "../../../shared/model/record.ts";
import { checkDurable, type Confirmed } from "../checkers/durability.ts";
import { inTime } from "./connected.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { between, pick, type Random } from "../world/random.ts";
import { RpcConnection, type World } from "../world/world.ts";

export type ClientMessage = OperationMessage | AtomicMessage | SnapshotMessage;

export interface Recorded {
  ok(answer: Message): void;
  failed(error: KvError): void;
}

export interface ClientHost<Sent extends ClientMessage> {
  draw(random: Random): { readonly message: Sent; readonly pauseMs: number };
  drawBurst(random: Random): readonly Sent[] | undefined;
  inOrder(burst: readonly Answered<Sent>[]): void;
  record(client: number, message: Sent): Recorded;
  ended(): void;
  readonly retryMsMax: number;
  readonly anyCoordinator: boolean;
}

/** An operation that was sent together with others, and the version in its answer. */
export interface Answered<Sent extends ClientMessage> {
  readonly message: Sent;
  version: Version | undefined;
}

interface Connection {
  readonly rpc: RpcConnection;
  readonly address: string;
  /** The latest version that its leader has given out, as far as is known here. */
  latest: Version;
  /** Requests that wait for the answer to the first hello. Undefined: none has to wait. */
  waiting: (() => void)[] | undefined;
}

/** No run has more operations. */
const OPERATIONS_MAX = 10_000;

/**
 * Without a client id (C14), only the leader's memory stops a first attempt that arrives after its
 * retry. So clients name themselves, as the library does, in runs that have drawn a short memory.
 */
function needsClientId(): boolean {
  const remembered = { ms: OPERATIONS_REMEMBERED_MS, operations: OPERATIONS_REMEMBERED_MAX };
  return remembered.ms < DEADLINE_MS_MAX || remembered.operations < OPERATIONS_MAX;
}

/** An answer, and a version that the leader had given out before it got the request. */
type Settled = (answer: Message, after: string) => void;

/**
 * One client. It sends one operation after the other, or several at once over one connection. Every
 * second client uses the compact form of messages.
 */
export class Client<Sent extends ClientMessage> {
  readonly #world: World;
  readonly #number: number;
  readonly #host: ClientHost<Sent>;
  readonly #process: Process;
  readonly #random: Random;
  /** What its operation ids say about their order (C21). */
  readonly #mark: string | undefined;
  #left: number;
  #counter = 0;
  #connection: Connection | undefined;

  constructor(world: World, number: number, operations: number, host: ClientHost<Sent>) {
    this.#world = world;
    this.#number = number;
    this.#left = operations;
    this.#host = host;
    this.#process = new Process(`client ${number}`, world.timers);
    this.#process.start();
    this.#random = world.stream(this.#process.name);
    this.#mark = pick(world.stream(`ids of ${this.#process.name}`), ["#", "#", "!", ":"]);
  }

  next(): void {
    if (this.#left-- <= 0) return this.#host.ended();
    // Retries draw from the other stream, so they do not shift the operations.
    const random = this.#world.stream(`operations of ${this.#process.name}`);
    const burst = this.#host.drawBurst(random);
    const { message, pauseMs } = this.#host.draw(random);
    this.#world.timers.after(pauseMs, () => (burst ? this.#beginAll(burst) : this.#begin(message)));
  }

  /** Ends after the operation that it has drawn. */
  stop(): void {
    this.#left = 0;
  }

  #begin(message: Sent): void {
    const recorded = this.#host.record(this.#number, message);
    this.#attempt(this.#sendingOf(message), recorded, this.#world.timers.now);
  }

  #sendingOf(message: Sent): AttemptHistory<Sent> {
    const operation = `${this.#number}${this.#mark}${++this.#counter}`;
    return new AttemptHistory<Sent>(changesKeys(message.op) ? ({ ...message, operation } as Sent) : message);
  }

  /** Sends all of them at once. None is retried, because that would change their order. */
  #beginAll(messages: readonly Sent[]): void {
    const burst = messages.map((message): Answered<Sent> => ({ message, version: undefined }));
    let open = burst.length;
    for (const one of burst) {
      const recorded = this.#host.record(this.#number, one.message);
      const sending = this.#sendingOf(one.message);
      this.#send(sending, (answer, after) => {
        if (answer["status"] === "ok") {
          // A counter that has reached its bound has the version of an earlier write.
          if (answer["applied"] !== false) one.version = parsePair(String(answer["version"]));
          recorded.ok(answer);
        } else recorded.failed(finalError(sending, errorOf(answer), after));
        if (--open > 0) return;
        this.#host.inOrder(burst);
        this.next();
      });
    }
  }

  #attempt(sending: AttemptHistory<Sent>, recorded: Recorded, startedAt: number): void {
    this.#send(sending, (answer, after) => {
      if (answer["status"] === "ok") {
        recorded.ok(answer);
        this.next();
      } else this.#failed(sending, recorded, startedAt, { error: errorOf(answer), after });
    });
  }

  /** @param settled Called once. */
  #send(sending: AttemptHistory<Sent>, settled: Settled): void {
    const connection = this.#connected();
    const message = sending.message as unknown as Message;
    let after = connection.latest;
    const sentIn = sending.mayHaveHappened ? undefined : this.#world.leader?.core?.state;
    const end = (answer: Message): void => {
      if (answer["status"] === "ok" && changesKeys(sending.message.op)) {
        const version = parsePair(String(answer["version"])) ?? ZERO;
        connection.latest = highest(connection.latest, version);
        if (answer["applied"] !== false) this.#checkDisks(sending.message, version, sentIn);
      }
      settled(answer, format(after));
    };
    const settle = inTime(this.#world, message, end, () => this.#leave());
    const compact = this.#number % 2 === 0;
    const named = needsClientId() && { clientId: this.#process.name };
    connection.rpc.ask({ op: "hello", versions: [2, 2], compact, ...named }, (answer) => {
      // Like the library, it takes no epoch from a coordinator that does not lead.
      after = highest(after, parsePair(String(answer["latest"])) ?? ZERO);
      for (const waiting of connection.waiting ?? []) waiting();
      connection.waiting = undefined;
    });
    const send = (): void => {
      if (connection.rpc.usable) connection.rpc.ask(message, settle, compact);
      else settle({ status: "error", code: "NO_LEADER", message: "the connection was lost; nothing was sent" });
    };
    if (connection.waiting) connection.waiting.push(send);
    else send();
  }

  #checkDisks(message: ClientMessage, version: Version, sentIn: Confirmed["sentIn"]): void {
    if (message.op === "atomic")
      for (const { key } of message.changes ?? []) checkDurable(this.#world, { key, version, level: "quorum" });
    else if ("key" in message)
      checkDurable(this.#world, { key: message.key, version, level: message.consistency ?? "quorum", sentIn });
  }

  #failed(
    sending: AttemptHistory<Sent>,
    recorded: Recorded,
    startedAt: number,
    { error, after }: { readonly error: KvError; readonly after: string },
  ): void {
    const decision = sending.failed(error, after);
    const over = this.#world.timers.now - startedAt > this.#host.retryMsMax;
    if (decision.kind === "fail" || over || (decision.kind === "find leader" && decision.times > 5)) {
      recorded.failed(decision.kind === "fail" ? decision.error : sending.finalError(error));
      return this.next();
    }
    if (decision.kind === "find leader") this.#leave();
    this.#world.timers.after(between(this.#random, 1, 300), () => this.#attempt(sending, recorded, startedAt));
  }

  /** Connects to the leader, or to any coordinator if there is no leader. */
  #connected(): Connection {
    if (this.#connection?.rpc.usable === true) return this.#connection;
    const { coordinators, network } = this.#world;
    const random = this.#random;
    const leader = this.#host.anyCoordinator ? undefined : this.#world.leader;
    const address = leader?.process.name ?? pick(random, [...coordinators.keys()]) ?? "";
    const rpc = new RpcConnection(network, this.#process, address);
    this.#connection = { rpc, address, latest: ZERO, waiting: needsClientId() ? [] : undefined };
    return this.#connection;
  }

  #leave(): void {
    this.#connection?.rpc.close();
    this.#connection = undefined;
  }
}

/** The error of an operation that is not retried. */
function finalError<Sent extends ClientMessage>(sending: AttemptHistory<Sent>, error: KvError, after: string): KvError {
  const decision = sending.failed(error, after);
  return decision.kind === "fail" ? decision.error : sending.finalError(error);
}

export function errorOf({ status: _status, code, message, ...details }: Message): KvError {
  return new KvError(code as ErrorCode, String(message), details);
}
