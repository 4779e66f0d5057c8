// A TCP connection that carries JSON objects, one a line ("NDJSON").
//
// Input: the owner gets all good lines of a socket chunk in one call. Bad lines are reported, and
// reading goes on.
//
// Output: everything that is sent in one turn of the event loop leaves in one write. A write costs
// 11 µs, but a message that shares a write with 256 others only 0.3 µs. `setImmediate` decides when
// the turn is over: a microtask would be earlier and join fewer messages.
//
// A server can slow its clients down (see backpressure.ts). Connections between nodes and
// coordinators are never slowed down: if both sides stopped reading, they would wait forever.

import type { Socket } from "node:net";
import { assert } from "../assert.ts";
import type { Backpressure, PausableConnection } from "./backpressure.ts";
import { giveBack, hasBytesBehind, lend } from "../protocol/trailing-payload.ts";
import type { KeepValue } from "./large-values.ts";
import { type LineProblem, NdjsonReader, type OpenParser } from "./line-reader.ts";
import { peerOf } from "./sockets.ts";

export interface ConnectionOptions {
  /** A longer line is reported and closes the connection. */
  readonly lineBytesMax: number;
  /** Default: `parseJson`. */
  readonly parser?: OpenParser;
  /** Takes large values (see large-values.ts). Default: they are parsed as all else. */
  readonly keepValue?: KeepValue;
  /**
   * For servers: close the connection if the first line is not a JSON object. This stops web pages
   * that post to the port: a browser begins with `POST / HTTP/1.1`.
   */
  readonly requireObjectFirst: boolean;
  /**
   * Unsent output. If there is more, the peer is too slow and the connection is cut. This includes
   * what is sent in one turn, so look at `bufferedBytes` before you send a lot.
   */
  readonly outputBytesMax: number;
  /**
   * For servers: time to answer a peer that has closed its side, as `printf … | nc -N` does, in ms.
   * The connection ends when as many lines were sent as received. Default: 0.
   */
  readonly answerGraceMs?: number;
  /** For servers: shared by all clients. Default: none. */
  readonly backpressure?: Backpressure | undefined;
}

export interface ConnectionHandlers {
  /** The good lines of one socket chunk, or of its part before a bad line. Never empty. */
  lines(messages: Record<string, unknown>[]): void;
  /**
   * A bad line. The owner should answer it. If the connection has to close, it does so by itself.
   */
  badLine(problem: LineProblem): void;
  /** Called once, after everything else. */
  closed(reason: string): void;
}

/** After `close`, the peer has this much time to read the rest. */
const LINGER_MS_MAX = 1_000;
/** The kernel begins to probe a silent peer after this time. */
const KEEP_ALIVE_MS = 30_000;
/**
 * With backpressure: once a client has this much to read, further answers wait as objects. These
 * take less memory than text, because several answers can share one value.
 */
const CLIENT_OUTPUT_BYTES = 1024 * 1024;
/** Estimated size of an answer that waits as an object. */
const ANSWER_BYTES = 256;

/**
 * Longer lines are encoded one by one: a string of several would be too long for V8's fast memory.
 */
const LONG_LINE_CHARS = 16 * 1024;

function encoded(line: string): Uint8Array {
  const bytes = lend(Buffer.byteLength(line));
  encoder.encodeInto(line, bytes);
  return bytes;
}

const encoder = new TextEncoder();

export class NdjsonConnection implements PausableConnection {
  /** The other end, as `host:port`. */
  readonly peer: string;
  /**
   * With backpressure: called when the client stops reading its answers, and when it has caught up.
   */
  onBacklog: (isBacklogged: boolean) => void = () => {};
  readonly #socket: Socket;
  readonly #options: ConnectionOptions;
  readonly #reader: NdjsonReader;
  #handlers: ConnectionHandlers | null = null;
  /** Unsent output: first the chunks, then the text. */
  #chunks: (string | Uint8Array)[] = [];
  #chunkBytes = 0;
  #output = "";
  /** Sends the output at the end of this turn. */
  #flushing: NodeJS.Immediate | undefined;
  /** Answers that wait until the client has read earlier ones. */
  #delayed: object[] = [];
  #pauses = 0;
  #backpressure: Backpressure | undefined;
  #state: "open" | "closing" | "closed" = "open";
  #reason: string | null = null;
  #firstLineSeen = false;
  /** Lines received minus lines sent. For `answerGraceMs`. */
  #unansweredLines = 0;
  #peerEnded = false;
  #timer: NodeJS.Timeout | null = null;

  /** @param socket Connected, not yet read from, made with `allowHalfOpen: true`. */
  constructor(socket: Socket, options: ConnectionOptions) {
    this.peer = peerOf(socket);
    this.#socket = socket;
    this.#options = options;
    this.#backpressure = options.backpressure;
    this.#reader = new NdjsonReader(options);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
  }

  /**
   * Begins to read. Must be called once, in the same turn as the constructor: nobody listens for
   * errors before.
   */
  start(handlers: ConnectionHandlers): void {
    assert(this.#handlers === null, "a connection is started once");
    this.#handlers = handlers;
    this.#socket.on("data", (chunk) => this.#received(chunk));
    this.#socket.on("drain", () => this.#sendDelayed());
    this.#socket.on("end", () => this.#endedByPeer());
    this.#socket.on("error", (error) => (this.#reason ??= error.message)); // "close" follows
    this.#socket.on("close", () => this.#closed());
  }

  /** Unsent output. Text counts as UTF-16 units until it is written. */
  get bufferedBytes(): number {
    return this.#chunkBytes + this.#output.length + this.#socket.writableLength;
  }

  get receivedBytes(): number {
    return this.#socket.bytesRead;
  }

  /** Includes unsent output. */
  get sentBytes(): number {
    return this.#socket.bytesWritten;
  }

  get isPaused(): boolean {
    return this.#pauses > 0;
  }

  /** Whether messages can still be sent. */
  get open(): boolean {
    return this.#state === "open";
  }

  /** Sets a lower limit for lines. Without an argument, the old limit is back. */
  limitLines(bytesMax = Number.POSITIVE_INFINITY): void {
    this.#reader.lineBytesMax = Math.min(bytesMax, this.#options.lineBytesMax);
  }

  /** The other side may send bytes behind its lines from now on. */
  expectBytesBehind(): void {
    this.#reader.expectBytesBehind();
  }

  /** For a peer that turns out to be a coordinator or a node: from now on it is never paused. */
  disableBackpressure(): void {
    if (this.#backpressure === undefined) return;
    this.#backpressure.closed(this);
    this.#backpressure = undefined;
    const delayed = this.#delayed;
    this.#delayed = [];
    for (const message of delayed) this.send(message);
    if (delayed.length > 0) this.onBacklog(false);
    this.#pauses = 0;
    this.#socket.resume();
  }

  /** Stops reading until `resume` was called as often as `pause`. */
  pause(): void {
    if (this.#pauses++ === 0) this.#socket.pause();
  }

  resume(): void {
    if (--this.#pauses === 0) this.#socket.resume();
  }

  /** Sends a message at the end of this turn. Does nothing after `close`. */
  send(message: object): void {
    if (this.#backpressure === undefined || !this.#isBacklogged) return this.#sendNow(message);
    if (this.#state !== "open") return;
    this.#delayed.push(message);
    if (this.#delayed.length === 1) {
      this.pause();
      this.onBacklog(true);
    }
    this.#backpressure.unread(this, this.#unreadBytes, false);
  }

  #sendNow(message: object): void {
    if (!hasBytesBehind(message)) return this.sendRaw(JSON.stringify(message));
    const { bytesBehind } = message;
    this.sendShared(`${JSON.stringify({ ...message, bytesBehind: bytesBehind.length })}\n`, bytesBehind);
  }

  get #isBacklogged(): boolean {
    return this.#delayed.length > 0 || this.bufferedBytes > CLIENT_OUTPUT_BYTES;
  }

  get #unreadBytes(): number {
    return this.bufferedBytes + this.#delayed.length * ANSWER_BYTES;
  }

  /** The client is reading again: sends what has waited. */
  #sendDelayed(): void {
    if (this.#delayed.length === 0) return;
    let sent = 0;
    while (sent < this.#delayed.length && this.bufferedBytes <= CLIENT_OUTPUT_BYTES)
      this.#sendNow(this.#delayed[sent++] as object);
    this.#delayed = this.#delayed.slice(sent);
    this.flush();
    const hasCaughtUp = this.#delayed.length === 0;
    this.#backpressure?.unread(this, hasCaughtUp ? 0 : this.#unreadBytes, true);
    if (!hasCaughtUp) return;
    this.resume();
    this.onBacklog(false);
  }

  /** Like `send`, for a message that is JSON already. */
  sendRaw(line: string): void {
    if (this.#state !== "open") return;
    if (line.length >= LONG_LINE_CHARS) return this.sendShared("", encoded(`${line}\n`));
    this.#output += line;
    this.#output += "\n";
    this.#queued();
  }

  /**
   * Sends a line in parts, or a line and bytes behind it. Only the first part is copied, so
   * connections to several peers can share the rest.
   * @param rest Must not be changed afterwards.
   */
  sendShared(head: string, ...rest: readonly Uint8Array[]): void {
    if (this.#state !== "open") return;
    this.#chunks.push(this.#output + head, ...rest);
    this.#chunkBytes += this.#output.length + head.length;
    for (const { length } of rest) this.#chunkBytes += length;
    this.#output = "";
    this.#queued();
  }

  #queued(): void {
    this.#unansweredLines--;
    if (this.#chunkBytes + this.#output.length > this.#options.outputBytesMax) this.#flush(); // cuts the connection if the peer is too slow
    this.#flushing ??= setImmediate(() => this.#flush());
  }

  /**
   * Sends the remaining output, then closes. Cuts the connection if the peer does not close within
   * a second.
   */
  close(reason: string): void {
    if (this.#state !== "open") return;
    this.#flush();
    if (this.#state !== "open") return; // the peer was too slow
    this.#state = "closing";
    this.#reason ??= reason;
    this.#socket.end();
    // Go on reading, and drop the input. Closing a socket with unread input resets it, and the peer
    // would lose the last answers.
    this.#limit(LINGER_MS_MAX);
    if (this.#peerEnded) this.#socket.destroySoon();
  }

  /** Cuts the connection. Unsent output is lost. */
  destroy(reason = "cut"): void {
    if (this.#state === "closed") return;
    this.#state = "closing";
    this.#reason ??= reason;
    this.#takeOutput();
    this.#socket.destroy();
  }

  /** Sends the output now instead of at the end of the turn. */
  flush(): void {
    if (this.#chunks.length > 0 || this.#output !== "") this.#flush();
  }

  #flush(): void {
    clearImmediate(this.#flushing); // or the event loop would turn once more for nothing
    this.#flushing = undefined;
    if (this.#state !== "open" || (this.#output === "" && this.#chunks.length === 0)) return;
    this.#write();
    if (this.#socket.writableLength > this.#options.outputBytesMax) {
      this.destroy(`the peer is too slow: more than ${this.#options.outputBytesMax} bytes wait for it`);
    } else if (this.#peerEnded && this.#unansweredLines <= 0) {
      this.close("the peer closed the connection");
    } else if (this.#delayed.length > 0 && this.bufferedBytes <= CLIENT_OUTPUT_BYTES) {
      setImmediate(() => this.#sendDelayed()); // the system took everything at once, so there will be no "drain" event
    }
  }

  #write(): void {
    const { chunks, output } = this.#takeOutput();
    if (chunks.length === 0) return void this.#socket.write(output);
    this.#socket.cork(); // combines the chunks in one system call
    for (const chunk of chunks) {
      if (typeof chunk === "string") this.#socket.write(chunk);
      else this.#socket.write(chunk, () => giveBack(chunk));
    }
    if (output !== "") this.#socket.write(output);
    this.#socket.uncork();
  }

  #takeOutput(): { chunks: readonly (string | Uint8Array)[]; output: string } {
    const taken = { chunks: this.#chunks, output: this.#output };
    this.#output = "";
    if (taken.chunks.length > 0) this.#chunks = [];
    this.#chunkBytes = 0;
    return taken;
  }

  #received(chunk: Buffer): void {
    if (this.#state !== "open") return;
    const runs = this.#reader.push(chunk);
    for (const { messages, problem } of runs) {
      if (messages.length > 0) this.#deliver(messages);
      if (problem !== null && this.open) this.#deliverProblem(problem);
      if (!this.open) return; // a handler has closed it: the other lines are dropped
    }
    this.#backpressure?.received(this, this.#reader.unfinishedBytes, runs.length === 0);
  }

  #deliver(messages: Record<string, unknown>[]): void {
    this.#firstLineSeen = true;
    this.#unansweredLines += messages.length;
    this.#handlers?.lines(messages);
  }

  #deliverProblem(problem: LineProblem): void {
    const isFirstWithoutObject =
      this.#options.requireObjectFirst && !this.#firstLineSeen && problem.code !== "UNPAIRED_SURROGATE";
    this.#firstLineSeen = true;
    this.#unansweredLines++;
    this.#handlers?.badLine(problem);
    if (isFirstWithoutObject) this.close(`the first line is not a JSON object: ${problem.code}`);
    else if (problem.code === "LINE_TOO_LONG") this.close(problem.message);
  }

  #endedByPeer(): void {
    this.#peerEnded = true;
    if (this.#state === "closing") return this.#socket.destroySoon();
    const graceMs = this.#options.answerGraceMs ?? 0;
    if (graceMs > 0 && this.#unansweredLines > 0)
      this.#limit(graceMs, () => this.close("the peer closed the connection"));
    else this.close("the peer closed the connection");
  }

  /** Only the latest limit counts. */
  #limit(ms: number, end: () => void = () => this.#socket.destroy()): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = setTimeout(end, ms);
  }

  #closed(): void {
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#state = "closed";
    this.#takeOutput();
    this.#delayed = [];
    this.#backpressure?.closed(this);
    this.#handlers?.closed(this.#reason ?? "the peer closed the connection");
  }
}
