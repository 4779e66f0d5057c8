// The answers that today's build gives differently from PREVIOUS_RELEASE, on purpose.
// A new release empties this table.

export interface Intended {
  readonly reason: string;
  /** Names, as a failed comparison prints them. */
  readonly answers: readonly string[];
}

export const INTENDED: readonly Intended[] = [
  {
    reason: "JSON that is only valid with --escapes is refused without it, and not stored damaged",
    answers: ["shell import json.tsv --dry-run"],
  },
  { reason: "import accepts the times and the footer of psql", answers: ["shell import psql.tsv --dry-run"] },
  {
    reason: "a command that writes does not guess its cluster",
    answers: ["a write with --host of another machine"],
  },
  {
    reason: "close waits for only one more commit of a stream.delete",
    answers: ["close during the stream.delete of 200 chunks"],
  },
];
