// Encodes a request so that it fits the coordinator's line length limit.
//
// The limit allows for values in base64, but JSON escapes can make text six times as long. So a
// request is sent as plain JSON if that fits the line of one value. Otherwise its texts are sent as
//
//   {"base64":"…","text":true}

import { KvError } from "../../errors.ts";
import { JSON_GROWTH_MAX, lineBytesMax, requestBytesMax } from "../../limits.ts";
import type { ClientHelloAnswer } from "../../protocol/client-messages.ts";
import { valueWeight, type WireValue } from "../../model/record.ts";

/** The limit that a coordinator announces in its hello. */
export type Receiver = Pick<ClientHelloAnswer, "valueBytesMax">;

/** The fields of a request that can be long. */
interface Request {
  readonly key?: string | undefined;
  readonly from?: string | undefined;
  readonly to?: string | undefined;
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
  return isWithin(json, lineBytesMax(valueBytesMax));
}

/** The request in its wire form, to be passed to `JSON.stringify` only. */
export function fitted<Message extends object>(request: Message, { valueBytesMax }: Receiver): Message {
  return fitsAsItIs(request, lineBytesMax(valueBytesMax)) ? request : shortened(request);
}

/**
 * A coordinator closes the connection on a line that is too long, which leaves the outcome of all
 * its requests unknown. So clients check first.
 * @throws KvError TOO_LARGE if the request fits in no form
 */
export function checkFitsLine(request: { readonly op: string }, valueBytesMax: number): void {
  const isAtomic = request.op === "atomic" || request.op === "snapshot";
  const bytesMax = isAtomic ? requestBytesMax(valueBytesMax) : lineBytesMax(valueBytesMax);
  if (fitsInSomeForm(request, bytesMax)) return;
  const bytes = Buffer.byteLength(JSON.stringify(shortened(request)));
  const size = `the request has ${Math.ceil(bytes / 1024)} KiB when it is encoded`;
  const limit = `this cluster takes ${Math.floor(bytesMax / 1024)} KiB`;
  const advice = isAtomic ? "split it" : "use ifVersion instead of ifValue";
  throw new KvError("TOO_LARGE", `${size}, and ${limit}; nothing was sent: ${advice}`);
}

export function fitsInSomeForm(request: object, bytesMax: number): boolean {
  return fitsAsItIs(request, bytesMax) || isWithin(JSON.stringify(shortened(request)), bytesMax);
}

function fitsAsItIs(request: Request, bytesMax: number): boolean {
  return jsonBytesAtMost(request) <= bytesMax - ADDED_BYTES || isWithin(JSON.stringify(request), bytesMax);
}

function isWithin(json: string, lineBytes: number): boolean {
  const bytesMax = lineBytes - ADDED_BYTES;
  return json.length * 3 <= bytesMax || Buffer.byteLength(json) <= bytesMax;
}

function jsonBytesAtMost(request: Request): number {
  const { key = "", from = "", to = "", value = "", ifValue = "", checks = [], changes = [] } = request;
  const units = key.length + from.length + to.length + valueWeight(value) + valueWeight(ifValue);
  let bytes = FIELDS_BYTES + JSON_GROWTH_MAX * units;
  for (const check of checks) bytes += jsonBytesAtMost(check);
  for (const change of changes) bytes += jsonBytesAtMost(change);
  return bytes;
}

/** The request with each text in its shortest form. */
export function shortened<Message extends object>(request: Message): Message {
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
