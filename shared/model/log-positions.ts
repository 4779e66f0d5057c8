// High watermarks of the nodes' write-ahead logs (N11). A log position only grows, so a data
// directory that is behind the position recorded by other processes is a stale copy.

/** The incarnation of a data directory, and the number of records in its log. */
export type LogPosition = readonly [log: string, position: number];

/** What `--accept-old-data` adds to a position: more records than a log ever gets. */
export const OLD_DATA_ACCEPTED = 2 ** 40;

/** The entries of `heard` that are new, or higher than the known ones. */
export function higherPositions(known: readonly LogPosition[], heard: readonly LogPosition[]): readonly LogPosition[] {
  if (heard.length === 0) return heard;
  const positions = new Map(known);
  return heard.filter(([log, position]) => position > (positions.get(log) ?? -1));
}

/** Appends the updates, and evicts the oldest entries beyond `limit`. */
export function withPositions(
  known: readonly LogPosition[],
  updates: readonly LogPosition[],
  limit: number,
): readonly LogPosition[] {
  const logs = new Set(updates.map(([log]) => log));
  return [...known.filter(([log]) => !logs.has(log)), ...updates].slice(-limit);
}
