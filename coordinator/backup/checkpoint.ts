// The key in which a second cluster keeps its follower's position. While it exists, that cluster is
// a copy, and a follower may overwrite it.
import type { WireValue } from "../../shared/model/record.ts";
import { parseCursor } from "../../shared/protocol/cursor.ts";

/** Has the cursor of the last mark, a space, and the follower's name. */
export const FOLLOW_KEY = "holdfast:follow";

export interface Checkpoint {
  /** Undefined during a full sync. */
  readonly cursor: string | undefined;
  /** Older followers did not store it. */
  readonly name: string | undefined;
}

/** @param text The value of `FOLLOW_KEY`. */
export function parseCheckpoint(text: string): Checkpoint {
  const [cursor = "", ...name] = text.split(" ");
  return { cursor: cursor === "" ? undefined : cursor, name: name.length === 0 ? undefined : name.join(" ") };
}

/** False for a user's key that only has the name. */
export function isCheckpoint({ key, value }: { readonly key: string; readonly value: WireValue | null }): boolean {
  if (key !== FOLLOW_KEY || typeof value !== "string") return false;
  const { cursor } = parseCheckpoint(value);
  return cursor === undefined || parseCursor(cursor) !== undefined;
}
