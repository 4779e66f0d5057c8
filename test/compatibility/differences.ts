// The answers that today's build gives differently from PREVIOUS_RELEASE, on purpose.
// A new release empties this table.

export interface Intended {
  readonly reason: string;
  /** Names, as a failed comparison prints them. */
  readonly answers: readonly string[];
}

export const INTENDED: readonly Intended[] = [];
