// Packs messages into chunks, and reads them back. shared/model/stream.ts describes the keys.
import { randomBytes } from "node:crypto";
import { KvError } from "../../errors.ts";
import { ATOMIC_BATCH_KEYS, STREAM_NAME_BYTES_MAX } from "../../limits.ts";
import { utf8Bytes } from "../../model/record.ts";
import { chunkOf, headKey, lastIdOf, parseHead } from "../../model/stream.ts";
import type { StreamAdd } from "../../protocol/atomic.ts";
import type { Entry } from "../values/entry.ts";
import { checkKey } from "../values/options.ts";

/** A larger message has a chunk of its own. */
const CHUNK_BYTES = 16 * 1024;
/** What a chunk has besides its messages. */
const ENVELOPE_BYTES = 41;

export interface NewMessage {
  /** The stream's name at the root client. */
  readonly stream: string;
  readonly json: string;
  readonly bytes: number;
  readonly ttlMs: number;
}

/** Consecutive messages of one commit. */
export interface Chunk {
  /** Identifies that commit. */
  readonly commit: string;
  readonly values: readonly unknown[];
  readonly firstId: number;
}

/**
 * @param prefix The client's whole prefix.
 * @throws KvError BAD_REQUEST, TOO_LARGE
 */
export function checkStreamName(name: unknown, prefix: string): void {
  if (typeof name !== "string" || name === "" || name.includes("~") || name.endsWith("/"))
    throw new KvError("BAD_REQUEST", "a stream's name is text without ~ and without a final /: build it with key`…`");
  const bytes = utf8Bytes(prefix + name);
  if (bytes > STREAM_NAME_BYTES_MAX)
    throw new KvError("TOO_LARGE", `the stream's name has ${bytes} bytes, the limit is ${STREAM_NAME_BYTES_MAX}`);
  checkKey(prefix + name);
}

/** For a commit, or for the owner of a lock. */
export function randomId(): string {
  return randomBytes(12).toString("base64url");
}

/** @throws KvError NOT_A_NUMBER */
export function headOf(stream: string, entry: Entry | null): number {
  return parseHead(stream, entry && (entry.isText ? entry.text() : entry.bytes));
}

/**
 * Packs the messages of one commit to one stream into chunks.
 * @param valueBytesMax The cluster's limit for values.
 */
export function encodeChunks(commit: string, messages: readonly NewMessage[], valueBytesMax: number): StreamAdd[] {
  const bytesMax = Math.min(CHUNK_BYTES, valueBytesMax) - ENVELOPE_BYTES;
  const adds: StreamAdd[] = [];
  let values: string[] = [];
  let chunkBytes = 0;
  for (const [index, { stream, json, bytes, ttlMs }] of messages.entries()) {
    values.push(json);
    chunkBytes += bytes + 1;
    const next = messages[index + 1];
    if (next?.ttlMs === ttlMs && chunkBytes + next.bytes <= bytesMax && values.length < ATOMIC_BATCH_KEYS) continue;
    adds.push({ op: "add", key: headKey(stream), count: values.length, value: chunkOf(commit, values), ttlMs });
    [values, chunkBytes] = [[], 0];
  }
  return adds;
}

/** @returns the error INVALID_VALUE if something other than `add` has written the key */
export function decodeChunk(entry: Entry): Chunk | KvError {
  const { key } = entry;
  const id = lastIdOf(key);
  try {
    const { commit, values } = entry.json<Omit<Chunk, "firstId">>();
    if (Array.isArray(values) && values.length > 0)
      return { commit: typeof commit === "string" ? commit : "", values, firstId: id - values.length + 1 };
  } catch {
    // Reported below.
  }
  return new KvError("INVALID_VALUE", `${JSON.stringify(key)} has no messages of a stream`, { key, id });
}
