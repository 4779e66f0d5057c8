// Finds out whether a commit with an unknown outcome has added its messages (S3).
//
// First a barrier: a transaction on the head queues behind the commit, and shuts out a copy that is
// still on its way (C14). Then the chunks are read from the head backwards, until one is the
// commit's own, or is older than the commit.
import { KvError } from "../../errors.ts";
import { compare, parsePair, ZERO } from "../../model/record.ts";
import { headKey, isSameCommit, lastIdOf, messagePrefix, sortKey } from "../../model/stream.ts";
import { attempt } from "../values/attempt.ts";
import type { Entry } from "../values/entry.ts";
import { decodeChunk, headOf } from "./format.ts";
import type { StreamStore } from "./store.ts";

const PAGE_KEYS = 128;

export interface LostCommit {
  readonly id: string;
  /** Any of its streams. */
  readonly stream: string;
  /** Its messages in that stream. */
  readonly count: number;
  /** A version that the leader had issued before the commit was sent. */
  readonly after: string;
}

/**
 * Its version and its first id, if it has committed.
 * `absent`: it has not committed, and never will. `unclear`: no older chunk is left to show that,
 * because the stream is new, or its messages have expired or were deleted.
 */
export type Finding = { readonly version: string; readonly id: number } | "absent" | "unclear";

export async function lookUp(store: StreamStore, lost: LostCommit, timeoutMs?: number): Promise<Finding> {
  const { id, stream, count, after } = lost;
  const options = { consistency: "quorum", timeoutMs } as const;
  await barrier(store, lost, timeoutMs);
  let lastId = headOf(stream, await store.client.get(headKey(stream), options));
  for await (const entry of chunksFrom(store, stream, lastId, timeoutMs)) {
    const { key, version } = entry;
    const chunk = decodeChunk(entry);
    if (chunk instanceof KvError || lastIdOf(key) !== lastId) break;
    if (isSameCommit(chunk.commit, id)) return { version, id: lastId - count + 1 };
    // A scan is no snapshot, but a deletion takes this chunk before the later ones (S7).
    if (compare(parsePair(version) ?? ZERO, parsePair(after) ?? ZERO) <= 0)
      return (await store.client.get(key, options))?.version === version ? "absent" : "unclear";
    lastId = chunk.firstId - 1;
  }
  return "unclear";
}

/**
 * It does not matter whether the check holds. With `firstAfter`, the leader refuses it if the
 * commit may precede a rollback, because an older chunk then proves nothing (C20).
 */
async function barrier(store: StreamStore, { stream, after }: LostCommit, timeoutMs?: number): Promise<void> {
  const checks = [{ key: headKey(stream), version: null }];
  const request = { checks, changes: [], operation: undefined, ...(after !== "" && { firstAfter: after }) };
  await attempt(store.commit(request, { timeoutMs }));
}

/** The chunks up to an id, newest first. */
async function* chunksFrom(store: StreamStore, stream: string, id: number, timeoutMs?: number): AsyncGenerator<Entry> {
  const range = { prefix: messagePrefix(stream), to: sortKey(id + 1), reverse: true, pageKeys: PAGE_KEYS };
  let cursor: string | undefined;
  do {
    const page = await store.client.scanPage({ ...range, values: true, cursor, timeoutMs });
    yield* page.entries ?? [];
    ({ cursor } = page);
  } while (cursor !== undefined);
}
