// Bisects failed batches, so that one slot that cannot move does not block others. A batch is moved
// as a whole. If that fails, its slots are tried again after all others, in batches of half the
// size. So after some attempts the slot is alone.

import type { NodeId } from "../../../shared/model/record.ts";
import type { Move } from "./steps.ts";

export class Retries {
  /** The size of the batch in which each slot failed, and its source. The latest failure comes last. */
  readonly #failed = new Map<number, { readonly size: number; readonly source: NodeId | undefined }>();

  /** In the order in which to try them. */
  order(moves: readonly Move[]): Move[] {
    const bySlot = new Map(moves.map((move) => [move.slot, move]));
    const again = [...this.#failed.keys()].map((slot) => bySlot.get(slot)).filter((move) => move !== undefined);
    return [...this.#fresh(moves), ...again];
  }

  /** The moves that may be in the next batch. */
  next(ordered: readonly Move[]): readonly Move[] {
    const size = ordered[0] && this.#failed.get(ordered[0].slot)?.size;
    return size === undefined ? this.#fresh(ordered) : ordered.slice(0, Math.ceil(size / 2));
  }

  failedSource(slot: number): NodeId | undefined {
    return this.#failed.get(slot)?.source;
  }

  record(batch: readonly Move[], hasMoved: boolean): void {
    for (const { slot, source } of batch) {
      this.#failed.delete(slot);
      if (!hasMoved) this.#failed.set(slot, { size: batch.length, source });
    }
  }

  #fresh(moves: readonly Move[]): readonly Move[] {
    return moves.filter(({ slot }) => !this.#failed.has(slot));
  }
}
