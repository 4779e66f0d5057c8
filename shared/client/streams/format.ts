// The keys of a stream. They are a data format (docs/streams.md), all in one partition:
//
//   chat~head                     the id of the last message, such as 42. It never expires
//   chat~msg:0000000000000042     {"commit":"<random>","value":<the message>}, with a TTL
//   chat~turn                     exists briefly while one writer has priority (commit.ts)
import { KvError } from "../../errors.ts";
import { STREAM_NAME_BYTES_MAX } from "../../limits.ts";
import { utf8Bytes } from "../../model/record.ts";
import type { Entry } from "../entry.ts";
import { checkKey } from "../options.ts";
import { notJson } from "../schema.ts";

/** Enough for every safe integer. */
const ID_DIGITS = 16;

export interface StoredMessage {
  /** Identifies the commit that has added it. */
  readonly commit: string;
  readonly value: unknown;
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

export function turnKey(stream: string): string {
  return `${stream}~turn`;
}

export function messagePrefix(stream: string): string {
  return `${stream}~msg:`;
}

export function sortKey(id: number): string {
  return String(id).padStart(ID_DIGITS, "0");
}

export function messageKey(stream: string, id: number): string {
  return messagePrefix(stream) + sortKey(id);
}

export function idOf(key: string): number {
  return Number(key.slice(-ID_DIGITS));
}

/**
 * @param value Of the head key. Null if there is none.
 * @throws KvError NOT_A_NUMBER
 */
export function parseHead(stream: string, value: unknown): number {
  if (value === null) return 0;
  if (typeof value === "string" && /^\d{1,15}$/.test(value)) return Number(value);
  const text = `${JSON.stringify(headKey(stream))} is not the head of a stream: give the stream another name`;
  throw new KvError("NOT_A_NUMBER", text, { key: headKey(stream) });
}

/** @throws KvError NOT_A_NUMBER */
export function headOf(stream: string, entry: Entry | null): number {
  return parseHead(stream, entry && (entry.isText ? entry.text() : entry.bytes));
}

export function encodeMessage(commit: string, json: string): string {
  return `{"commit":"${commit}","value":${json}}`;
}

/** @throws KvError INVALID_VALUE if something other than `add` has written the key */
export function decodeMessage(entry: Entry): StoredMessage {
  try {
    const stored = entry.json<StoredMessage>();
    if ("value" in stored) return stored;
  } catch {
    // Reported below.
  }
  throw notJson(entry.key);
}
