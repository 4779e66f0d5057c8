// How far the logs of the data directories have got (N11). A log only grows. So a directory whose
// log is shorter than others have heard is an old copy.

/**
 * The incarnation of a data directory, and the number of records in its log. For the vote of a
 * coordinator: its id, and how often its file was written.
 */
export type LogPosition = readonly [log: string, position: number];

/** What `--accept-old-data` adds to a position: more records than a log ever gets. */
export const OLD_DATA_ACCEPTED = 2 ** 40;

/** Those of `heard` that are higher than the known ones, or new. */
export function higherPositions(known: readonly LogPosition[], heard: readonly LogPosition[]): readonly LogPosition[] {
  if (heard.length === 0) return heard;
  const positions = new Map(known);
  return heard.filter(([log, position]) => position > (positions.get(log) ?? -1));
}

/** Puts the new ones last, and forgets the oldest if there are more than `limit`. */
export function withPositions(
  known: readonly LogPosition[],
  news: readonly LogPosition[],
  limit: number,
): readonly LogPosition[] {
  const logs = new Set(news.map(([log]) => log));
  return [...known.filter(([log]) => !logs.has(log)), ...news].slice(-limit);
}
