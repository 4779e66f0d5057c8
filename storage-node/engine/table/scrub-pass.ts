// The position of one pass of the scrub (scrub.ts), and its pace.

import { SLOTS } from "../../../shared/limits.ts";
import { wallClockMs } from "../../../shared/process/clock.ts";
import type { Check, SlotCursor } from "./check.ts";
import type { SavedScrub } from "./scrub-file.ts";

export const DAY_MS = 24 * 60 * 60_000;
/** Leaves a day of the week for downtime and for large slots. */
const PASS_MS = 6 * DAY_MS;

/**
 * In this order:
 * - `file`: what belongs to no slot. A resumed pass repeats it, because the slots need its free list.
 * - `slots`: one after the other.
 * - `otherFiles`: mainly the log (directory/file-scrub.ts).
 * - `repeats`: the slots into which a checkpoint has meanwhile moved writes from before the pass.
 *   So the pass has read each write where it is now. After a restart, recovery has read them.
 */
type Stage = "file" | "slots" | "otherFiles" | "repeats";

type Position = Pick<SavedScrub, "startedAt" | "slot" | "after">;

export class Pass {
  stage: Stage = "file";
  /** The slots before this one are done. */
  slot: number;
  cursor: SlotCursor;
  /** The running check of one slot, or of another stage. */
  step: Check<void> | undefined;
  startedAt: number;
  /** Whether it began in an earlier process. */
  readonly isResumed: boolean;
  readonly repeats = new Set<number>();
  readonly #lastBatch: number;

  /** @param lastBatch Of the log. */
  constructor(lastBatch: number, resumed?: Position) {
    this.#lastBatch = lastBatch;
    this.isResumed = resumed !== undefined;
    this.startedAt = resumed?.startedAt ?? wallClockMs();
    this.slot = resumed?.slot ?? 0;
    this.cursor = { after: resumed?.after === undefined ? undefined : Buffer.from(resumed.after, "base64") };
  }

  get position(): Position {
    const { startedAt, slot } = this;
    const { after, hasHole } = this.cursor;
    return { startedAt, slot, ...(after && hasHole !== true && { after: after.toString("base64") }) };
  }

  /** Until a weekly pass has to check its next slot. */
  untilDueMs(): number {
    const now = wallClockMs();
    const dueAt = (): number => this.startedAt + ((this.slot + 1) / SLOTS) * PASS_MS;
    // The clock was set back.
    if (dueAt() - now > (2 * PASS_MS) / SLOTS) this.startedAt = now - (this.slot / SLOTS) * PASS_MS;
    return Math.max(0, dueAt() - now);
  }

  /** Moves to the next slot or stage. */
  next(): void {
    if (this.stage === "slots") {
      this.cursor = { after: undefined };
      if (++this.slot === SLOTS) this.stage = "otherFiles";
    } else this.stage = this.slot < SLOTS ? "slots" : "repeats";
  }

  /** A checkpoint has changed the slot, with writes from the batches after this one. */
  written(slot: number, batch: number): void {
    if (batch < this.#lastBatch && slot <= this.slot) this.repeats.add(slot);
  }
}
