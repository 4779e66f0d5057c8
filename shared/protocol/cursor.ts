// A watch cursor, as applications save it:
//
//   3.1042-5f0c2a91.9be2c1f0       version, cluster, and the timeline of that version's epoch (W7)
//   3.1042-5f0c2a91.9be2c1f0:1040  from an only copy, whose newest write had version 3.1040 (W12)
//
// The protocol carries each of the last two parts in a field of its own.
import { type ClusterId, format, parsePair, type Version } from "../model/record.ts";

const CLUSTER_CHARS = 8;
const CURSOR = /^(\d+\.\d+)-([\w-]{1,8})(?:\.(\w{1,8}))?(?::(\d{1,15}))?$/;

export interface Cursor {
  readonly version: Version;
  /** As `cursorCluster` returns it. */
  readonly cluster: string;
  readonly timeline: string | undefined;
  /**
   * The number of the newest stored write of its epoch. `version` is higher after a transaction that
   * only read, and lower while a committed one writes its keys.
   */
  readonly newest: number | undefined;
}

/** The fields of a message that name the history of its cursor. */
export interface CursorHistory {
  readonly timeline?: string;
  readonly newest?: number;
}

/** How a cursor names its cluster. */
export function cursorCluster(cluster: ClusterId): string {
  return cluster.slice(0, CLUSTER_CHARS);
}

/** Without its history. */
export function formatCursor(version: Version, cluster: string): string {
  return `${format(version)}-${cluster}`;
}

export function withHistory(cursor: string, { timeline, newest }: CursorHistory): string {
  return cursor + (timeline === undefined ? "" : `.${timeline}`) + (newest === undefined ? "" : `:${newest}`);
}

/** Undefined if the text is not a cursor. */
export function parseCursor(text: string): Cursor | undefined {
  const [, pair = "", cluster = "", timeline, newest] = CURSOR.exec(text) ?? [];
  const version = parsePair(pair);
  return version && { version, cluster, timeline, newest: newest === undefined ? undefined : Number(newest) };
}

/** The fields of a `watch` request that resumes here. Other text is left to the leader. */
export function resumeFields(since: string): CursorHistory & { readonly since: string } {
  const cursor = parseCursor(since);
  if (!cursor) return { since };
  const { version, cluster, timeline, newest } = cursor;
  return {
    since: formatCursor(version, cluster),
    ...(timeline !== undefined && { timeline }),
    ...(newest !== undefined && { newest }),
  };
}
