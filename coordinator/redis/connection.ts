// A client's connection to the Redis port: reads requests, runs them, and sends the replies in
// order.
//
// The requests of a pipeline run at the same time, so the client library can send them to the
// leader together. It keeps the order of requests for the same key.
//
// We stop reading from a client while too many of its requests run, or while it does not read its
// replies. The limit starts low and grows with each small reply, because a pipeline of GETs might
// ask for hundreds of large values.
import type { Socket } from "node:net";
import { type Backpressure, LARGE_REQUEST_BYTES, type PausableConnection } from "../../shared/net/backpressure.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import { keysIn } from "./keyspace/working-set.ts";
import type { RedisMetrics } from "./metrics.ts";
import { encode, ProtocolError, RedisError, type Reply, type RequestLimits, RequestReader } from "./resp.ts";
import type { RedisSession } from "./session.ts";

export const REQUEST_LIMITS: RequestLimits = { requestBytesMax: 8 * 1024 * 1024, wordsMax: 128 * 1024 };
/** Limits before authentication. Redis has the same. */
const STRANGER_LIMITS: RequestLimits = { requestBytesMax: 16 * 1024, wordsMax: 10 };
const STRANGER_MS_MAX = 10_000;

/** How many requests of a client run at a time: at first, at most, and after a large reply. */
const RUNNING_FIRST = 64;
const RUNNING_MAX = 256;
const RUNNING_AFTER_LARGE = 8;
const LARGE_REPLY_BYTES = 64 * 1024;
/** If a client has this much left to read, it gets no further replies. */
const UNREAD_BYTES_MAX = 1024 * 1024;
/** How long a client may take to read the last reply and close the connection. */
const LINGER_MS_MAX = 1_000;
/** After this time without data, the system checks whether the client is still there. */
const KEEP_ALIVE_MS = 30_000;

/** What all connections share. */
export interface ConnectionHost {
  readonly backpressure: Backpressure;
  readonly metrics: RedisMetrics;
  closed(): void;
}

interface Answer {
  /** The encoded reply, or undefined while the request runs. */
  text: string | undefined;
}

export class RedisConnection implements PausableConnection {
  readonly peer: string;
  readonly #socket: Socket;
  readonly session: RedisSession;
  readonly #host: ConnectionHost;
  readonly #reader: RequestReader;
  /** In the order of the requests. */
  readonly #answers: Answer[] = [];
  #running = 0;
  /** Total size of the running requests. */
  runningBytes = 0;
  #runningMax = RUNNING_FIRST;
  /** Whether the running request allows no others at the same time. */
  #isAlone = false;
  /** The keys of running requests that take several steps. Those with the same ones are in line. */
  readonly #steps = new Set<{ readonly line: string; readonly keys: ReadonlySet<string> }>();
  /** A request that waits until others have ended. */
  #waiting: readonly string[] | undefined;
  #isFlushScheduled = false;
  /** Whether backpressure counts this client's unread replies. */
  #isBehind = false;
  #isFull = false;
  #pauses = 0;
  #hasPeerEnded = false;
  /** `ending`: accepts no more requests, and closes after the last reply. */
  #state: "open" | "ending" | "ended" = "open";
  #timer: NodeJS.Timeout | undefined;

  /** Starts reading. @param socket Must have the option `allowHalfOpen`. */
  constructor(socket: Socket, session: RedisSession, host: ConnectionHost) {
    this.peer = session.peer;
    this.#socket = socket;
    this.session = session;
    session.hasLeft = () => this.#hasPeerEnded || this.#state !== "open";
    session.close = () => this.end();
    this.#host = host;
    this.#reader = new RequestReader(session.isAuthenticated ? REQUEST_LIMITS : STRANGER_LIMITS);
    if (!session.isAuthenticated) this.#timer = setTimeout(() => this.destroy(), STRANGER_MS_MAX);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.on("data", (chunk: Buffer) => this.#received(chunk));
    socket.on("drain", () => this.#flush());
    socket.on("end", () => this.#peerEnded());
    socket.on("error", () => {}); // "close" follows
    socket.on("close", () => this.#closed());
  }

  pause(): void {
    if (this.#pauses++ === 0) this.#socket.pause();
  }

  resume(): void {
    if (--this.#pauses === 0) this.#socket.resume();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Accepts no more requests, sends the outstanding replies, and closes the connection. */
  end(): void {
    if (this.#state === "open") this.#state = "ending";
    this.#scheduleFlush();
  }

  #received(chunk: Buffer): void {
    if (this.#state !== "open") return;
    this.#reader.push(chunk);
    this.#proceed();
  }

  #peerEnded(): void {
    this.#hasPeerEnded = true;
    this.#proceed();
  }

  /** Starts the requests that have arrived, up to the limit. */
  #proceed(): void {
    let began = false;
    while (this.#hasRoom) {
      const request = this.#waiting ?? this.#read();
      if (request === undefined) return this.#awaitMore(began);
      if (!this.#begin(request)) break;
      began = true;
    }
    // Without input, we go on reading, to hear when the client leaves.
    this.#setFull(this.#state === "open" && (this.#waiting !== undefined || this.#reader.heldBytes > 0));
  }

  get #hasRoom(): boolean {
    if (this.#state !== "open" || this.#isAlone || this.#answers.length >= this.#runningMax) return false;
    return this.#socket.writableLength < UNREAD_BYTES_MAX;
  }

  #read(): readonly string[] | undefined {
    while (this.#state === "open") {
      try {
        return this.#reader.next();
      } catch (error) {
        if (!(error instanceof RedisError)) throw error;
        const refusal = encode(this.session.refuse(error.message), this.session.version);
        this.#answers.push({ text: this.session.takeSilence() ? "" : refusal });
        if (error instanceof ProtocolError) this.end();
        else this.#scheduleFlush();
      }
    }
    return undefined;
  }

  #awaitMore(began: boolean): void {
    this.#setFull(false);
    if (this.#hasPeerEnded) this.end();
    if (this.#state === "open") this.#host.backpressure.received(this, this.#reader.heldBytes, !began);
  }

  #setFull(isFull: boolean): void {
    if (isFull === this.#isFull) return;
    this.#isFull = isFull;
    if (isFull) this.pause();
    else this.resume();
  }

  /** Returns false if the request must wait until earlier ones have ended. */
  #begin(request: readonly string[]): boolean {
    const session = this.session;
    const name = (request[0] ?? "").toLowerCase();
    const command = session.port.commands.get(name);
    const words = request.slice(1);
    const blocks = command?.blocks?.(words);
    const isAlone = blocks === "all";
    const needsKeys = blocks === "keys" || this.#steps.size > 0;
    const keys = needsKeys && command?.keys !== undefined ? keysIn(words, command.keys) : [];
    const line = blocks === "keys" ? keys.join("\n") : undefined;
    const isBlocked = [...this.#steps].some((step) => step.line !== line && keys.some((key) => step.keys.has(key)));
    const mustWait = isBlocked || (isAlone && this.#running > 0);
    this.#waiting = mustWait ? request : undefined;
    if (mustWait) return false;
    const beganAtMs = monotonicMs();
    const answer: Answer = { text: undefined };
    this.#answers.push(answer);
    const reply = session.execute(request);
    const { version } = session;
    const isSilent = session.takeSilence();
    const ended = (result: Reply): void => {
      // EXEC may contain HELLO.
      answer.text = isSilent ? "" : encode(result, isAlone ? session.version : version);
      if (command) this.#host.metrics.record(name, result, monotonicMs() - beganAtMs);
      this.#scheduleFlush();
    };
    if (reply instanceof Promise) {
      const steps = line === undefined ? undefined : { line, keys: new Set(keys) };
      if (steps) this.#steps.add(steps);
      void this.#wait(reply.then(ended), request, isAlone).then(() => steps && this.#steps.delete(steps));
    } else ended(reply);
    if (session.isAuthenticated && this.#reader.limits === STRANGER_LIMITS) this.#becomeKnown();
    return true;
  }

  /** Counts a request as running until it has ended. */
  async #wait(ended: Promise<void>, request: readonly string[], isAlone: boolean): Promise<void> {
    const bytes = request.reduce((sum, word) => sum + word.length, 0);
    this.#running++;
    this.runningBytes += bytes;
    this.#isAlone = isAlone;
    await ended;
    this.#running--;
    this.runningBytes -= bytes;
    this.#isAlone = false;
    if (bytes >= LARGE_REQUEST_BYTES) this.#host.backpressure.resumeWaiting();
  }

  #becomeKnown(): void {
    clearTimeout(this.#timer);
    this.#reader.limits = REQUEST_LIMITS;
  }

  /** Sends all replies of one turn together. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#state === "ended") return;
    const unfinished = this.#answers.findIndex(({ text }) => text === undefined);
    const count = unfinished < 0 ? this.#answers.length : unfinished;
    const replies = this.#answers.splice(0, count).map(({ text = "" }) => text);
    if (count > 0) this.#socket.write(replies.join(""), "latin1");
    const hasLarge = replies.some(({ length }) => length >= LARGE_REPLY_BYTES);
    this.#runningMax = hasLarge ? RUNNING_AFTER_LARGE : Math.min(this.#runningMax + count, RUNNING_MAX);
    this.#tellUnread();
    if (this.#state === "ending" && this.#answers.length === 0) this.#close();
    else if (this.#isFull || this.#hasPeerEnded) this.#proceed();
  }

  #tellUnread(): void {
    const unread = this.#socket.writableNeedDrain ? this.#socket.writableLength : 0;
    if (unread > 0 || this.#isBehind) this.#host.backpressure.unread(this, unread, false);
    this.#isBehind = unread > 0;
  }

  /**
   * Keeps reading and ignores the input. Closing a socket with unread input would reset it, and the
   * client would lose the last replies.
   */
  #close(): void {
    this.#state = "ended";
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.destroy(), LINGER_MS_MAX);
    this.#socket.resume();
    this.#socket.end();
  }

  #closed(): void {
    this.#state = "ended";
    clearTimeout(this.#timer);
    this.#host.backpressure.closed(this);
    this.#host.closed();
  }
}
