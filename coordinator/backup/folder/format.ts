// The names and lines of the files that `follow` writes, as in docs/internals/formats.md.
//
//   2026-12-22T13-02-11.480Z-whole.ndjson      a full backup: entries, then one mark
//   2026-12-22T13-02-11.480Z-changes.ndjson    incremental changes: that mark, then more of both
//
//   {"key":"apple","value":"123"}
//   {"key":"apple","deleted":true}
//   {"at":"2026-12-22T14:05:03.120Z","cursor":"sum:9f86d081884c7d65","cursor":"3.1042-5f0c2a91"}
//
// A mark has `cursor` twice. Older releases accept no third field, and JSON.parse keeps the last of
// two. So they still read these files, and their own marks are the same without the checksum.
//
//   {"deleted":true,"key":"holdfast:applications:2026-12-22T14:05:03.120Z"}
//
// That line refers to the table of applications (applications-file.ts). Older releases take it for
// the delete of a key that never existed. Only the order of its fields tells it from a real delete.
import type { Hash } from "node:crypto";
import { isWireValue, type WireValue } from "../../../shared/model/record.ts";
import type { Mark } from "../snapshot.ts";

export interface BackupFile {
  readonly name: string;
  readonly kind: "whole" | "changes";
  /** The time of its first mark, in ms since 1970. */
  readonly from: number;
  /** The name has a suffix such as `.gz`. The file has its place in a chain, but is unreadable. */
  readonly isCompressed: boolean;
}

/**
 * Appended to a finished file once the next file is durable, so a chain that ends with it has lost
 * its last file. It is no line, because older releases refuse lines that they do not know.
 */
export const TRAILER = " ";

/** A null value is a delete. */
export interface Change {
  readonly key: string;
  readonly value: WireValue | null;
  readonly expiresAt?: number;
  /** Makes it a reference: the folder has a table of applications of this time, or a later one. */
  readonly applicationsAt?: string;
}

const REFERENCE_KEY = "holdfast:applications:";
const REFERENCE_START = `{"deleted":true,"key":"${REFERENCE_KEY}`;

export function applicationsReference(at: string): Change {
  return { key: REFERENCE_KEY + at, value: null, applicationsAt: at };
}

const NAME = /^(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\d\.\d{3}Z)-(whole|changes)\.ndjson(\.(?:gz|zst|xz|bz2|lz4|zip))?$/;

export function fileName(at: string, kind: BackupFile["kind"]): string {
  return `${at.replaceAll(":", "-")}-${kind}.ndjson`;
}

/** Undefined if it is not the name of a backup file. */
export function fileNamed(name: string): BackupFile | undefined {
  const [, hour, minute, rest, kind, suffix] = NAME.exec(name) ?? [];
  const from = hour === undefined ? Number.NaN : Date.parse(`${hour}:${minute}:${rest}`);
  if (Number.isNaN(from)) return undefined;
  return { name, kind: kind as BackupFile["kind"], from, isCompressed: suffix !== undefined };
}

export function changeLine({ key, value, expiresAt, applicationsAt }: Change): string {
  if (applicationsAt !== undefined) return `${JSON.stringify({ deleted: true, key })}\n`;
  return `${JSON.stringify(value === null ? { key, deleted: true } : { key, value, expiresAt })}\n`;
}

/** Undefined if the line is neither an entry nor a delete. */
export function parseChange(line: string): Change | undefined {
  try {
    const { key, value, expiresAt, deleted } = JSON.parse(line) as Readonly<Record<string, unknown>>;
    if (typeof key !== "string") return undefined;
    if (deleted === true)
      return line.startsWith(REFERENCE_START)
        ? applicationsReference(key.slice(REFERENCE_KEY.length))
        : { key, value: null };
    if (!isWireValue(value)) return undefined;
    if (expiresAt === undefined) return { key, value };
    return typeof expiresAt === "number" ? { key, value, expiresAt } : undefined;
  } catch {
    return undefined;
  }
}

export const MARK_START = '{"at":"';
export const MARK_BYTES_MAX = 512;
const MARK = /^\{"at":"([\dT:.-]{23}Z)",(?:"cursor":"sum:([\da-f]{16})",)?"cursor":"(\d[\w.:-]*)"\}\r?\n?$/;
const CHECKSUM_CHARS = 16;

/**
 * Covers the mark, all bytes of the file before it, and the file's name.
 * @param before The SHA-256 of those bytes. It is not changed.
 */
export function checksumOf(mark: Mark, name: string, before: Hash): string {
  return before.copy().update(`${name} ${mark.at} ${mark.cursor}`).digest("hex").slice(0, CHECKSUM_CHARS);
}

export function markLine(mark: Mark, name: string, before: Hash): string {
  return `{"at":"${mark.at}","cursor":"sum:${checksumOf(mark, name, before)}","cursor":"${mark.cursor}"}\n`;
}

/** Undefined if the line is not a mark. */
export function parseMark(line: string): { readonly mark: Mark; readonly checksum: string | undefined } | undefined {
  const [, at = "", checksum, cursor] = MARK.exec(line) ?? [];
  return cursor === undefined || Number.isNaN(Date.parse(at)) ? undefined : { mark: { at, cursor }, checksum };
}
