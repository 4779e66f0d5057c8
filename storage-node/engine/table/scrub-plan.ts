// Chooses how a start checks its table. This is the only place that decides it, and it does no I/O.

/**
 * - `weekly`: spread over six days. Nothing waits for it.
 * - `hurried`: takes half of the time. Nothing waits for it.
 * - `beforeWrites`: hurried, and the table is *distrusted*. Checkpoints wait, and LMDB reads only
 *   the slots that are checked.
 * - `beforeReads`: the *daily check* of an embedded store. The same, but a read first checks its
 *   own slot, because no replica could correct its answer.
 * - `beforeOpen`: runs without pauses, and the start waits for it.
 */
export type PassKind = "weekly" | "hurried" | "beforeWrites" | "beforeReads" | "beforeOpen";

export interface StartFacts {
  /** What the last run has left unfinished. */
  readonly interrupted: PassKind;
  readonly isEmpty: boolean;
  /** Whether a whole pass takes about a second at most. */
  readonly isSmall: boolean;
  /** Whether a pass has ended within the last day. */
  readonly isRecent: boolean;
  readonly looksDamaged: boolean;
  /** LMDB ends the process if it reads beyond the end of the file. */
  readonly mayBeCut: boolean;
  readonly isCrashLoop: boolean;
  /** Clients of a shared store are waiting. */
  readonly isTakeover: boolean;
  /** Whether the start waits for a checkpoint. */
  readonly needsCheckpoint: boolean;
  /** Whether reads may check their own slots. */
  readonly mayDefer: boolean;
}

export function distrusts(kind: PassKind): kind is "beforeWrites" | "beforeReads" {
  return kind === "beforeWrites" || kind === "beforeReads";
}

/** The first rule that applies decides. */
export function passFor(facts: StartFacts): PassKind {
  const { interrupted, isEmpty, isSmall, mayBeCut, isTakeover } = facts;
  // A pass over an empty table would excuse the next start, which may find it filled.
  const isDue = !facts.isRecent && !isEmpty;
  const isDistrusted = distrusts(interrupted) || (facts.isCrashLoop && !isEmpty);
  if (isSmall) {
    if (facts.looksDamaged || mayBeCut) return "beforeOpen";
    if (facts.needsCheckpoint && (isDue || isDistrusted)) return "beforeOpen";
    if (isDue && !isTakeover) return facts.mayDefer ? "beforeReads" : "beforeOpen";
    // A takeover begins no daily check, but it continues one.
    if (isDue && facts.mayDefer && distrusts(interrupted)) return "beforeReads";
  }
  if (isDistrusted) return "beforeWrites";
  return mayBeCut ? "hurried" : interrupted;
}
