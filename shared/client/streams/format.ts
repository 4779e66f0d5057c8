// The keys of a stream. They are a data format (docs/streams.md), all in one partition:
//
//   chat~head                   the id of the last message, such as 42. It never expires
//   chat~msg:0000000000000042   a chunk: {"commit":"<random>","values":[…]}, with a TTL
//   chat~turn                   the lock, while one writer has priority (commit.ts)
//
// A key costs the cluster far more than its bytes, so the messages of one commit share chunks. A
// chunk is named after its last id. So a scan from any id begins with the chunk that has it.
import { KvError } from "../../errors.ts";
import { STREAM_NAME_BYTES_MAX } from "../../limits.ts";
import { utf8Bytes } from "../../model/record.ts";
import type { AtomicChange } from "../../protocol/atomic.ts";
import type { Entry } from "../entry.ts";
import { checkKey } from "../options.ts";

/** Enough for every safe integer. */
const ID_DIGITS = 16;
/** A larger message has a chunk of its own. */
const CHUNK_BYTES = 16 * 1024;
/** What a chunk has besides its messages. */
const ENVELOPE_BYTES = 41;
/** Half of the id of a commit. */
const SERIES_CHARS = 8;
const HEAD = /^\d{1,15}$/;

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

export function headKey(stream: string): string {
  return `${stream}~head`;
}

/** Whether a key and its value have the form of a head. */
export function isHead(key: string, value: unknown): boolean {
  return key.endsWith(headKey("")) && typeof value === "string" && HEAD.test(value);
}

export function lockKey(stream: string): string {
  return `${stream}~turn`;
}

export function messagePrefix(stream: string): string {
  return `${stream}~msg:`;
}

/**
 * Commits that directly follow each other in one client are a series, and their ids begin alike.
 * That saves readers a check (S5).
 */
export function seriesOf(commit: string): string {
  return commit.slice(0, SERIES_CHARS);
}

/** @param series Undefined: the commit begins one. */
export function commitInSeries(commit: string, series: string | undefined): string {
  return series === undefined ? commit : series + commit.slice(SERIES_CHARS);
}

/** @param key Of a chunk. */
export function lastIdOf(key: string): number {
  return Number(key.slice(-ID_DIGITS));
}

export function sortKey(id: number): string {
  return String(id).padStart(ID_DIGITS, "0");
}

/** The key of the chunk that ends with this id. */
export function messageKey(stream: string, id: number): string {
  return messagePrefix(stream) + sortKey(id);
}

/**
 * @param value Of the head key. Null if there is none.
 * @throws KvError NOT_A_NUMBER
 */
export function parseHead(stream: string, value: unknown): number {
  if (value === null) return 0;
  if (typeof value === "string" && HEAD.test(value)) return Number(value);
  const text = `${JSON.stringify(headKey(stream))} is not the head of a stream: give the stream another name`;
  throw new KvError("NOT_A_NUMBER", text, { key: headKey(stream) });
}

/** @throws KvError NOT_A_NUMBER */
export function headOf(stream: string, entry: Entry | null): number {
  return parseHead(stream, entry && (entry.isText ? entry.text() : entry.bytes));
}

/**
 * Packs the messages of one commit to one stream into chunks.
 * @param head The id that they follow.
 * @param valueBytesMax The cluster's limit for values.
 */
export function encodeChunks(
  commit: string,
  head: number,
  messages: readonly NewMessage[],
  valueBytesMax: number,
): AtomicChange[] {
  const bytesMax = Math.min(CHUNK_BYTES, valueBytesMax) - ENVELOPE_BYTES;
  const puts: AtomicChange[] = [];
  let values: string[] = [];
  let chunkBytes = 0;
  for (const [index, { stream, json, bytes, ttlMs }] of messages.entries()) {
    values.push(json);
    chunkBytes += bytes + 1;
    const next = messages[index + 1];
    if (next?.ttlMs === ttlMs && chunkBytes + next.bytes <= bytesMax) continue;
    const value = `{"commit":"${commit}","values":[${values.join(",")}]}`;
    puts.push({ op: "put", key: messageKey(stream, head + index + 1), value, ttlMs });
    [values, chunkBytes] = [[], 0];
  }
  return puts;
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
