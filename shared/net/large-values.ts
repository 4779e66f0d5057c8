// A fast path on which large values skip JSON.parse. They are sent as base64, in a field such as
//
//   "value":{"base64":"…"}                 bytes
//   "value":{"base64":"…","text":true}     text
//
// The long part is cut out of the line before it is parsed, and the value is put back in the form
// that the receiver wants. In JSON, `{"base64":"` can only be where such an object begins: inside a
// string, its quotes would be escaped.
import { isUtf8 } from "node:buffer";
import { Encoded } from "../model/record.ts";
import { Scratch } from "./scratch.ts";

/** Shorter values stay in their line. */
const LARGE_CHARS_MIN = 16 * 1024;
const BEGIN = Buffer.from('{"base64":"');
const ENDS = [
  { end: Buffer.from('"}'), isText: false },
  { end: Buffer.from('","text":true}'), isText: true },
];
const QUOTE = 0x22;
/** No value is deeper in a message. */
const DEPTH_MAX = 6;

export interface LargeValue {
  /** The value. Valid until the next line is read. */
  readonly bytes: Buffer;
  readonly isText: boolean;
  /** The base64, in the pieces that arrived. */
  readonly pieces: () => readonly Buffer[];
}

/**
 * Turns a large value into what the receiver wants in its place. `Encoded` also adds the field
 * `encoded`, if it is in a field `value`.
 */
export type KeepValue = (value: LargeValue) => unknown;

const decoding = new Scratch();

/** Complete lines, and the chunks in which they came. */
export interface Arrived {
  readonly lines: Buffer;
  readonly chunks: readonly Buffer[];
}

/**
 * Extracts large values from complete lines into `values`. Each leaves its index as a placeholder
 * that is not base64. A malformed value stays in its line, and is refused later.
 */
export function cutLargeValues({ lines, chunks }: Arrived, keep: KeepValue, values: unknown[]): Buffer {
  const pieces: Buffer[] = [];
  let taken = 0;
  let at = lines.length < LARGE_CHARS_MIN ? -1 : lines.indexOf(BEGIN);
  while (at >= 0) {
    const start = at + BEGIN.length;
    const quote = lines.indexOf(QUOTE, start);
    if (quote < 0) break;
    const form = quote - start < LARGE_CHARS_MIN ? undefined : formAt(lines, quote);
    const bytes = form && decoded(lines.subarray(start, quote));
    if (form && bytes && (!form.isText || isUtf8(bytes))) {
      pieces.push(lines.subarray(taken, start), Buffer.from(`#${values.length}"}`));
      values.push(keep({ bytes, isText: form.isText, pieces: () => partOf(chunks, start, quote) }));
      taken = quote + form.end.length;
    }
    at = lines.length - quote < LARGE_CHARS_MIN ? -1 : lines.indexOf(BEGIN, quote);
  }
  return pieces.length === 0 ? lines : Buffer.concat([...pieces, lines.subarray(taken)]);
}

function partOf(chunks: readonly Buffer[], start: number, end: number): readonly Buffer[] {
  const parts: Buffer[] = [];
  let at = 0;
  for (const chunk of chunks) {
    if (at < end && at + chunk.length > start) parts.push(chunk.subarray(Math.max(0, start - at), end - at));
    at += chunk.length;
  }
  return parts;
}

function formAt(lines: Buffer, quote: number): (typeof ENDS)[number] | undefined {
  return ENDS.find(({ end }) => lines.subarray(quote, quote + end.length).equals(end));
}

/** Undefined if it is not base64 with padding. */
function decoded(encoded: Buffer): Buffer | undefined {
  const { length } = encoded;
  if (length % 4 !== 0 || encoded.includes("-") || encoded.includes("_")) return undefined;
  const padding = encoded[length - 1] !== PADDING ? 0 : encoded[length - 2] === PADDING ? 2 : 1;
  const bytes = decoding.take((length / 4) * 3 - padding);
  return bytes.write(encoded.toString("latin1"), "base64") === bytes.length ? bytes : undefined; // skips non-base64
}

const PADDING = 0x3d;

/** Replaces the placeholders in a parsed message with their values. */
export function putBackLargeValues(message: object, values: readonly unknown[], depth = 0): void {
  const holder = message as Record<string, unknown>;
  for (const name of Object.keys(holder)) {
    const item = holder[name];
    if (typeof item !== "object" || item === null) continue;
    const { base64 } = item as { readonly base64?: unknown };
    const kept = typeof base64 === "string" && base64.startsWith("#") ? values[Number(base64.slice(1))] : undefined;
    if (kept instanceof Encoded) {
      if (name === "value") kept.addTo(holder);
      else holder[name] = kept.addTo({}).value;
    } else if (kept !== undefined) holder[name] = kept;
    else if (depth < DEPTH_MAX) putBackLargeValues(item, values, depth + 1);
  }
}
