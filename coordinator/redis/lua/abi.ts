// The binary format in which lua-redis-wasm exchanges values with its host. All strings here are
// binary strings, and all numbers are little-endian.
//
// A list of arguments is a count, and then each string after its length. A value is a tag, a count
// or length, and its content.
import type { Args } from "../arguments.ts";
import { doubleText, NULL_ARRAY, type ProtocolVersion, type Reply } from "../resp.ts";

const TAGS = {
  null: "\x00",
  integer: "\x01",
  string: "\x02",
  array: "\x03",
  status: "\x04",
  error: "\x05",
  double: "\x08",
  map: "\x09",
  set: "\x0a",
} as const;

/** The tag of a result if the code has raised an error. */
export const RAISED = "\x06";

const scratch = Buffer.alloc(8);

function uint32(number: number): string {
  return String.fromCharCode(number & 0xff, (number >>> 8) & 0xff, (number >>> 16) & 0xff, number >>> 24);
}

function sized(text: string): string {
  return uint32(text.length) + text;
}

export function encodeArgs(args: Args): string {
  return uint32(args.length) + args.map(sized).join("");
}

export function decodeArgs(memory: Buffer, address: number): string[] {
  const args: string[] = [];
  let at = address + 4;
  for (let left = memory.readUInt32LE(address); left > 0; left--) {
    const end = at + 4 + memory.readUInt32LE(at);
    args.push(memory.toString("latin1", at + 4, end));
    at = end;
  }
  return args;
}

/** The prelude sends a number as the 8 bytes of a double. */
export function decodeDouble(binary: string): number {
  scratch.write(binary, "latin1");
  return scratch.readDoubleLE();
}

/** Encodes a reply as a script sees it in this protocol version. */
export function encodeValue(reply: Reply, version: ProtocolVersion): string {
  if (typeof reply === "string") return TAGS.string + sized(reply);
  if (reply === null || reply === NULL_ARRAY) return TAGS.null + sized("");
  if (typeof reply !== "object") {
    scratch.writeBigInt64LE(BigInt(reply));
    return TAGS.integer + sized(scratch.toString("latin1"));
  }
  if ("status" in reply) return TAGS.status + sized(reply.status);
  if ("error" in reply) return TAGS.error + sized(reply.error);
  if ("text" in reply) return encodeValue(reply.text, version);
  if ("pairs" in reply) return encodeValue(version === 3 ? reply.pairs : reply.pairs.flat(), version);
  if ("double" in reply) {
    if (version === 2) return encodeValue(doubleText(reply.double), version);
    scratch.writeDoubleLE(reply.double);
    return TAGS.double + sized(scratch.toString("latin1"));
  }
  const items = reply instanceof Map ? [...reply].flat() : [...(reply as Iterable<Reply>)];
  const content = items.map((item: Reply) => encodeValue(item, version)).join("");
  if (version === 2 || Array.isArray(reply)) return TAGS.array + uint32(items.length) + content;
  if (reply instanceof Map) return TAGS.map + uint32(reply.size) + content;
  return TAGS.set + uint32(items.length) + content;
}
