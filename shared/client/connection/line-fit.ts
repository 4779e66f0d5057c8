// Encodes a request so that it fits the coordinator's line length limit.
//
// The limit allows for the largest value in base64, but JSON escapes can make text six times as
// long. So a request is sent as plain JSON if that fits, and otherwise its texts are sent as
//
//   {"base64":"…","text":true}

import { KvError } from "../../errors.ts";
import { JSON_GROWTH_MAX, lineBytesMax } from "../../limits.ts";
import type { ClientHelloAnswer } from "../../protocol/client-messages.ts";
import { valueWeight, type WireValue } from "../../model/record.ts";

/** The limit that a coordinator announces in its hello. */
export type Receiver = Pick<ClientHelloAnswer, "valueBytesMax">;

/** The fields of a request that can be long. */
interface Request {
  readonly key?: string | undefined;
  readonly value?: WireValue | undefined;
  readonly ifValue?: WireValue | undefined;
  readonly checks?: readonly Request[] | undefined;
  readonly changes?: readonly Request[] | undefined;
}

/** For the fields that are added later: the id, the deadline, and those of a retry. */
const ADDED_BYTES = 192;
/** For the other fields of a request, a check or a change. */
const FIELDS_BYTES = 512;

export function fitsLine(json: string, { valueBytesMax }: Receiver): boolean {
  const bytesMax = lineBytesMax(valueBytesMax) - ADDED_BYTES;
  return json.length * 3 <= bytesMax || Buffer.byteLength(json) <= bytesMax;
}

/** The request in its wire form, to be passed to `JSON.stringify` only. */
export function fitted<Message extends object>(request: Message, receiver: Receiver): Message {
  return fitsAsItIs(request, receiver) ? request : shortened(request);
}

/**
 * A coordinator closes the connection on a line that is too long, which leaves the outcome of all
 * its requests unknown. So clients check first.
 * @throws KvError TOO_LARGE if the request fits in no form
 */
export function checkFitsLine(request: object, valueBytesMax: number): void {
  const receiver = { valueBytesMax };
  if (fitsAsItIs(request, receiver)) return;
  const json = JSON.stringify(shortened(request));
  if (fitsLine(json, receiver)) return;
  const size = `the request has ${Math.ceil(Buffer.byteLength(json) / 1024)} KiB when it is encoded`;
  const limit = `this cluster takes ${Math.floor(lineBytesMax(valueBytesMax) / 1024)} KiB`;
  const advice = "ifValue" in request ? "use ifVersion instead of ifValue" : "split it, or raise --max-value";
  throw new KvError("TOO_LARGE", `${size}, and ${limit}; nothing was sent: ${advice}`);
}

function fitsAsItIs(request: Request, receiver: Receiver): boolean {
  const isShort = jsonBytesAtMost(request) <= lineBytesMax(receiver.valueBytesMax) - ADDED_BYTES;
  return isShort || fitsLine(JSON.stringify(request), receiver);
}

function jsonBytesAtMost({ key = "", value = "", ifValue = "", checks = [], changes = [] }: Request): number {
  let bytes = FIELDS_BYTES + JSON_GROWTH_MAX * (key.length + valueWeight(value) + valueWeight(ifValue));
  for (const check of checks) bytes += jsonBytesAtMost(check);
  for (const change of changes) bytes += jsonBytesAtMost(change);
  return bytes;
}

/** The request with each text in its shortest form. */
function shortened<Message extends object>(request: Message): Message {
  const { value, ifValue, changes }: Request = request;
  return {
    ...request,
    ...(typeof value === "string" && { value: shortValue(value) }),
    // A condition compares bytes.
    ...(typeof ifValue === "string" && { ifValue: shorterAsBytes(ifValue) ?? ifValue }),
    ...(changes !== undefined && { changes: changes.map((change) => shortened(change)) }),
  };
}

function shortValue(text: string): WireValue | { readonly text: true } {
  const bytes = shorterAsBytes(text);
  return bytes ? { ...bytes, text: true } : text;
}

/** Undefined unless base64 is shorter than the text as JSON. */
function shorterAsBytes(text: string): { readonly base64: string } | undefined {
  const base64 = Buffer.from(text).toString("base64");
  const encodedBytes = base64.length + '{"base64":"","text":true}'.length;
  return encodedBytes < Buffer.byteLength(JSON.stringify(text)) ? { base64 } : undefined;
}
