// The operation ids of one client, which make its retries idempotent (C8).
//
// An id also tells the leader whether it may apply a retry although the key was written since (C25):
//
//   client#7   unless this client has written it with a higher number: numbers rise in call order
//   client!7   yes: the write is unordered (unordered.ts)
//   client:7   no: nothing is known about its order

import { randomBytes } from "node:crypto";
import type { Grant } from "../../../model/applications.ts";
import { idScope } from "../../../protocol/applications/boundary.ts";

export class OperationIds {
  readonly #client: string;
  #counter = 0;

  /**
   * An application's ids begin with its name, so that the leader need not rewrite them (A6). With
   * the longest name, 96 random bits leave 13 digits for the counter. More would cost disk,
   * because each key stores the id of its last write.
   */
  constructor(grant: Grant | undefined) {
    this.#client = (grant ? idScope(grant.app) : "") + randomBytes(12).toString("base64url");
  }

  /** For a write that is called now, and starts later. */
  reserve(): number {
    return ++this.#counter;
  }

  /** @param number From `reserve`. */
  next(order: "#" | "!" | ":", number: number = this.reserve()): string {
    return `${this.#client}${order}${number}`;
  }
}
