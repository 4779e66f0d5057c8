// Decodes a file or a script as it arrives. At the first bytes that are not text, it yields the text
// before them, and then fails with their line.

import type * as Decode from "../../../shared/decode.ts";
import { UsageError } from "../failure.ts";
import { ENCODING_EXAMPLES, type Importer, pipedCommand } from "./encoding.ts";
import { MAGIC_BYTES_MAX, refuseKnownFormats } from "./not-text.ts";

/** A piece that does not fit is decoded again byte by byte, so it must be small. */
const PIECE_BYTES_MAX = 64 * 1024;
const LINE_FEED = 0x0a;
const LINE_ENDS = /\r\n?|\n/g;
const NOT_ASCII = /\P{ASCII}/u;

const CONVERT =
  "save it as UTF-8, or convert it from its encoding, such as WINDOWS-1252 or GBK: iconv -f <encoding> -t UTF-8 old > new";
const MIXED =
  "correct that line, because the text before it is UTF-8. Use --encoding only if the whole file has another encoding";
const MARK_DECIDES = "its byte-order mark overrides --encoding, so correct that line, or save the file as UTF-8";

/**
 * @param importer Undefined for a script, which has no --encoding.
 * @throws UsageError without the name of the file
 */
export async function* textsOf(chunks: AsyncIterable<Uint8Array>, importer?: Importer): AsyncGenerator<string> {
  let reader: TextReader | undefined;
  for await (const piece of piecesOf(chunks)) {
    if (reader === undefined) {
      refuseKnownFormats(piece, pipedCommand(importer ?? { command: "shell", options: {} }));
      reader = new TextReader(await import("../../../shared/decode.ts"), piece, importer);
    }
    yield* reader.read(piece);
  }
  reader?.end();
}

/** The first piece is long enough to show a magic number or a byte-order mark. */
async function* piecesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let start: Uint8Array | undefined = new Uint8Array(0);
  for await (const chunk of chunks) {
    const bytes: Uint8Array = start === undefined ? chunk : Buffer.concat([start, chunk]);
    // A short first line of a script must not wait for the next one.
    start = start !== undefined && bytes.length < MAGIC_BYTES_MAX && !bytes.includes(LINE_FEED) ? bytes : undefined;
    if (start !== undefined) continue;
    for (let at = 0; at < bytes.length; at += PIECE_BYTES_MAX) yield bytes.subarray(at, at + PIECE_BYTES_MAX);
  }
  if (start !== undefined) yield start;
}

class TextReader {
  readonly #decoder: Decode.Decoder;
  /**
   * A decoder's error has no position, and ruins its state. This one gets each piece after the
   * first has accepted it, so it can search a piece that the first refuses.
   */
  readonly #follower: Decode.Decoder;
  readonly #name: string | undefined;
  /** Replaces the advice to add --encoding, where that would not help. */
  readonly #hint: string | undefined;
  #line = 1;
  #endsWithReturn = false;
  /** Whether the text so far has a character that another encoding would read differently. */
  #hasNonAscii = false;

  constructor({ decoderFor, encodingName, hasMark }: typeof Decode, start: Uint8Array, importer?: Importer) {
    this.#decoder = decoderFor(start, importer?.options["encoding"]);
    this.#follower = decoderFor(start, importer?.options["encoding"]);
    this.#name = encodingName(this.#decoder.encoding);
    if (importer === undefined) this.#hint = CONVERT;
    else if (hasMark(start)) this.#hint = MARK_DECIDES;
  }

  /** @throws UsageError */
  *read(piece: Uint8Array): Generator<string> {
    const whole = decoded(this.#decoder, piece);
    if (whole !== undefined) decoded(this.#follower, piece);
    const text = whole ?? textBeforeError(this.#follower, piece);
    const nul = text.indexOf("\0");
    const valid = nul < 0 ? text : text.slice(0, nul);
    this.#countLines(valid);
    this.#hasNonAscii ||= NOT_ASCII.test(valid);
    yield valid;
    if (nul >= 0)
      throw this.#refusal(
        "there is a NUL character",
        "remove it, or for UTF-16 without a byte-order mark, use --encoding utf-16le or --encoding utf-16be",
      );
    if (whole === undefined) throw this.#invalid();
  }

  /** @throws UsageError if the file ends within a character */
  end(): void {
    try {
      this.#decoder.decode();
    } catch {
      throw this.#invalid("if the file is complete, ");
    }
  }

  #countLines(text: string): void {
    if (text === "") return;
    if (this.#endsWithReturn && text.startsWith("\n")) this.#line--;
    this.#line += text.match(LINE_ENDS)?.length ?? 0;
    this.#endsWithReturn = text.endsWith("\r");
  }

  #invalid(condition = ""): UsageError {
    const isMixed = this.#hasNonAscii && this.#decoder.encoding === "utf-8";
    const hint = isMixed ? MIXED : `name its encoding, as in ${ENCODING_EXAMPLES}`;
    return this.#refusal(`the text is not valid ${this.#name}`, condition + hint);
  }

  #refusal(what: string, hint: string): UsageError {
    return new UsageError(`:${this.#line}: ${what}`, { hint: this.#hint ?? hint });
  }
}

/** Undefined if the bytes do not fit. */
function decoded(decoder: Decode.Decoder, bytes: Uint8Array): string | undefined {
  try {
    return decoder.decode(bytes, { stream: true });
  } catch {
    return undefined;
  }
}

function textBeforeError(decoder: Decode.Decoder, bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) {
    const more = decoded(decoder, Uint8Array.of(byte));
    if (more === undefined) break;
    text += more;
  }
  return text;
}
