// One TCP connection of the Redis port: pipelining and backpressure. Its output is in
// reply-queue.ts, and how it ends in life-cycle.ts.
//
// Pipelined requests run concurrently, so the client library can batch them for the leader. It
// preserves the order of requests for the same key.
//
// Reading pauses while a client has too many requests in flight, or does not read its replies.
// read-ahead.ts is for clients that read only after they have sent all.
//
// Reading continues behind a blocking command, because a disconnect only shows after all input. As
// in Redis, a client that leaves while it is blocked pops nothing, and its later requests do not run.
//
// Messages for a subscriber queue up with its replies. They cannot be paused without slowing down
// other subscribers, so a subscriber that falls too far behind is disconnected.
//
// Its buffers and its running requests count against the port's memory budget.
import type { Socket } from "node:net";
import type { Backpressure, PausableConnection } from "../../shared/net/backpressure.ts";
import { COUNTED_BYTES_MIN, type Holder, type Reservation } from "../../shared/net/memory-budget.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import { keysIn } from "./commands/data-command.ts";
import { type KeyLock, KeyLocks, lockOf } from "./key-locks.ts";
import { LifeCycle } from "./life-cycle.ts";
import type { RedisMetrics } from "./metrics.ts";
import type { Frame } from "./pubsub/frames.ts";
import { ReadAhead } from "./read-ahead.ts";
import { failureOf, withinBudget } from "./replies.ts";
import { LARGE_REPLY_BYTES, ReplyQueue } from "./reply-queue.ts";
import {
  argsBytes,
  detached,
  encode,
  isFailure,
  NULL_ARRAY,
  ProtocolError,
  RedisError,
  type Reply,
  type RequestLimits,
  RequestReader,
} from "./resp.ts";
import { costOf, type RequestCost, type RunningRequests } from "./running-requests.ts";
import { NO_REPLY, type RedisSession, type Request } from "./session.ts";

export const REQUEST_LIMITS: RequestLimits = { requestBytesMax: 8 * 1024 * 1024, argsMax: 128 * 1024 };
/** The same as in Redis. */
const UNAUTHENTICATED_LIMITS: RequestLimits = { requestBytesMax: 16 * 1024, argsMax: 10 };
const AUTH_MS_MAX = 10_000;

/** No further request starts while the client has this much output to read. */
const UNREAD_BYTES_MAX = 1024 * 1024;
/** How much input is buffered behind a blocking command. */
const BEHIND_BLOCKING_BYTES_MAX = 8 * 1024 * 1024;
/** A subscriber with more output to read is disconnected. The same as in Redis. */
const SUBSCRIBER_UNREAD_BYTES_MAX = 32 * 1024 * 1024;
/**
 * How long a request may have waited, and still start without its socket. A client that has timed
 * out goes on with a new connection, whose writes a late request would overwrite.
 */
const ABANDONED_MS_MAX = 1_000;
/** How long the running requests of a revoked token may take to fail. */
const EXPELLED_MS_MAX = 500;
/** Idle time before TCP keepalive probes start. */
const KEEP_ALIVE_MS = 30_000;

export interface ConnectionHost {
  readonly backpressure: Backpressure;
  readonly running: RunningRequests;
  readonly metrics: RedisMetrics;
  /** The connection is being closed, because the client does not read. */
  fellBehind(reason: string): void;
  closed(): void;
}

/** What a request holds while it runs. */
interface Claims {
  readonly cost: RequestCost;
  readonly isExclusive: boolean;
  readonly lock: KeyLock | undefined;
}

export class RedisConnection implements PausableConnection, Holder {
  readonly peer: string;
  readonly #socket: Socket;
  readonly session: RedisSession;
  readonly #host: ConnectionHost;
  readonly #reader: RequestReader;
  readonly #readAhead: ReadAhead;
  readonly #replies: ReplyQueue;
  readonly #life: LifeCycle;
  readonly #authTimer: NodeJS.Timeout | undefined;
  #running = 0;
  /** Whether the request in flight excludes all others. */
  #isExclusive = false;
  #isBlocking = false;
  readonly #keyLocks = new KeyLocks();
  /** The next request, if it has to wait for conflicting ones. */
  #waiting: readonly string[] | undefined;
  #isFlushScheduled = false;
  /** Since when requests have been waiting to start, without a break. */
  #fullSinceMs: number | undefined;
  #isPausedAsFull = false;
  #pauses = 0;

  /** Starts reading. @param socket Must have the option `allowHalfOpen`. */
  constructor(socket: Socket, session: RedisSession, host: ConnectionHost) {
    this.peer = session.peer;
    this.#socket = socket;
    this.session = session;
    session.isDisconnected = () => this.#life.client !== "connected" || this.#life.port !== "open";
    session.close = () => this.end();
    session.expel = () => this.#expel();
    session.push = (frame) => this.#push(frame);
    this.#host = host;
    this.#reader = new RequestReader(session.isAuthenticated ? REQUEST_LIMITS : UNAUTHENTICATED_LIMITS);
    this.#readAhead = new ReadAhead(socket, this);
    this.#replies = new ReplyQueue(socket);
    this.#life = new LifeCycle(socket, () => this.#released());
    if (!session.isAuthenticated) this.#authTimer = setTimeout(() => this.destroy(), AUTH_MS_MAX);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.on("data", (chunk: Buffer) => this.#received(chunk));
    socket.on("drain", () => this.#flush(true));
    socket.on("end", () => this.#clientLeft("halfClosed"));
    socket.on("error", () => {}); // "close" follows
    socket.on("close", () => this.#socketClosed());
  }

  get token(): string {
    return this.session.token;
  }

  get heldBytes(): number {
    const socket = this.#socket;
    if (socket.destroyed && this.#life.hasEnded) return 0;
    const waiting = this.#waiting === undefined ? 0 : argsBytes(this.#waiting);
    const input = this.#reader.heldBytes + socket.readableLength + waiting + this.session.name.length;
    return input + this.#replies.heldBytes;
  }

  get isWaiting(): boolean {
    return this.#socket.writableLength === 0 && (this.#running > 0 || this.#host.backpressure.isWaiting(this));
  }

  evict(): void {
    this.destroy();
  }

  pause(): void {
    if (this.#pauses++ === 0) this.#socket.pause();
  }

  resume(): void {
    if (--this.#pauses !== 0) return;
    this.#socket.resume();
    this.#host.backpressure.memory.update(this, true); // the pause was not its fault
  }

  stuck(): void {
    this.#fellBehind("it reads no replies, and its pipeline is too long to buffer");
  }

  #fellBehind(reason: string): void {
    this.#host.fellBehind(reason);
    this.destroy();
  }

  destroy(): void {
    this.#replies.clear();
    this.#life.destroy();
  }

  /** Accepts no more requests, sends the outstanding replies, and closes the connection. */
  end(): void {
    this.#life.end();
    this.session.subscriptions.leave();
    this.#scheduleFlush();
  }

  #expel(): void {
    this.end();
    setTimeout(() => this.destroy(), EXPELLED_MS_MAX).unref();
  }

  #received(chunk: Buffer): void {
    if (this.#life.port !== "open") return;
    this.#reader.push(chunk);
    this.#proceed();
    this.#host.backpressure.memory.update(this, true);
  }

  #clientLeft(how: "halfClosed" | "gone"): void {
    this.#life.clientLeft(how);
    this.#proceed();
  }

  /** Starts buffered requests until the window is full. */
  #proceed(): void {
    if (this.#life.client === "gone" && this.#isLate) this.end();
    let began = false;
    while (this.#hasCapacity) {
      const request = this.#waiting ?? this.#read();
      if (request === undefined) return this.#awaitMore(began);
      if (!this.#begin(request)) break;
      began = true;
    }
    // It is not sending a large request now, so others may.
    this.#host.backpressure.received(this, 0, false);
    // With no input buffered, keep reading in order to notice a disconnect.
    this.#setFull(this.#life.port === "open" && (this.#waiting !== undefined || this.#reader.bufferedBytes > 0));
  }

  get #hasCapacity(): boolean {
    if (this.#life.port !== "open" || this.#isExclusive || this.#replies.isFull) return false;
    if (this.#running > 0 && this.#host.running.isFull) return false;
    return this.#life.client === "gone" || this.#socket.writableLength < UNREAD_BYTES_MAX;
  }

  get #isLate(): boolean {
    return this.#fullSinceMs === undefined || monotonicMs() - this.#fullSinceMs > ABANDONED_MS_MAX;
  }

  #read(): readonly string[] | undefined {
    while (this.#life.port === "open") {
      try {
        return this.#reader.next();
      } catch (error) {
        if (!(error instanceof RedisError)) throw error;
        this.#warn(undefined, error.message, []);
        const refusal = encode(this.session.refuse(error.message), this.session.version);
        this.#replies.fill(this.#replies.reserve(), this.session.skipsReply() ? "" : refusal);
        if (error instanceof ProtocolError) this.end();
        else this.#scheduleFlush();
      }
    }
    return undefined;
  }

  #awaitMore(began: boolean): void {
    this.#setFull(false);
    if (this.#life.client !== "connected") this.end();
    if (this.#life.port === "open") this.#host.backpressure.received(this, this.#reader.bufferedBytes, !began);
  }

  #setFull(isFull: boolean): void {
    const isBlocked = isFull && this.#socket.writableLength >= UNREAD_BYTES_MAX && this.session.isAuthenticated;
    if (isBlocked) this.#readAhead.blocked(this.#reader.heldBytes);
    else this.#readAhead.unblocked();
    this.#fullSinceMs = isFull ? (this.#fullSinceMs ?? monotonicMs()) : undefined;
    const readsOn = this.#isBlocking && !isBlocked && this.#reader.heldBytes < BEHIND_BLOCKING_BYTES_MAX;
    const pauses = isFull && !readsOn;
    if (pauses === this.#isPausedAsFull) return;
    this.#isPausedAsFull = pauses;
    if (pauses) this.pause();
    else this.resume();
  }

  /** Returns false if the request must wait until earlier ones have ended. */
  #begin(request: readonly string[]): boolean {
    const session = this.session;
    const name = (request[0] ?? "").toLowerCase();
    const command = session.port.commands.get(name);
    const args = request.slice(1);
    const excludes = command?.changesContext?.(args, session) ? "all" : command?.excludes?.(args);
    const isExclusive = excludes === "all";
    const lock = command && excludes && !isExclusive ? lockOf(name, command, args, excludes) : undefined;
    const mustWait = this.#keyLocks.blocks(command, args, lock) || (isExclusive && this.#running > 0);
    this.#waiting = mustWait ? request : undefined;
    if (mustWait) return false;
    const beganAtMs = monotonicMs();
    // A blocking command would delay messages, and the error of a SUBSCRIBE has to follow its
    // confirmations. But EXEC may contain HELLO, which changes how pushes are encoded.
    const pending = this.#replies.reserve(isExclusive && name !== "exec");
    const ticket = session.publisher.order.begin();
    const cost = costOf(command, args);
    const reservation = cost.bytes < COUNTED_BYTES_MIN ? undefined : session.port.reserve();
    const queued = name === "exec" ? session.multi.requests : undefined;
    const reply = this.#execute(request, name, cost, reservation);
    const { version } = session;
    const isSilent = session.skipsReply();
    const ended = (result: Reply): void => {
      reservation?.release();
      const sent = withinBudget(result, () => this.#replies.unsentBytes, command?.writes === true || name === "exec");
      // EXEC may contain HELLO.
      const isUnwanted = isSilent || result === NO_REPLY || this.#life.hasEnded;
      const text = isUnwanted ? "" : encode(sent, isExclusive ? session.version : version);
      this.#replies.fill(pending, text);
      // Many clients can get a large reply in one event loop iteration: the flush is too late.
      if (text.length >= LARGE_REPLY_BYTES) this.#host.backpressure.memory.update(this, false);
      session.publisher.order.end(ticket);
      if (isFailure(sent)) this.#warn(request[0], sent.error, queued ?? (command ? [{ command, args }] : []));
      if (command) this.#host.metrics.record(name, sent, monotonicMs() - beganAtMs);
      if (command && session.port.app) session.port.app.totals.commands++;
      if (this.#reader.limits === UNAUTHENTICATED_LIMITS && session.isAuthenticated) this.#authenticated();
      this.#scheduleFlush();
    };
    if (reply instanceof Promise) this.#trackRunning(reply, ended, { cost, isExclusive, lock });
    else ended(reply);
    return true;
  }

  /** @param requests Their keys are named. */
  #warn(name: string | undefined, error: string, requests: readonly Request[]): void {
    if (!this.session.isAuthenticated) return;
    const keys = (): string[] =>
      requests.flatMap(({ command, args }) => (command.keys ? keysIn(args, command.keys) : []));
    this.session.port.warnings.failed({ name, keys, peer: this.peer, error });
  }

  /** Refuses the request if the port has no memory for it. */
  #execute(
    request: readonly string[],
    name: string,
    cost: RequestCost,
    reservation?: Reservation,
  ): Reply | Promise<Reply> {
    try {
      reservation?.add(cost.bytes);
    } catch (error) {
      return this.session.refuse(failureOf(error).error, request);
    }
    return this.session.execute(cost.kind === "blocking" ? request.map(detached) : request, name);
  }

  /** Adds only one promise, because each costs as much as parsing the request. */
  #trackRunning(reply: Promise<Reply>, ended: (reply: Reply) => void, { cost, isExclusive, lock }: Claims): void {
    this.#running++;
    this.#host.running.began(cost);
    this.#isExclusive = isExclusive;
    this.#isBlocking = cost.kind === "blocking";
    if (lock) this.#keyLocks.add(lock);
    void reply.then((result) => {
      ended(result);
      this.#running--;
      this.#host.running.ended(cost);
      this.#isExclusive = false;
      if (this.#isBlocking && this.#life.client !== "connected" && result === NULL_ARRAY) this.end();
      this.#isBlocking = false;
      if (lock) this.#keyLocks.delete(lock);
      if (cost.kind === "large") this.#host.backpressure.resumeWaiting();
    });
  }

  #authenticated(): void {
    clearTimeout(this.#authTimer);
    this.#reader.limits = REQUEST_LIMITS;
  }

  #push(frame: Frame): void {
    if (this.#socket.destroyed) return;
    if (this.#replies.push(frame) > SUBSCRIBER_UNREAD_BYTES_MAX) this.#fellBehind("it reads its messages too slowly");
    else this.#scheduleFlush();
  }

  /** Coalesces the replies of one event loop iteration into one write. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  /** @param hasDrained Whether the client has read all of its output. */
  #flush(hasDrained = false): void {
    if (this.#life.hasEnded) return;
    this.#replies.flush();
    if (this.#life.port === "ending" && this.#replies.isEmpty) this.#close();
    else if (this.#fullSinceMs !== undefined || this.#life.client !== "connected") this.#proceed();
    this.#host.backpressure.memory.update(this, hasDrained);
  }

  #close(): void {
    clearTimeout(this.#authTimer);
    this.#readAhead.unblocked();
    this.#life.close(this.session.hasQuit);
  }

  #socketClosed(): void {
    const { peer, session } = this;
    const hasBacklog = this.#life.port === "open" && this.#fullSinceMs !== undefined && !this.#isBlocking;
    if (hasBacklog && session.isAuthenticated) session.port.warnings.abandoned(peer);
    if (this.#life.port !== "open" || this.#isLate) return this.#life.release();
    // A paused socket keeps what it has read.
    for (let chunk: unknown; (chunk = this.#socket.read()) instanceof Buffer;) this.#reader.push(chunk);
    this.#clientLeft("gone");
  }

  #released(): void {
    clearTimeout(this.#authTimer);
    this.session.closed();
    this.#host.backpressure.closed(this);
    this.#host.backpressure.memory.release(this);
    this.#host.closed();
  }
}
