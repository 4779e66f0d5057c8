// A watch cursor, as applications save it:
//
//   3.1042-5f0c2a91.9be2c1f0      version, cluster, and the timeline of that version's epoch (W7)
//
// Older coordinators refuse a cursor with a timeline, and issue none. So the protocol carries the
// timeline in a field of its own, which they ignore.
import { type ClusterId, format, parsePair, type Version } from "../model/record.ts";

const CLUSTER_CHARS = 8;
const CURSOR = /^(\d+\.\d+)-([\w-]{1,8})(?:\.(\w{1,8}))?$/;

export interface Cursor {
  readonly version: Version;
  /** As `cursorCluster` returns it. */
  readonly cluster: string;
  readonly timeline: string | undefined;
}

/** How a cursor names its cluster. */
export function cursorCluster(cluster: ClusterId): string {
  return cluster.slice(0, CLUSTER_CHARS);
}

/** Without a timeline. */
export function formatCursor(version: Version, cluster: string): string {
  return `${format(version)}-${cluster}`;
}

export function withTimeline(cursor: string, timeline: string | undefined): string {
  return timeline === undefined ? cursor : `${cursor}.${timeline}`;
}

/** Undefined if the text is not a cursor. */
export function parseCursor(text: string): Cursor | undefined {
  const [, pair = "", cluster = "", timeline] = CURSOR.exec(text) ?? [];
  const version = parsePair(pair);
  return version && { version, cluster, timeline };
}

/** The fields of a `watch` request that resumes here. Other text is left to the leader. */
export function resumeFields(since: string): { readonly since: string; readonly timeline?: string } {
  const cursor = parseCursor(since);
  if (cursor?.timeline === undefined) return { since };
  return { since: formatCursor(cursor.version, cursor.cluster), timeline: cursor.timeline };
}
