// Lets a retry find its first attempt although its key was written since (C21).
//
// A write that has read its key carries a receipt, which the nodes keep in memory. It names the
// origin that the write replaces, and the id, number, result and expiry of each of its operations:
//
//   origin 3.18:   "3.12 ann#7 17 41 0 bob#2 18 42 0"
//
// So receipts form a chain from the agreed value back to its ancestors, which never includes an
// abandoned write. A receipt is a fact about one origin: any node may supply it, and a missing one
// can only leave an outcome unknown.
import { compare, format, parsePair, type Version } from "../../../shared/model/record.ts";
import type { Mutable } from "../../../shared/protocol/fields.ts";
import type { ReceiptsResult, WriteOp } from "../../../shared/protocol/node-messages.ts";

/** ASCII without spaces. Any other id is left empty in a receipt. */
const PLAIN_ID = /^[!-\u007f]*$/;
/** `#`: numbered in call order. `!`: it needs no order. `:`: its order is unknown, as in the shell. */
const NUMBERED_ID = /^([!-\u007f]+)([#!:])(\d{1,15})$/;
const OPERATION_FIELDS = 4;

/** What a receipt keeps of an answer: the value and expiry of a counter, or the bytes of an append. */
interface Answer {
  readonly value?: string;
  readonly expiresAt?: number;
  readonly bytes?: number;
}

/** An operation in a receipt. */
export interface Receipted {
  readonly version: Version;
  readonly result: string;
  readonly expiresAt: number;
}

/** The part of a receipt for one operation. */
export function receiptPart(operation: string, version: Version, answer?: Answer): string {
  const id = PLAIN_ID.test(operation) ? operation : "";
  return ` ${id} ${version[1]} ${answer?.value ?? answer?.bytes ?? ""} ${answer?.expiresAt ?? 0}`;
}

/** Changes the write, because a copy would decode a large value. */
export function addReceipt(write: Mutable<WriteOp>, replaced: Version, parts: string): void {
  write.receipt = format(replaced) + parts;
}

/** Whether the id says which writes of its client it must not follow. */
export function hasKnownOrder(operation: string): boolean {
  const mark = NUMBERED_ID.exec(operation)?.[2];
  return mark === "#" || mark === "!";
}

/** Whether its client retries it whatever later writes have done (C23). */
export function isUnordered(operation: string): boolean {
  return NUMBERED_ID.exec(operation)?.[2] === "!";
}

/** The latest write of each client to one key. */
export class ClientOrder {
  readonly #latest = new Map<string, number>();

  add(operation: string): void {
    const [, client, , number] = NUMBERED_ID.exec(operation) ?? [];
    if (client !== undefined) this.#latest.set(client, Math.max(Number(number), this.#latest.get(client) ?? 0));
  }

  /** C3: its first attempt may have been refused, and the next write of its client applied. */
  mayBeOvertaken(operation: string): boolean {
    const [, client = "", mark, number] = NUMBERED_ID.exec(operation) ?? [];
    if (mark !== "#") return mark !== "!";
    return (this.#latest.get(client) ?? 0) > Number(number);
  }
}

/** The writes that have led to a key's agreed value, as far back as their receipts are known. */
export class Ancestry {
  /** The oldest origin that is known to be an ancestor. All writes after it are here. */
  oldest: Version;
  readonly operations = new Map<string, Receipted>();
  readonly order = new ClientOrder();

  constructor(agreed: Version) {
    this.oldest = agreed;
  }

  /** Follows the chain as far as this page has it. */
  extend({ receipts }: ReceiptsResult): void {
    for (const [origin, receipt] of receipts) {
      if (compare(origin, this.oldest) !== 0) continue;
      const [first = "", ...fields] = receipt.split(" ");
      const replaced = parsePair(first);
      if (!replaced || compare(replaced, origin) >= 0 || fields.length % OPERATION_FIELDS !== 0) return;
      for (let at = 0; at < fields.length; at += OPERATION_FIELDS) {
        const [id = "", number, result = "", expiresAt] = fields.slice(at, at + OPERATION_FIELDS);
        this.order.add(id);
        if (id !== "")
          this.operations.set(id, { version: [origin[0], Number(number)], result, expiresAt: Number(expiresAt) });
      }
      this.oldest = replaced;
    }
  }
}
