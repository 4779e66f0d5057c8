// Serializes a message to a storage node as one line of the protocol.
//
// Each write goes to several nodes. The operation is the same object in each of their lines, so its
// text is made only once. If whole lists of writes are equal, as with three copies on three
// nodes, they are turned into bytes once, too: the lines then differ only in their beginning. Large
// values are forwarded as the bytes in which they arrived.
import { type CompactForm, compactForm, receiptFields } from "../../../shared/protocol/compact.ts";
import type { DataOp, ReadOp, WriteOp } from "../../../shared/protocol/node-messages.ts";
import { jsonEscaped, weightOf } from "../../../shared/model/record.ts";

/** A text without its newline; or its beginning, and the bytes of the rest with the newline. */
type EncodedLine = string | { readonly head: string; readonly rest: readonly Uint8Array[] };

/** Shorter lists of small writes are sent as text: copying them costs less than a second chunk. */
const SHARED_OPS_MIN = 4;
/** A list that begins with a value of this size is always shared. */
const SHARED_VALUE_MIN = 16 * 1024;

export class LineEncoder {
  readonly #toUtf8: (text: string) => Uint8Array;
  /** The writes of this event loop iteration as text. */
  #writes = new Map<DataOp, string>();
  /** The lists of writes of this iteration as bytes. */
  #lists: { readonly ops: readonly DataOp[]; readonly rest: readonly Uint8Array[] }[] = [];

  constructor(toUtf8: (text: string) => Uint8Array) {
    this.#toUtf8 = toUtf8;
  }

  /**
   * Uses the compact form of the protocol for lists of operations that have one, and JSON for all
   * else.
   */
  encode(message: object): EncodedLine {
    if (!isBatch(message)) return JSON.stringify(message);
    const { ops, ...envelope } = message;
    const form = compactForm(ops, envelope.epoch);
    if (form === undefined) return JSON.stringify(message);
    const head = `${JSON.stringify(envelope).slice(0, -1)},"${form}":[`;
    if (form === "reads") return `${head}${this.#joined(form, ops)}]}`;
    const writes = ops as readonly WriteOp[];
    if (!isShared(writes)) return `${head}${this.#joined(form, ops)}${endOf(writes)}`;
    return { head, rest: this.#restOf(ops) };
  }

  /** Drops the cached encodings at the end of an iteration. */
  clear(): void {
    // New objects: a cleared Map that has reached the old generation of the heap would keep the
    // next operations alive.
    if (this.#writes.size > 0) this.#writes = new Map();
    if (this.#lists.length > 0) this.#lists = [];
  }

  #restOf(ops: readonly DataOp[]): readonly Uint8Array[] {
    for (const list of this.#lists) if (sameItems(list.ops, ops)) return list.rest;
    const rest = this.#bytesOf(ops as readonly WriteOp[]);
    this.#lists.push({ ops, rest });
    return rest;
  }

  #bytesOf(ops: readonly WriteOp[]): readonly Uint8Array[] {
    const pieces: Uint8Array[] = [];
    let text = "";
    for (const [index, op] of ops.entries()) {
      if (index > 0) text += ",";
      if (op.encoded === undefined) {
        text += this.#writeText(op);
        continue;
      }
      const { begin, end } = aroundValue(op);
      pieces.push(this.#toUtf8(`${text}${begin}{"base64":"`), ...op.encoded.pieces);
      text = op.encoded.isText ? `","text":true}${end}` : `"}${end}`;
    }
    pieces.push(this.#toUtf8(`${text}${endOf(ops)}\n`));
    return pieces;
  }

  #joined(form: CompactForm, ops: readonly DataOp[]): string {
    let joined = "";
    for (const op of ops) {
      const text = form === "reads" ? readText(op as ReadOp) : this.#writeText(op as WriteOp);
      joined = joined === "" ? text : `${joined},${text}`;
    }
    return joined;
  }

  #writeText(op: WriteOp): string {
    const known = this.#writes.get(op);
    if (known !== undefined) return known;
    const text = writeText(op);
    this.#writes.set(op, text);
    return text;
  }
}

// The fields in the order of the compact form (shared/protocol/compact.ts). Joining them by hand is
// much faster than JSON.stringify, and this is done for every operation.

function readText({ slot, stamp, key, versionOnly }: ReadOp): string {
  return `${slot},${stamp[0]},${stamp[1]},"${jsonEscaped(key)}",${versionOnly === true ? 1 : 0}`;
}

function aroundValue({ slot, stamp, version, key, operation, expiresAt }: WriteOp): { begin: string; end: string } {
  return {
    begin: `${slot},${stamp[0]},${stamp[1]},${version[1]},"${jsonEscaped(key)}",`,
    end: operation === undefined ? `,"",${expiresAt}` : `,"${jsonEscaped(operation)}",${expiresAt}`,
  };
}

function writeText(op: WriteOp): string {
  const { value } = op;
  const { begin, end } = aroundValue(op);
  if (typeof value === "string") return `${begin}"${jsonEscaped(value)}"${end}`;
  if (value === null) return `${begin}null${end}`;
  return `${begin}{"base64":"${value.base64}"}${end}`; // base64 needs no escapes
}

/** What follows the last write. */
function endOf(ops: readonly WriteOp[]): string {
  const receipts = receiptFields(ops);
  return receipts ? `],"receipts":${JSON.stringify(receipts)}}` : "]}";
}

function isShared(ops: readonly WriteOp[]): boolean {
  return ops.length >= SHARED_OPS_MIN || weightOf(ops[0] as WriteOp) >= SHARED_VALUE_MIN;
}

function sameItems(some: readonly object[], others: readonly object[]): boolean {
  if (some.length !== others.length) return false;
  for (let index = 0; index < some.length; index++) if (some[index] !== others[index]) return false;
  return true;
}

function isBatch(
  message: object,
): message is { readonly op: "batch"; readonly epoch: number; readonly ops: readonly DataOp[] } {
  const { op, ops } = message as { readonly op?: unknown; readonly ops?: unknown };
  return op === "batch" && Array.isArray(ops);
}
