// Turns the bytes of a file into lines of text. It reads UTF-8, with or without a byte-order mark,
// and UTF-16 with one, as Windows PowerShell and Excel write it.
//
// Other encodings cannot be detected, and a wrong guess would store garbage. So such a file is
// refused, with the line number and a command that converts it. Only a caller that has the whole
// file, and shows the guess to its user, also gets Windows-1252.

import { IMPORT_LINE_BYTES_MAX } from "../../../shared/limits.ts";
import { UsageError } from "../failure.ts";
import { asLinesWith } from "./foreign-formats.ts";

export interface Line {
  /** The first one is 1. */
  readonly number: number;
  /** With its line end. */
  readonly text: string;
}

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Magic numbers of binary formats, and what to do with such a file. */
const NOT_TEXT: readonly (readonly [start: readonly number[], what: string, hint: string])[] = [
  [[0x1f, 0x8b], "the file is compressed with gzip", "unpack it on the way: zcat file.gz | ./runtime import -"],
  [
    [...new TextEncoder().encode("SQLite format 3\0")],
    "the file is a database of SQLite",
    "export a table: sqlite3 -json app.db 'select * from users'",
  ],
  [
    [0x50, 0x4b, 0x03, 0x04],
    "the file is a spreadsheet or a ZIP archive",
    "save it as CSV (UTF-8) in the spreadsheet, or unpack it",
  ],
];
/** The first bytes of the files of Redis and Valkey. The last one is a manifest. */
const REDIS_FILES: readonly (readonly [start: RegExp, what: string])[] = [
  [/^(?:REDIS0|VALKEY)\d{3}/, "the file is a snapshot (RDB) of Redis"],
  [/^(?:\*\d+|#TS:\d+)\r\n|^file \S+ seq \d+ type /, "the file is an append-only file of Redis"],
];
export const SERVE_REDIS_FILE =
  "start a redis-server on a copy, as docs/move-from-redis.md shows, and import its URL: ./runtime import redis://127.0.0.1:6390";
const MAGIC_BYTES_MAX = 128;

const CONVERT =
  "save it as UTF-8, or convert it from its encoding, such as WINDOWS-1252 or GBK: iconv -f <encoding> -t UTF-8 old > new";

const NUL = "there is a NUL character, as in UTF-16 without a byte-order mark";
const CONVERT_UTF_16 = CONVERT.replace("WINDOWS-1252 or GBK", "UTF-16LE");

/** Some programs end lines with a carriage return alone. */
const LINE_END = /(?<=\n)|(?<=\r)(?!\n)/;

/** @throws UsageError without the name of the file */
export async function* linesOf(chunks: Chunks): AsyncGenerator<Line, undefined> {
  let number = 0;
  let rest = "";
  const split = function* (text: string): Iterable<Line> {
    for (const line of text.split(LINE_END)) {
      number++;
      if (line.includes("\0")) throw new UsageError(`:${number}: ${NUL}`, { hint: CONVERT_UTF_16 });
      yield { number, text: line };
    }
  };
  for await (const text of textsOf(chunks, () => number + 1)) {
    // A carriage return at the very end may be the first half of a line end.
    const end = Math.max(text.lastIndexOf("\n"), text.slice(0, -1).lastIndexOf("\r")) + 1;
    if (end > 0) {
      yield* split(rest + text.slice(0, end));
      rest = "";
    }
    rest += text.slice(end);
    if (rest.length > IMPORT_LINE_BYTES_MAX) throw tooLong(number + 1, rest);
  }
  if (rest !== "") yield* split(rest);
}

/** @throws UsageError as `linesOf` does */
export async function wholeText(bytes: Uint8Array): Promise<{ readonly text: string; readonly isGuess: boolean }> {
  const decoder = decoderFor(bytes);
  const unicode = unicodeIn(bytes, decoder);
  const text = unicode ?? (decoder.encoding === "utf-8" ? windows1252In(bytes) : undefined);
  if (text !== undefined && !text.includes("\0")) return { text, isGuess: unicode === undefined };
  // Line by line, it fails with the place and the cause.
  const lines = linesOf([bytes]);
  while (!(await lines.next()).done);
  throw new UsageError(": the file is not text", { hint: CONVERT });
}

function unicodeIn(bytes: Uint8Array, decoder: InstanceType<typeof TextDecoder>): string | undefined {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Undefined if some characters are UTF-8, or some bytes have no meaning in Windows-1252. */
function windows1252In(bytes: Uint8Array): string | undefined {
  if (/[\u0080-\uFFFC]/.test(new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes))) return undefined;
  // Without `stream`, Node.js 20 decodes Latin-1, which lacks the euro sign.
  const text = new TextDecoder("windows-1252").decode(bytes, { stream: true });
  return /[\u0080-\u009F]/.test(text) ? undefined : text;
}

/** The text in pieces. @param line The number of the line that is being read. */
async function* textsOf(chunks: Chunks, line: () => number): AsyncGenerator<string> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let bytes = new Uint8Array(0);
  for await (const chunk of chunks) {
    bytes = joined(bytes, chunk);
    // A short first line of a script must not wait for the next one.
    if (decoder === undefined && bytes.length < MAGIC_BYTES_MAX && !bytes.includes(0x0a)) continue;
    decoder ??= decoderFor(bytes);
    // Line by line, because an error does not say where it is.
    for (let end = 1; end > 0; bytes = bytes.subarray(end)) {
      end = bytes.indexOf(0x0a) + 1;
      yield decoded(decoder, end === 0 ? bytes : bytes.subarray(0, end), line());
    }
    bytes = new Uint8Array(0);
  }
  decoder ??= decoderFor(bytes);
  yield decoded(decoder, bytes, line());
  yield decoded(decoder, undefined, line());
}

function decoderFor(start: Uint8Array): InstanceType<typeof TextDecoder> {
  for (const [magic, what, hint] of NOT_TEXT)
    if (magic.every((byte, index) => start[index] === byte)) throw new UsageError(`: ${what}`, { hint });
  const text = String.fromCharCode(...start.subarray(0, MAGIC_BYTES_MAX));
  for (const [pattern, what] of REDIS_FILES)
    if (pattern.test(text)) throw new UsageError(`: ${what}`, { hint: SERVE_REDIS_FILE });
  const bom = (start[0] ?? 0) * 256 + (start[1] ?? 0);
  const encoding = bom === 0xfffe ? "utf-16le" : bom === 0xfeff ? "utf-16be" : "utf-8";
  return new TextDecoder(encoding, { fatal: true }); // it removes the byte-order mark
}

/** @param bytes Undefined at the end of the file. */
function decoded(decoder: InstanceType<typeof TextDecoder>, bytes: Uint8Array | undefined, line: number): string {
  try {
    return decoder.decode(bytes, { stream: bytes !== undefined });
  } catch {
    const name = decoder.encoding.slice(0, 6).toUpperCase();
    const invalid = name === "UTF-8" ? line + validLinesIn(bytes) : line;
    throw new UsageError(`:${invalid}: the text is not valid ${name}`, { hint: CONVERT });
  }
}

/** Those that end with a carriage return alone. The first bytes may complete a character. */
function validLinesIn(bytes: Uint8Array | undefined): number {
  const text = new TextDecoder().decode(bytes).replace(/^\uFFFD+/, "");
  return text.slice(0, text.indexOf("\uFFFD") + 1).split("\r").length - 1;
}

/** @param text The beginning of the line or document. */
export function tooLong(line: number, text: string): UsageError {
  const what = `a line, or JSON that is not one entry a line, may have ${IMPORT_LINE_BYTES_MAX / 1024 / 1024} MiB`;
  return new UsageError(`:${line}: ${what}`, { hint: `write one entry a line: ${asLinesWith(text.slice(0, 2_000))}` });
}

function joined(first: Uint8Array, second: Uint8Array): Uint8Array<ArrayBuffer> {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}
