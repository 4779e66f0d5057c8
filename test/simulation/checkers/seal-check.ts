// Checks that a seal works (N6). A node refuses requests whose stamp is lower than that of the
// seal. So the leader may have sent no write to the slot before that has the same stamp.
import { assert } from "../../../shared/assert.ts";
import type { BatchRequest } from "../../../shared/protocol/node-messages.ts";
import { compare, format, type Stamp, ZERO } from "../../../shared/model/record.ts";

/** What one leader sends to its nodes. */
export class SealCheck {
  /** The stamp of the latest write, by address and slot. */
  readonly #written = new Map<string, Stamp>();

  sent(address: string, message: object): void {
    const { op, ops } = message as Partial<BatchRequest>;
    if (op !== "batch") return;
    for (const each of ops ?? []) {
      if (each.op === "write") this.#written.set(`${address} ${each.slot}`, each.stamp);
      else if (each.op === "seal") for (const slot of each.slots) this.#sealed(`${address} ${slot}`, each.stamp);
    }
  }

  #sealed(place: string, stamp: Stamp): void {
    const written = this.#written.get(place) ?? ZERO;
    assert(compare(stamp, written) > 0, `N6: the seal of ${place} at ${format(stamp)} does not stop earlier writes`);
  }
}
