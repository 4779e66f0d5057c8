// Turns a page of chunks into the messages that a reader delivers.
import { KvError } from "../../errors.ts";
import { compare, parsePair, ZERO } from "../../model/record.ts";
import type { Entry } from "../values/entry.ts";
import { decodeChunk } from "./format.ts";

/** The chunk that a message is from. */
export interface Origin {
  readonly key: string;
  readonly version: string;
  readonly commit: string;
  readonly firstId: number;
  /** 0 if it has none. */
  readonly expiresAtMs: number;
  /** The cluster's time of the read, if the answer has it. */
  readonly readAtMs: number | undefined;
}

export interface Stored {
  readonly id: number;
  readonly value: unknown;
  readonly origin: Origin;
}

/**
 * The messages after an id, without those that have expired.
 * @throws KvError INVALID_VALUE, once the messages before that chunk are delivered
 */
export function decodePage(entries: readonly Entry[], after: number): readonly Stored[] {
  const page: Stored[] = [];
  for (const entry of entries) {
    const chunk = decodeChunk(entry);
    if (chunk instanceof KvError && page.length === 0) throw chunk;
    if (chunk instanceof KvError) break;
    const { firstId, values } = chunk;
    const origin = originOf(entry, chunk) as Origin;
    for (const [index, value] of values.entries())
      if (firstId + index > after) place(page, { id: firstId + index, value, origin });
  }
  return page;
}

/** @returns undefined if something other than `add` has written the key */
export function originOf(entry: Entry, chunk = decodeChunk(entry)): Origin | undefined {
  if (chunk instanceof KvError) return undefined;
  const { key, version, expiresAt, ttlMs } = entry;
  const expiresAtMs = expiresAt?.getTime() ?? 0;
  const readAtMs = ttlMs === undefined ? undefined : expiresAtMs - ttlMs;
  return { key, version, commit: chunk.commit, firstId: chunk.firstId, expiresAtMs, readAtMs };
}

/** Chunks overlap if a restore has put old ones beside new ones. The later add wins. */
function place(page: Stored[], message: Stored): void {
  const behind = (page.at(-1)?.id ?? 0) - message.id;
  if (behind < 0) return void page.push(message);
  const at = page.length - 1 - behind;
  const rival = page[at];
  if (rival?.id === message.id && isLater(message.origin, rival.origin)) page[at] = message;
}

/** A restore gives a chunk a new version, but keeps its expiry. */
function isLater(one: Origin, other: Origin): boolean {
  if (one.expiresAtMs !== other.expiresAtMs) return one.expiresAtMs > other.expiresAtMs;
  return compare(parsePair(one.version) ?? ZERO, parsePair(other.version) ?? ZERO) > 0;
}
