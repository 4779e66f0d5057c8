// The node's side of N13: it scrubs when the leader asks, and takes the order to give up its
// damaged files. Nothing else may have happened to its slots since the leader has decided that.

import type { DataOpOf, OpResult, Refusal, ScrubResult } from "../../shared/protocol/node-messages.ts";
import { compare, ZERO } from "../../shared/model/record.ts";
import type { Engine } from "../engine/engine.ts";
import type { Control } from "./control.ts";
import { refuse } from "./registers.ts";

export class Healing {
  readonly #engine: Engine;
  readonly #control: Control;
  #round = ZERO;

  constructor(engine: Engine, control: Control) {
    this.#engine = engine;
    this.#control = control;
  }

  /** A later round also answers for the earlier ones, because it has begun after them. */
  scrub({ round }: DataOpOf<"scrub">): OpResult {
    if (compare(round, this.#round) > 0) {
      this.#round = round;
      this.#engine.scrub();
    }
    const { scrubbedSlots: scrubbed, damage } = this.#engine;
    return { status: "ok", scrubbed, ...(damage && { damage }) } satisfies ScrubResult;
  }

  /** Undefined if the node gives up its files. */
  refusalToHeal({ slots, stamps }: DataOpOf<"heal">): Refusal | undefined {
    if (this.#engine.damage?.hasRoom !== true)
      return refuse("BAD_REQUEST", "the node is intact, or has no room for a copy");
    const stampOf = new Map(slots.map((slot, place) => [slot, stamps[place] ?? ZERO]));
    const changed = this.#control.state.slots.findIndex(({ role }, slot) => {
      const stamp = stampOf.get(slot);
      return stamp ? this.#control.compareStamp(slot, stamp) < 0 : role !== "none"; // N13
    });
    return changed < 0 ? undefined : refuse("STALE_SLOT", `slot ${changed} has changed since`);
  }
}
