// A RESP2 client for `import`. Concurrent calls are pipelined.
//
// Each call limits the size of its reply, and the reader discards the excess as it arrives. Client
// libraries buffer every reply, which can have gigabytes. There is no reconnect: an import can run
// again. All strings are binary strings (coordinator/redis/resp.ts).

import { connect, isIP, type Socket } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { KvError } from "../../../shared/errors.ts";
import { encode } from "../../redis/resp.ts";
import { UsageError } from "../failure.ts";
import type { RedisUrl } from "../import/redis-url.ts";
import { durationText } from "../text.ts";

/** An error reply. The first word of its text is the error code. */
export class ErrorReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Replaces a reply that exceeds its limit. */
export const OVERSIZED = Symbol("oversized");

/** Integers are text, too. */
export type Reply = string | null | ErrorReply | readonly Reply[];

export interface ReplyLimits {
  /** For all strings together. Each item of an array counts one more byte. */
  readonly bytesMax: number;
  /** Longer strings are truncated. Default: none is. */
  readonly stringBytesMax?: number;
}

interface Call {
  readonly limits: ReplyLimits;
  readonly resolve: (reply: Reply | typeof OVERSIZED) => void;
  readonly reject: (error: Error) => void;
}

/** How long the server may be silent while a call waits. */
const SILENCE_MS_MAX = 30_000;
const LINE_BYTES_MAX = 64 * 1024;
/** The deepest reply is that of SCAN: an array in an array. */
const DEPTH_MAX = 2;

export class SourceConnection {
  readonly #url: RedisUrl;
  readonly #socket: Socket;
  readonly #calls: Call[] = [];
  readonly #replies = this.#readReplies();
  #output = "";
  #input = "";
  #at = 0;
  /** What the limit of the current reply still allows. */
  #bytesLeft = 0;
  #hasAnswered = false;
  #failure: Error | undefined;

  /** Connects in the background. @throws Error if OpenSSL cannot use the certificates */
  constructor(url: RedisUrl, tls: Pick<ConnectionOptions, "ca" | "cert" | "key">, silenceMsMax = SILENCE_MS_MAX) {
    const { host, port } = url;
    this.#url = url;
    this.#socket = url.isTls
      ? connectTls({ host, port, ...tls, ...(isIP(host) === 0 && { servername: host }) })
      : connect({ host, port });
    this.#socket.setNoDelay().setEncoding("latin1").setTimeout(silenceMsMax);
    this.#socket.on("data", (chunk: string) => this.#receive(chunk));
    this.#socket.on("error", (error: NodeJS.ErrnoException) => this.#lost(error.code ?? error.message));
    this.#socket.on("close", () => this.#lost("it closed the connection"));
    this.#socket.on("timeout", () => {
      if (this.#calls.length > 0) this.#lost(`no answer for ${durationText(silenceMsMax)}`);
    });
  }

  /** @throws KvError if the connection is lost, UsageError if the server does not speak RESP */
  call(words: readonly string[], limits: ReplyLimits): Promise<Reply | typeof OVERSIZED> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (this.#output === "") setImmediate(() => this.#flush());
    this.#output += encode(words, 2);
    return new Promise((resolve, reject) => this.#calls.push({ limits, resolve, reject }));
  }

  /** Waiting and later calls fail with the first reason. */
  close(reason = new Error("the connection is closed")): void {
    this.#failure ??= reason;
    this.#socket.destroy();
    for (const { reject } of this.#calls.splice(0)) reject(this.#failure);
  }

  notRedis(): UsageError {
    return new UsageError(`${this.#url.name} does not answer like Redis`, { hint: "check the port in the URL" });
  }

  #flush(): void {
    if (this.#failure === undefined) this.#socket.write(this.#output, "latin1");
    this.#output = "";
  }

  #lost(reason: string): void {
    const { name, isTls } = this.#url;
    const message = this.#hasAnswered
      ? `lost the connection to ${name} (${reason}); run the import again`
      : `cannot connect to ${name} (${reason}); ${connectAdvice(reason, isTls)}`;
    this.close(new KvError("NODE_UNREACHABLE", message));
  }

  #receive(chunk: string): void {
    this.#input = this.#input.slice(this.#at) + chunk;
    this.#at = 0;
    try {
      this.#replies.next();
    } catch (error) {
      this.close(error as Error);
    }
  }

  /** The parser is a coroutine, which yields when it needs more input. */
  *#readReplies(): Generator<void, never> {
    for (;;) {
      while (this.#at === this.#input.length) yield;
      const [call] = this.#calls;
      if (call === undefined) throw this.notRedis();
      this.#bytesLeft = call.limits.bytesMax;
      const reply = yield* this.#readReply(call.limits.stringBytesMax ?? Infinity, 0);
      this.#hasAnswered = true;
      this.#calls.shift();
      call.resolve(this.#bytesLeft < 0 ? OVERSIZED : reply);
    }
  }

  *#readReply(stringBytesMax: number, depth: number): Generator<void, Reply> {
    const line = yield* this.#readLine();
    const [kind, rest] = [line.charAt(0), line.slice(1)];
    if (depth > 0 && kind !== "$") this.#bytesLeft -= rest.length;
    if (kind === "+" || kind === ":") return rest;
    if (kind === "-") return new ErrorReply(rest);
    if (line === "$-1" || line === "*-1") return null;
    if (!/^[$*]\d{1,12}$/.test(line) || (kind === "*" && depth === DEPTH_MAX)) throw this.notRedis();
    if (kind === "$") return yield* this.#readString(Number(rest), stringBytesMax);
    const items: Reply[] = [];
    for (let left = Number(rest); left > 0; left--) {
      const item = yield* this.#readReply(stringBytesMax, depth + 1);
      if (--this.#bytesLeft >= 0) items.push(item);
    }
    return items;
  }

  *#readString(length: number, stringBytesMax: number): Generator<void, string> {
    this.#bytesLeft -= Math.min(length, stringBytesMax);
    const keptBytes = this.#bytesLeft < 0 ? 0 : Math.min(length, stringBytesMax);
    let text = "";
    for (let left = length; left > 0;) {
      while (this.#at === this.#input.length) yield;
      const available = Math.min(left, this.#input.length - this.#at);
      text += this.#input.slice(this.#at, this.#at + Math.min(available, keptBytes - text.length));
      this.#at += available;
      left -= available;
    }
    if ((yield* this.#readLine()) !== "") throw this.notRedis();
    return text;
  }

  *#readLine(): Generator<void, string> {
    let end: number;
    while ((end = this.#input.indexOf("\n", this.#at)) < 0) {
      if (this.#input.length - this.#at > LINE_BYTES_MAX) throw this.notRedis();
      yield;
    }
    if (this.#input.charAt(end - 1) !== "\r") throw this.notRedis();
    const line = this.#input.slice(this.#at, end - 1);
    this.#at = end + 1;
    return line;
  }
}

/** By the error codes of Node.js and OpenSSL. */
const CONNECT_ADVICE: readonly (readonly [reason: RegExp, advice: string])[] = [
  [/ECONNREFUSED|ENOTFOUND|EAI_|UNREACH/, "check the host and the port, and that Redis runs"],
  [/ALTNAME/, "use a host that its certificate names"],
  [/CERT_HAS_EXPIRED|CERT_NOT_YET_VALID/, "renew its certificate, or correct the clock"],
  [/ALERT/, "it may require a client certificate: use --from-tls-cert and --from-tls-key"],
  [/CERT|UNABLE_TO_VERIFY/, "--from-tls-ca must contain the CA that signed its certificate"],
];

function connectAdvice(reason: string, isTls: boolean): string {
  const known = CONNECT_ADVICE.find(([pattern]) => pattern.test(reason));
  if (known !== undefined) return known[1];
  return isTls
    ? "use redis:// if it has no TLS, or --from-tls-cert if it requires a client certificate"
    : "check the port, and use rediss:// if it requires TLS";
}
