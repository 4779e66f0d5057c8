// RESP2 and RESP3, the protocol of Redis: parses requests and encodes replies.
//
// All strings here are binary strings: each character is one byte (latin1). So keys and values can
// hold any bytes, and V8 splits and joins them without copying. `textOf` and `binaryOf` convert
// them.
//
// A request is an array of bulk strings, or an inline command such as `GET apple`.

import { decodeText } from "../../shared/model/value.ts";

/** An error reply. The first word of the message is the error code. */
export class RedisError extends Error {}

/** The framing is lost, so the connection must be closed. */
export class ProtocolError extends RedisError {}

export interface RequestLimits {
  /** A longer request is read and ignored. The connection stays open. */
  readonly requestBytesMax: number;
  /** Includes the command name. */
  readonly argsMax: number;
}

/** The longest header or inline command. */
const LINE_BYTES_MAX = 64 * 1024;
/** The same limit as in Redis. A client that sends a higher number is broken. */
const STRING_BYTES_MAX = 512 * 1024 * 1024;
/** The memory that a string needs in addition to its bytes. */
const STRING_OVERHEAD_BYTES = 32;
/** A rope costs little beside a string of this length. */
const SHARED_BYTES_MIN = 512;
/** V8 stores concatenated input as a rope with 32 bytes per chunk. Flatten it this often. */
const PIECES_MAX = 1_024;

const SHORT_DIGITS_MAX = 4;
const STAR = 0x2a;
const DOLLAR = 0x24;
const ZERO_DIGIT = 0x30;

export class RequestReader {
  /** Can be changed between two requests. */
  limits: RequestLimits;
  #input = "";
  #at = 0;
  #pieces = 0;
  /** The request that is being read: its strings so far, their size, and how many are missing. */
  #args: string[] = [];
  #bytes = 0;
  #missing = 0;
  /** Missing bytes of the current string, with its line end. 0 before its header. */
  #left = 0;

  constructor(limits: RequestLimits) {
    this.limits = limits;
  }

  get bufferedBytes(): number {
    const input = this.#input.length - this.#at;
    return this.#isTooLarge ? input : this.#bytes - this.#left + input;
  }

  /** Includes the input that was parsed, but is still in memory. */
  get heldBytes(): number {
    return this.bufferedBytes + this.#at;
  }

  push(chunk: Buffer): void {
    this.#input += chunk.toString("latin1");
    if (++this.#pieces % PIECES_MAX === 0) this.#input.charCodeAt(0);
  }

  /**
   * Returns the next request, a command and its arguments. Undefined until it is complete.
   * @throws ProtocolError, or RedisError for a request that is too large
   */
  next(): readonly string[] | undefined {
    const request = this.#parse();
    if (this.#at > 0 && (request === undefined || this.#at === this.#input.length)) this.#dropParsed();
    return request;
  }

  /** Otherwise an idle client would keep its last request in memory, through any slice of it. */
  #dropParsed(): void {
    if (this.#args.length > 0 && this.#at > 2 * this.#bytes) this.#args = this.#args.map(detached);
    this.#input = detached(this.#input.slice(this.#at));
    this.#at = 0;
  }

  #parse(): readonly string[] | undefined {
    if (this.#missing === 0) this.#missing = this.#shortHeader(STAR, this.limits.argsMax) ?? 0;
    while (this.#missing === 0) {
      const line = this.#line();
      if (line === undefined) return undefined;
      if (line.startsWith("*")) this.#missing = Math.max(0, lengthIn(line, this.limits.argsMax, "multibulk"));
      else {
        const args = parseInline(line);
        if (args.length > 0) return args;
      }
    }
    for (; this.#missing > 0; this.#missing--) if (!this.#readString()) return undefined;
    const { requestBytesMax } = this.limits;
    const isTooLarge = this.#isTooLarge;
    const args = this.#args;
    this.#args = [];
    this.#bytes = 0;
    if (!isTooLarge) return args;
    throw new RedisError(`TOO_LARGE a request has at most ${requestBytesMax} bytes; nothing was done`);
  }

  get #isTooLarge(): boolean {
    return this.#bytes > this.limits.requestBytesMax;
  }

  /** Returns whether the string is complete. */
  #readString(): boolean {
    if (this.#left === 0 && !this.#readHeader()) return false;
    const available = this.#input.length - this.#at;
    if (this.#isTooLarge) {
      const dropped = Math.min(available, this.#left);
      this.#at += dropped;
      this.#left -= dropped;
    } else if (available >= this.#left) {
      const end = this.#at + this.#left;
      this.#args.push(this.#input.slice(this.#at, end - 2));
      this.#at = end;
      this.#left = 0;
    }
    return this.#left === 0;
  }

  #readHeader(): boolean {
    const length = this.#shortHeader(DOLLAR, STRING_BYTES_MAX) ?? this.#stringHeader();
    if (length === undefined) return false;
    this.#left = length + 2;
    this.#bytes += length + STRING_OVERHEAD_BYTES;
    if (this.#isTooLarge) this.#args = [];
    return true;
  }

  #stringHeader(): number | undefined {
    const line = this.#line();
    if (line === undefined) return undefined;
    if (!line.startsWith("$")) throw new ProtocolError(`ERR Protocol error: expected '$', got '${line.charAt(0)}'`);
    const length = lengthIn(line, STRING_BYTES_MAX, "bulk");
    if (length < 0) throw new ProtocolError("ERR Protocol error: invalid bulk length");
    return length;
  }

  /**
   * Reads the usual header, such as `$100`, without allocating. If the input is anything else, or
   * is incomplete, it consumes nothing and returns undefined.
   */
  #shortHeader(prefix: number, max: number): number | undefined {
    const input = this.#input;
    const start = this.#at + 1;
    if (start >= input.length || input.charCodeAt(this.#at) !== prefix) return undefined;
    let length = 0;
    let at = start;
    for (const end = Math.min(start + SHORT_DIGITS_MAX, input.length); at < end; at++) {
      const digit = input.charCodeAt(at) - ZERO_DIGIT;
      if (digit < 0 || digit > 9) break;
      length = 10 * length + digit;
    }
    if (at === start || length > max || !input.startsWith("\r\n", at)) return undefined;
    this.#at = at + 2;
    return length;
  }

  #line(): string | undefined {
    const end = this.#input.indexOf("\n", this.#at);
    if ((end < 0 ? this.#input.length : end) - this.#at > LINE_BYTES_MAX)
      throw new ProtocolError(
        `ERR Protocol error: too big ${LINE_NAMES[this.#input.charAt(this.#at)] ?? "inline request"}`,
      );
    if (end < 0) return undefined;
    const line = this.#input.slice(this.#at, this.#input.charAt(end - 1) === "\r" ? end - 1 : end);
    this.#at = end + 1;
    return line;
  }
}

/** V8 copies shorter slices. */
const SLICE_CHARS_MIN = 13;

/** Copies an argument. It is a slice of the client's input, and would keep all of it in memory. */
export function detached(arg: string): string {
  return arg.length < SLICE_CHARS_MIN ? arg : Buffer.from(arg, "latin1").toString("latin1");
}

/** The header of a string, and a reference to it. */
const ARG_OVERHEAD_BYTES = 24;

/** The memory of detached arguments. */
export function argsBytes(args: readonly string[]): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length + ARG_OVERHEAD_BYTES;
  return bytes;
}

const LINE_NAMES: Readonly<Record<string, string>> = { "*": "mbulk count string", $: "bulk count string" };

/** The number in a header such as `*3` or `$-1`. */
function lengthIn(header: string, max: number, name: string): number {
  const length = /^.-?\d{1,10}$/.test(header) ? Number(header.slice(1)) : Number.NaN;
  if (length <= max) return length;
  throw new ProtocolError(`ERR Protocol error: invalid ${name} length`);
}

/** Not `\s`: that includes the byte 0xA0, which is a part of à, Р and 加 in UTF-8. */
const BLANK = String.raw` \t\r\v\f`;
const DOUBLE_QUOTED = String.raw`"([^"\\]*(?:\\.[^"\\]*)*)"(?![^${BLANK}])`;
const SINGLE_QUOTED = String.raw`'([^'\\]*(?:\\.[^'\\]*)*)'(?![^${BLANK}])`;
const UNQUOTED = String.raw`([^${BLANK}"'][^ \t\r]*)`;
/** Has no group at the end of the line. */
const INLINE_ARG = new RegExp(`[${BLANK}]*(?:${DOUBLE_QUOTED}|${SINGLE_QUOTED}|${UNQUOTED}|$)`, "sy");
const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\u0007" };

/** Splits an inline command. Arguments can be quoted. */
function parseInline(line: string): string[] {
  // A web page can make a browser send HTTP requests to any port of this machine.
  if (/ HTTP\/[\d.]+$/.test(line)) throw new ProtocolError("ERR Protocol error: this port speaks RESP, not HTTP");
  const args: string[] = [];
  for (INLINE_ARG.lastIndex = 0; INLINE_ARG.lastIndex < line.length;) {
    const match = INLINE_ARG.exec(line);
    if (match === null) throw new ProtocolError("ERR Protocol error: unbalanced quotes in request");
    const [, double, single, plain] = match;
    const arg = double === undefined ? (plain ?? single?.replaceAll("\\'", "'")) : unescaped(double);
    if (arg !== undefined) args.push(arg);
  }
  return args;
}

function unescaped(text: string): string {
  return text.replace(/\\(?:x([\da-fA-F]{2})|(.))/gs, (_all, hex: string | undefined, char: string) =>
    hex === undefined ? (ESCAPES[char] ?? char) : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}

const NOT_ASCII = /[\u0080-\uffff]/;

/** Decodes a binary string as UTF-8. Returns undefined if it is not valid. */
export function textOf(binary: string): string | undefined {
  return NOT_ASCII.test(binary) ? decodeText(Buffer.from(binary, "latin1")) : binary;
}

/** Converts bytes or text (as UTF-8) to a binary string. */
export function binaryOf(value: string | Uint8Array): string {
  if (typeof value !== "string")
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("latin1");
  return NOT_ASCII.test(value) ? Buffer.from(value).toString("latin1") : value;
}

/** A plain string is sent as a bulk string, so it can hold any bytes. */
export type Reply =
  | string
  | number
  | bigint
  | null
  | readonly Reply[]
  | ReadonlySet<Reply>
  | ReadonlyMap<string, Reply>
  /** A simple string, such as `OK`. */
  | { readonly status: string }
  | Failure
  /** A verbatim string. redis-cli shows it without quotes. */
  | { readonly text: string }
  /** A bulk string in RESP2. */
  | { readonly double: number }
  /** Members with their scores or values. One flat array in RESP2. */
  | { readonly pairs: readonly (readonly [Reply, Reply])[] };

/** An error, as a binary string. Its first word is the error code. */
export interface Failure {
  readonly error: string;
  /** A script has chosen the text, so it says nothing about the cluster. */
  readonly isFromScript?: boolean;
}

export function isFailure(reply: Reply): reply is Failure {
  return typeof reply === "object" && reply !== null && "error" in reply;
}

export function doubleText(value: number): string {
  if (!Number.isFinite(value)) return value < 0 ? "-inf" : "inf";
  return Object.is(value, -0) ? "-0" : String(value);
}

/** Nil in place of an array, as when BLPOP times out. It is recognized by identity. */
export const NULL_ARRAY: readonly Reply[] = Object.freeze([]);

/** A small request can ask for gigabytes, for example for the same large member many times. */
export const REPLY_BYTES_MAX = 64 * 1024 * 1024;
export const REPLY_TOO_LARGE: Failure = {
  error: `TOO_LARGE a reply has at most ${REPLY_BYTES_MAX} bytes: ask for less at a time`,
};

/** The size that counts against `REPLY_BYTES_MAX`. Short elements count with their overhead. */
export function replyBytes(reply: Reply): number {
  if (typeof reply === "string") return Math.max(reply.length, STRING_OVERHEAD_BYTES);
  if (reply === null || typeof reply !== "object" || "double" in reply) return STRING_OVERHEAD_BYTES;
  if ("status" in reply) return replyBytes(reply.status);
  if ("error" in reply) return replyBytes(reply.error);
  if ("text" in reply) return replyBytes(reply.text);
  let bytes = 0;
  // An iterator would allocate a pair for each field.
  if (reply instanceof Map)
    reply.forEach((item: Reply, name: string) => (bytes += replyBytes(name) + replyBytes(item)));
  else for (const item of "pairs" in reply ? reply.pairs : reply) bytes += replyBytes(item);
  return Math.max(bytes, STRING_OVERHEAD_BYTES);
}

/** Returns the reply. @throws RedisError if it is too large */
export function checkReply(reply: Reply): Reply {
  if (replyBytes(reply) > REPLY_BYTES_MAX) throw new RedisError(REPLY_TOO_LARGE.error);
  return reply;
}

export type ProtocolVersion = 2 | 3;

/** A reply that is too large becomes an error. So whatever writes must check before it commits. */
export function encode(reply: Reply, version: ProtocolVersion): string {
  return encoded(replyBytes(reply) > REPLY_BYTES_MAX ? REPLY_TOO_LARGE : reply, version);
}

function encoded(reply: Reply, version: ProtocolVersion): string {
  if (typeof reply === "string") return `$${reply.length}\r\n${reply}\r\n`;
  if (reply === null) return version === 3 ? "_\r\n" : "$-1\r\n";
  if (reply === NULL_ARRAY) return version === 3 ? "_\r\n" : "*-1\r\n";
  if (typeof reply !== "object") return `:${reply}\r\n`;
  if ("status" in reply) return `+${reply.status}\r\n`;
  if ("error" in reply) return `-${reply.error.replace(/[\r\n]/g, " ")}\r\n`;
  if ("text" in reply)
    return version === 3 ? `=${reply.text.length + 4}\r\ntxt:${reply.text}\r\n` : encoded(reply.text, version);
  if ("double" in reply)
    return version === 3 ? `,${doubleText(reply.double)}\r\n` : encoded(doubleText(reply.double), version);
  if ("pairs" in reply) return encoded(version === 3 ? reply.pairs : reply.pairs.flat(), version);
  const items = reply instanceof Map ? [...reply].flat() : [...(reply as Iterable<Reply>)];
  const prefix = version === 2 || Array.isArray(reply) ? "*" : reply instanceof Map ? "%" : "~";
  const count = prefix === "%" ? items.length / 2 : items.length;
  return `${prefix}${count}\r\n${joined(items.map((item: Reply) => encoded(item, version)))}`;
}

/**
 * `join` copies its parts, and `+` shares them until the socket writes them. So the replies of many
 * clients that have all asked for gigabytes are not in memory at once.
 */
function joined(parts: readonly string[]): string {
  const hasLong = parts.some(({ length }) => length >= SHARED_BYTES_MIN);
  return hasLong ? parts.reduce((text, part) => text + part) : parts.join("");
}
