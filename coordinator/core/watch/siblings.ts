// Adds to the change of a watched key what its transaction has written beside it (W11). So a reader
// of a stream gets the new messages with the head, and need not wait until the nodes have the keys.
//
// The siblings of `chat~head` are the other keys that begin with `chat~`. An application's prefix
// has no `~`, so they belong to the same application as the key.
import { WATCH_SIBLINGS_BYTES_MAX } from "../../../shared/limits.ts";
import { utf8Bytes, valueBytes } from "../../../shared/model/record.ts";
import type { Sibling, WatchedCommit } from "../../../shared/protocol/client-messages.ts";
import type { PublishedCommit } from "../epoch.ts";
import type { ChangesLine } from "./change-lines.ts";

/** @param commit The transaction that has written the state of `key` in these lines. */
export function withSiblings(
  lines: readonly ChangesLine[],
  key: string,
  commit: PublishedCommit | undefined,
): readonly ChangesLine[] {
  const watched = commit && watchedCommitOf(key, commit);
  if (!watched) return lines;
  return lines.map(({ changes }) => ({
    changes: changes.map((change) => (change.key === key ? { ...change, commit: watched } : change)),
  }));
}

/** @returns undefined if the transaction has not checked the key's version, or is too large */
function watchedCommitOf(key: string, { checks, after }: PublishedCommit): WatchedCommit | undefined {
  const replaced = checks.find((check) => check.key === key)?.version ?? undefined;
  const stem = key.slice(0, key.lastIndexOf("~") + 1);
  if (replaced === undefined || stem === "") return undefined;
  const siblings: Sibling[] = [];
  let bytes = 0;
  for (const [other, { value, expiresAt }] of after) {
    if (other === key || value === null || !other.startsWith(stem)) continue;
    const suffix = other.slice(stem.length);
    bytes += utf8Bytes(suffix) + valueBytes(value);
    if (bytes > WATCH_SIBLINGS_BYTES_MAX) return undefined;
    siblings.push({ suffix, value, ...(expiresAt !== 0 && { expiresAt }) });
  }
  return { replaced, siblings };
}
