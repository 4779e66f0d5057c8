// NDJSON framing: splits a connection's bytes into lines, and parses each line as a JSON object.
//
// The programs parse with the `ndjson` package (ndjson-parser.ts), the client library with
// `parseJson`. The package hides some errors that we have to report, so a parser only gets complete
// lines that begin with `{` and are valid UTF-8. This file checks everything else:
//   - A line `null` would end the package's stream, and all later lines would be lost.
//   - Invalid UTF-8 would silently become U+FFFD.
//   - Its `maxLength` counts characters, and misses long lines within one chunk.
//   - A long line in many chunks would take quadratic time. So incomplete lines are kept here.
// After a line that is not JSON, a parser reports an error and continues.
//
// Nested objects are only limited by the length of a line, which JSON.parse can handle. So code
// that gets a message must not recurse into unknown fields.

import { isAscii, isUtf8 } from "node:buffer";
import { jsonIn } from "../json.ts";
import { releaseBuffer, borrowBuffer } from "../protocol/trailing-payload.ts";
import { type Arrived, cutLargeValues, type KeepValue, putBackLargeValues } from "./large-values.ts";
import { Scratch } from "./scratch.ts";

export type LineProblemCode = "BAD_JSON" | "NOT_AN_OBJECT" | "BAD_UTF8" | "LINE_TOO_LONG" | "UNPAIRED_SURROGATE";

export interface LineProblem {
  readonly code: LineProblemCode;
  readonly message: string;
}

/** Good lines, and the bad line after them, if there is one. */
export interface LineRun {
  readonly messages: Record<string, unknown>[];
  readonly problem: LineProblem | null;
}

export interface ParserEvents {
  readonly message: (message: Record<string, unknown>) => void;
  /** The line is not JSON. */
  readonly bad: () => void;
}

/**
 * Makes a function that parses complete lines, each with its newline. It reports all of them before
 * it returns.
 */
export type OpenParser = (lineBytesMax: number, on: ParserEvents) => (lines: string) => void;

export const parseJson: OpenParser = (_lineBytesMax, on) => (lines) => {
  for (let start = 0; start < lines.length;) {
    const end = lines.indexOf("\n", start) + 1;
    const message = jsonIn(lines.slice(start, end)) as Record<string, unknown> | undefined;
    if (message === undefined) on.bad();
    else on.message(message);
    start = end;
  }
};

const NEWLINE = 0x0a;
const OPENING_BRACE = 0x7b;
const TAIL_BYTES_MIN = 1024;
/** With `keepValue`, chunks of this size are kept as they are. All others are copied. */
const PIECE_BYTES_MIN = 16 * 1024;
const EMPTY = Buffer.alloc(0);
/** `includes` would stop at every backslash, and values that are JSON have many. */
const SURROGATE_ESCAPE = /\\u[dD]/;
const BYTES_BEHIND = '"bytesBehind":';
/** Shared by all readers, which is safe because a line is parsed as soon as it is complete. */
const assembling = new Scratch();

interface PartialPayload {
  readonly message: Record<string, unknown>;
  readonly isText: boolean;
  readonly bytes: Uint8Array;
  filled: number;
}

interface ReaderOptions {
  readonly lineBytesMax: number;
  readonly parser?: OpenParser | undefined;
  readonly keepValue?: KeepValue | undefined;
}

export class NdjsonReader {
  #lineBytesMax: number;
  readonly #parse: (lines: string) => void;
  readonly #keepValue: KeepValue | undefined;
  /** The large values of the lines that are being parsed. */
  #largeValues: unknown[] = [];
  #runs: LineRun[] = [];
  #messages: Record<string, unknown>[] = [];
  /** The incomplete last line: `#pieces`, and then the first `#tailBytes` of `#tail`. */
  #pieces: Buffer[] = [];
  #pieceBytes = 0;
  #tail = EMPTY;
  #tailBytes = 0;
  #stopped = false;
  #mayHavePayloads = false;
  /** A message whose trailing payload is still arriving. */
  #incomplete: PartialPayload | undefined;

  /**
   * @param options.lineBytesMax Longest line, without its newline.
   * @param options.keepValue Takes large values, which then skip the parser. Default: they do not.
   */
  constructor({ lineBytesMax, parser = parseJson, keepValue }: ReaderOptions) {
    this.#lineBytesMax = lineBytesMax;
    this.#keepValue = keepValue;
    this.#parse = parser(lineBytesMax, {
      message: (message) => {
        if (this.#largeValues.length > 0) putBackLargeValues(message, this.#largeValues);
        this.#messages.push(message);
      },
      bad: () => this.#bad("BAD_JSON", "the line is not valid JSON; send one JSON object a line"),
    });
  }

  /** Must not exceed the initial limit. */
  set lineBytesMax(bytes: number) {
    this.#lineBytesMax = bytes;
  }

  /** Allows trailing payloads from now on (see protocol/trailing-payload.ts). */
  expectPayloads(): void {
    this.#mayHavePayloads = true;
  }

  /** Size of the incomplete last line. */
  get unfinishedBytes(): number {
    return this.#pieceBytes + this.#tailBytes;
  }

  /**
   * Takes the next bytes and returns the lines that are complete now. Blank lines are skipped.
   * After LINE_TOO_LONG, all further bytes are ignored. Never throws.
   */
  push(chunk: Buffer): LineRun[] {
    if (this.#mayHavePayloads && (this.#incomplete || this.unfinishedBytes > 0 || chunk.includes(BYTES_BEHIND)))
      return this.#pushMixed(chunk);
    return this.#stopped ? [] : this.#pushLines(chunk);
  }

  #pushLines(chunk: Buffer): LineRun[] {
    const end = chunk.lastIndexOf(NEWLINE) + 1;
    if (end > 0) this.#block(this.#takeTail(chunk.subarray(0, end)));
    if (!this.#stopped && end < chunk.length) this.#keepTail(end === 0 ? chunk : chunk.subarray(end));
    return this.#takeRuns();
  }

  /** Reads one line at a time, because only the line says whether a payload follows. */
  #pushMixed(chunk: Buffer): LineRun[] {
    for (let at = 0; at < chunk.length && !this.#stopped;) {
      if (this.#incomplete !== undefined) {
        at += this.#fill(this.#incomplete, chunk.subarray(at));
        continue;
      }
      const end = chunk.indexOf(NEWLINE, at) + 1;
      if (end === 0) {
        this.#keepTail(at === 0 ? chunk : chunk.subarray(at));
        break;
      }
      this.#block(this.#takeTail(chunk.subarray(at, end)));
      at = end;
      const length = this.#messages.at(-1)?.["bytesBehind"];
      if (typeof length === "number") this.#expectBytes(length);
    }
    return this.#takeRuns();
  }

  #expectBytes(length: number): void {
    if (!(length > 0 && length <= this.#lineBytesMax)) return this.#tooLong();
    const message = this.#messages.pop() as Record<string, unknown>;
    const isText = message["text"] === true; // bytes belong to the caller
    const bytes = isText ? borrowBuffer(length) : new Uint8Array(length);
    this.#incomplete = { message, isText, bytes, filled: 0 };
  }

  /** Returns the number of bytes consumed. */
  #fill(incomplete: PartialPayload, rest: Buffer): number {
    const { message, isText, bytes, filled } = incomplete;
    const taken = rest.copy(bytes, filled);
    incomplete.filled += taken;
    if (incomplete.filled === bytes.length) {
      this.#messages.push({ ...message, bytesBehind: isText ? textOf(bytes) : bytes });
      releaseBuffer(bytes);
      this.#incomplete = undefined;
    }
    return taken;
  }

  /** Decodes complete lines together. Only if something is wrong are they checked one by one. */
  #block({ lines: whole, chunks }: Arrived): void {
    const short = whole.length <= this.#lineBytesMax;
    const block = short ? this.#withoutLargeValues(whole, chunks) : whole;
    if (short && isAscii(block)) this.#text(block.toString("latin1"));
    else if (short && isUtf8(block)) this.#text(block.toString("utf8"));
    else this.#eachLine(block);
    if (this.#largeValues.length > 0) this.#largeValues = [];
  }

  #withoutLargeValues(lines: Buffer, chunks: readonly Buffer[]): Buffer {
    return this.#keepValue ? cutLargeValues({ lines, chunks }, this.#keepValue, this.#largeValues) : lines;
  }

  #eachLine(block: Buffer): void {
    for (let start = 0; start < block.length && !this.#stopped;) {
      const end = block.indexOf(NEWLINE, start);
      const line = block.subarray(start, end + 1);
      if (end - start > this.#lineBytesMax) this.#tooLong();
      else if (isUtf8(line)) this.#text(line.toString("utf8"));
      else this.#bad("BAD_UTF8", "the line is not valid UTF-8; send other bytes as base64");
      start = end + 1;
    }
  }

  /** Gives lines that begin with `{` to the parser, and checks the others here. */
  #text(text: string): void {
    const escapedSurrogates = text.includes("\\") && SURROGATE_ESCAPE.test(text);
    let runStart = 0;
    for (let start = 0; start < text.length;) {
      const next = text.indexOf("\n", start) + 1;
      const unusual = text.charCodeAt(start) !== OPENING_BRACE;
      if (unusual || (escapedSurrogates && hasUnpairedSurrogate(text.slice(start, next)))) {
        if (start > runStart) this.#parse(text.slice(runStart, start));
        if (unusual) this.#unusualLine(text.slice(start, next));
        else
          this.#bad(
            "UNPAIRED_SURROGATE",
            "a string has an unpaired surrogate escape (\\ud800 to \\udfff), so it is not valid text",
          );
        runStart = next;
      }
      start = next;
    }
    if (runStart < text.length) this.#parse(runStart === 0 ? text : text.slice(runStart));
  }

  /** A line that does not begin with `{`: it may be blank, or have spaces before the object. */
  #unusualLine(line: string): void {
    const start = line.search(/[^ \t\r\n]/);
    if (start === -1) return;
    if (line.charCodeAt(start) === OPENING_BRACE) this.#text(line.slice(start));
    else if (jsonIn(line) !== undefined)
      this.#bad("NOT_AN_OBJECT", "the line is JSON but not an object; send one JSON object a line");
    else this.#bad("BAD_JSON", "the line is not valid JSON; send one JSON object a line");
  }

  #bad(code: LineProblemCode, message: string): void {
    this.#runs.push({ messages: this.#messages, problem: { code, message } });
    this.#messages = [];
  }

  #tooLong(): void {
    this.#stopped = true;
    this.#dropTail();
    this.#bad(
      "LINE_TOO_LONG",
      `the line is longer than the limit of ${this.#lineBytesMax} bytes; the connection closes`,
    );
  }

  #takeRuns(): LineRun[] {
    if (this.#messages.length > 0) {
      this.#runs.push({ messages: this.#messages, problem: null });
      this.#messages = [];
    }
    const runs = this.#runs;
    this.#runs = [];
    return runs;
  }

  /** Returns the incomplete line, completed by `head`. Valid until the next call. */
  #takeTail(head: Buffer): Arrived {
    if (this.#pieceBytes + this.#tailBytes === 0) return { lines: head, chunks: [head] };
    const chunks = [...this.#pieces, this.#tail.subarray(0, this.#tailBytes), head];
    const block = assembling.take(this.#pieceBytes + this.#tailBytes + head.length);
    let at = 0;
    for (const chunk of chunks) at += chunk.copy(block, at);
    this.#dropTail();
    return { lines: block, chunks };
  }

  /** Frees the buffers, so that idle connections take no memory. */
  #dropTail(): void {
    this.#pieces = [];
    this.#pieceBytes = 0;
    this.#tail = EMPTY;
    this.#tailBytes = 0;
  }

  /**
   * Large values are passed on in the chunks in which they came. Without `keepValue`, the next data
   * may overwrite the chunk (see `dial`).
   */
  #keepTail(bytes: Buffer): void {
    if (this.#pieceBytes + this.#tailBytes + bytes.length > this.#lineBytesMax) return this.#tooLong();
    if (bytes.length < PIECE_BYTES_MIN || !this.#keepValue) return this.#gather(bytes);
    if (this.#tailBytes > 0) this.#pieces.push(this.#tail.subarray(0, this.#tailBytes));
    this.#pieces.push(bytes);
    this.#pieceBytes += this.#tailBytes + bytes.length;
    this.#tail = EMPTY;
    this.#tailBytes = 0;
  }

  /** The buffer doubles when full, so even a line that arrives byte by byte takes linear time. */
  #gather(bytes: Buffer): void {
    const needed = this.#tailBytes + bytes.length;
    if (needed > this.#tail.length) {
      const grown = Buffer.allocUnsafe(Math.max(TAIL_BYTES_MIN, needed, 2 * this.#tail.length));
      this.#tail.copy(grown, 0, 0, this.#tailBytes);
      this.#tail = grown;
    }
    bytes.copy(this.#tail, this.#tailBytes);
    this.#tailBytes = needed;
  }
}

/**
 * Whether a line has an unpaired surrogate escape (`\ud800` to `\udfff`). Removes all other escapes
 * and all pairs, and searches the rest.
 */
function hasUnpairedSurrogate(line: string): boolean {
  const rest = line.replaceAll(/\\[^u]|\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}/g, "");
  return /\\u[dD][89a-fA-F]/.test(rest);
}

/** Faster than `utf8` for ASCII. */
function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, 0, bytes.length).toString(isAscii(bytes) ? "latin1" : "utf8");
}
