// Lets clients that compete for the same keys agree on which of them tries which, such as the
// workers of a queue. A name goes to the first client that asks for it, for `RESERVATION_MS`.
//
// A reservation is only advice: the checks of a transaction still decide. So it lives in this
// process's memory, and no rule of the protocol depends on it.
import { RESERVATION_MS, RESERVATIONS_BYTES_MAX } from "../../../shared/limits.ts";
import type { ReserveAnswer } from "../../../shared/protocol/client-messages.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import type { ClientNumber } from "../sequencer/operation.ts";

/** Estimated memory of an entry, without its key. */
const ENTRY_BYTES = 100;

export class Reservations {
  /** The owner of each key. Two generations, so that expiry costs nothing for each entry. */
  #young = new Map<string, ClientNumber>();
  #old = new Map<string, ClientNumber>();
  #youngSince = 0;
  #youngBytes = 0;

  /** Grants the first `count` names that no other client has reserved. */
  reserve(
    client: ClientNumber,
    { prefix = "", names, count }: RequestOf<"reserve">,
    now: number,
  ): Pick<ReserveAnswer, "granted"> {
    this.#expire(now);
    const granted: number[] = [];
    for (let index = 0; index < names.length && granted.length < count; index++) {
      const key = prefix + (names[index] as string);
      if ((this.#young.get(key) ?? this.#old.get(key) ?? client) !== client) continue;
      this.#young.set(key, client);
      this.#youngBytes += ENTRY_BYTES + key.length;
      granted.push(index);
    }
    return { granted };
  }

  #expire(now: number): void {
    const ageMs = now - this.#youngSince;
    if (ageMs < RESERVATION_MS && this.#youngBytes < RESERVATIONS_BYTES_MAX / 2) return;
    this.#old = ageMs < 2 * RESERVATION_MS ? this.#young : new Map<string, ClientNumber>();
    this.#young = new Map();
    this.#youngSince = now;
    this.#youngBytes = 0;
  }
}
