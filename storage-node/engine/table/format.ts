// The on-disk format of the table:
//
//   registers   [slot 2][user key]           → [CRC-32 4][body]
//   index       [slot 2][when 6][user key]   → nothing
//   meta        "s"[slot 2]                  → the slot's summary
//               "state"                      → the state record
//
// The keys of a slot are next to each other. The checksum covers key and body, so it also detects a
// value that belongs to another key. The index lists the registers that can be removed eventually:
// values that expire, under the time of their expiry, and tombstones, under 0.

import { crc32 } from "node:zlib";
import { type Digest, entryDigest } from "../../../shared/model/hash.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { compare, type Version } from "../../../shared/model/record.ts";
import {
  type Body,
  expiryAt,
  FLAG_NOT_IN_DIGEST,
  FLAGS_AT,
  isParsable,
  isTombstone,
  RecordWriter,
  TOMBSTONE,
  valueSize,
  versionAt,
} from "../codec.ts";
import { blankControlState } from "../control-state.ts";
import type { ControlState, SlotRole, SlotState } from "../engine.ts";
import { addSize, type Contribution, type MutableSummary, type Size } from "../slot-summary.ts";

export const CRC_BYTES = 4;

export const META_KEY = Buffer.from("state");
const SUMMARY_PREFIX = 0x73; // "s"

export function summaryKey(slot: number): Buffer {
  return Buffer.from([SUMMARY_PREFIX, slot >> 8, slot & 0xff]);
}

/** The lowest key above this one. */
export function tableKeyAfter(key: Buffer): Buffer {
  return Buffer.concat([key, Buffer.from([0])]);
}

export function slotKey(slot: number): Buffer {
  return Buffer.from([slot >> 8, slot & 0xff]);
}

/** Appends the table key of a register. */
export function writeTableKey(writer: RecordWriter, slot: number, key: string): void {
  writer.reserve(2 + 3 * key.length);
  writer.u16(slot);
  writer.text(key);
}

/**
 * Appends the table value of a register. Its key must directly precede it, beginning at `keyStart`,
 * so that one call computes the checksum of both. Two would take twice as long.
 */
export function writeTableValue(
  writer: RecordWriter,
  keyStart: number,
  { body, leftOut }: { readonly body: Body; readonly leftOut: boolean },
): void {
  const { bytes, start, end } = body;
  writer.reserve(CRC_BYTES + end - start);
  const { buffer, length: at } = writer;
  bytes.copy(buffer, at, start, end);
  if (leftOut) buffer[at + FLAGS_AT] = (buffer[at + FLAGS_AT] ?? 0) | FLAG_NOT_IN_DIGEST;
  const bodyEnd = at + end - start;
  const crc = crc32(buffer.subarray(keyStart, bodyEnd));
  buffer.copyWithin(at + CRC_BYTES, at, bodyEnd);
  writer.u32(crc);
  writer.length = bodyEnd + CRC_BYTES;
}

/** @param rest The value without its checksum. */
export function isIntact(key: Buffer, value: Buffer, rest = value.subarray(CRC_BYTES)): boolean {
  return value.length > CRC_BYTES && value.readUInt32BE(0) === crc32(rest, crc32(key));
}

/**
 * @param rest The value without its checksum.
 * @throws Error if the checksum is wrong
 */
export function tableBody(key: Buffer, value: Buffer, rest = value.subarray(CRC_BYTES)): Body {
  if (!isIntact(key, value, rest)) throw new Error("a record of the table fails its checksum");
  return { bytes: rest, start: 0, end: rest.length };
}

/** The register is never removed by itself. */
export const NEVER = -1;
/** A tombstone is removed as soon as all replicas have it (N9). */
export const AT_ANY_TIME = 0;

/** When a register can be removed: the expiry of its value, AT_ANY_TIME or NEVER. */
export function removableFrom(value: Buffer, bodyAt = CRC_BYTES): number {
  if (isTombstone(value, bodyAt)) return AT_ANY_TIME;
  const expiresAt = expiryAt(value, bodyAt);
  return expiresAt === 0 ? NEVER : expiresAt;
}

/** The index entry of a register. Without a user key: where the entries of that time begin. */
export function indexKey(tableKey: Buffer, at: number): Buffer {
  const key = Buffer.allocUnsafeSlow(tableKey.length + 6);
  tableKey.copy(key, 0, 0, 2);
  key.writeUIntBE(at, 2, 6);
  tableKey.copy(key, 8, 2);
  return key;
}

/** A register's state in the table. */
export interface TableRegister extends Contribution {
  /** See `removableFrom`. */
  readonly removableFrom: number;
}

/** @param body From `tableBody`. */
export function tableRegister(key: string, { bytes, start, end }: Body): TableRegister {
  const size = valueSize(bytes, start, end);
  const inDigest = ((bytes[start + FLAGS_AT] as number) & FLAG_NOT_IN_DIGEST) === 0;
  return {
    live: size !== TOMBSTONE,
    bytes: size === TOMBSTONE ? 0 : Buffer.byteLength(key) + size,
    digest: inDigest ? entryDigest(key, versionAt(bytes, start)) : undefined,
    removableFrom: removableFrom(bytes, start),
  };
}

/** The same for a table value that may be damaged. Undefined if it cannot be parsed. */
export function uncheckedRegister(key: string, value: Buffer): TableRegister | undefined {
  const body = { bytes: value, start: CRC_BYTES, end: value.length };
  return isParsable(body) ? tableRegister(key, body) : undefined;
}

/** Stands for the size of a value if there is no register. */
export const NOTHING = -2;

/**
 * What a register adds to the counts of its slot.
 * @param valueSize Can also be TOMBSTONE or NOTHING.
 */
export function sizeOf(key: string, valueSize: number): Size | undefined {
  if (valueSize === NOTHING) return undefined;
  return valueSize === TOMBSTONE
    ? { live: false, bytes: 0 }
    : { live: true, bytes: Buffer.byteLength(key) + valueSize };
}

/** Changes the counts when a value of size `before` is replaced by one of size `after`. */
export function replaceSize(summary: MutableSummary, key: string, before: number, after: number): void {
  if (before === after) return;
  const [old, next] = [sizeOf(key, before), sizeOf(key, after)];
  if (old) addSize(summary, old, -1);
  if (next) addSize(summary, next, 1);
}

/**
 * What a register in a memtable adds to the digest of its slot. Undefined: nothing.
 * @param purged The slot's purged version.
 */
export function digestOfBody(key: string, { bytes, start }: Body, purged: Version): Digest | undefined {
  const version = versionAt(bytes, start);
  return !isTombstone(bytes, start) || compare(version, purged) > 0 ? entryDigest(key, version) : undefined;
}

const SUMMARY_BYTES = 32;

export function encodeSummary(summary: MutableSummary): Buffer {
  const bytes = Buffer.allocUnsafeSlow(SUMMARY_BYTES);
  bytes.writeUInt32BE(summary.digest[0], 0);
  bytes.writeUInt32BE(summary.digest[1], 4);
  bytes.writeDoubleBE(summary.keys, 8);
  bytes.writeDoubleBE(summary.tombstones, 16);
  bytes.writeDoubleBE(summary.bytes, 24);
  return bytes;
}

/** Undefined if it has the wrong size, or impossible counts. */
export function decodeSummary(bytes: Buffer | undefined): MutableSummary | undefined {
  if (bytes?.length !== SUMMARY_BYTES) return undefined;
  const counts = { keys: bytes.readDoubleBE(8), tombstones: bytes.readDoubleBE(16), bytes: bytes.readDoubleBE(24) };
  if (!Object.values(counts).every((count) => Number.isSafeInteger(count))) return undefined;
  return { digest: [bytes.readUInt32BE(0), bytes.readUInt32BE(4)], ...counts };
}

/** What the table stores beside the registers. */
export interface TableMeta {
  readonly control: ControlState;
  /** The table has all records of the log up to this segment. */
  readonly applied: number;
  /** Number of the last batch in the table. */
  readonly batch: number;
  /** Number of records that went into the table since the directory was created. */
  readonly position: number;
  /** The highest version of any register in the table. */
  readonly newest: Version;
  /** Whether the index has all tombstones. Missing in tables of earlier releases. */
  readonly indexed?: boolean;
  /** The slots whose purge has not ended. Missing in tables of earlier releases. */
  readonly purging?: readonly number[];
}

const ROLES: readonly SlotRole[] = ["none", "member", "incoming"];
const SLOT_BYTES = 34;

/** The last field of the JSON, so that earlier releases can still read the record. */
const CHECKSUM_FIELD = /^,"crc":"([0-9a-f]{8})"\}$/;
const CHECKSUM_BYTES = 18;
const META_FIELDS: readonly string[] = [
  "control",
  "applied",
  "batch",
  "position",
  "newest",
  "indexed",
  "purging",
] satisfies (keyof TableMeta)[];

/** `[number of slots 2][slot 34]…`. The rest follows as JSON, which ends with a CRC-32 of it all. */
export function encodeMeta(meta: TableMeta): Buffer {
  const { slots, ...control } = meta.control;
  const writer = new RecordWriter(2 + SLOTS * SLOT_BYTES);
  writer.u16(slots.length);
  for (const [number, slot] of slots.entries()) writeSlot(writer, number, slot);
  const text = JSON.stringify({ ...meta, control });
  writer.reserve(3 * text.length + CHECKSUM_BYTES);
  writer.text(text.slice(0, -1));
  const crc = crc32(writer.buffer.subarray(0, writer.length));
  writer.text(`,"crc":"${crc.toString(16).padStart(8, "0")}"}`);
  return writer.buffer.subarray(0, writer.length);
}

function writeSlot(writer: RecordWriter, number: number, slot: SlotState): void {
  writer.u16(number);
  writer.u8(ROLES.indexOf(slot.role));
  writer.u8(slot.copied ? 1 : 0);
  writer.version(slot.stamp);
  writer.version(slot.since);
  writer.version(slot.purged);
}

/** Undefined in a record of an earlier release. */
export function checksumOf(record: Buffer): number | undefined {
  const [, digits] = CHECKSUM_FIELD.exec(record.subarray(-CHECKSUM_BYTES).toString("latin1")) ?? [];
  return digits === undefined ? undefined : Number.parseInt(digits, 16);
}

/** Undefined if it is damaged. */
export function decodeMeta(bytes: Buffer): TableMeta | undefined {
  const checksum = checksumOf(bytes);
  const fields = checksum === undefined ? bytes.subarray(0, -1) : bytes.subarray(0, -CHECKSUM_BYTES);
  if (checksum === undefined ? bytes.at(-1) !== "}".codePointAt(0) : checksum !== crc32(fields)) return undefined;
  try {
    const meta = parseMeta(fields);
    // An unknown field is a checksum whose own name is damaged.
    return checksum !== undefined || Object.keys(meta).every((name) => META_FIELDS.includes(name)) ? meta : undefined;
  } catch {
    return undefined;
  }
}

/** @param bytes Without the checksum and the closing brace. */
function parseMeta(bytes: Buffer): TableMeta {
  const restAt = 2 + bytes.readUInt16BE(0) * SLOT_BYTES;
  const rest = JSON.parse(`${bytes.toString("utf8", restAt)}}`) as Omit<TableMeta, "control" | "newest"> & {
    readonly newest?: Version;
    readonly control: Pick<ControlState, "identity"> & Partial<ControlState>;
  };
  const blank = blankControlState(rest.control.identity.incarnation);
  const { slots } = blank;
  for (let at = 2; at < restAt; at += SLOT_BYTES) slots[bytes.readUInt16BE(at)] = readSlot(bytes, at + 2);
  const control = { ...blank, ...rest.control, slots };
  // The oldest tables lack `newest`. No write has a later epoch than the fence.
  return { ...rest, control, newest: rest.newest ?? [control.fence, Number.MAX_SAFE_INTEGER] };
}

function readSlot(bytes: Buffer, at: number): SlotState {
  const version = (offset: number): Version => versionAt(bytes, at + offset);
  return {
    role: ROLES[bytes[at] ?? 0] ?? "none",
    copied: bytes[at + 1] === 1,
    stamp: version(2),
    since: version(12),
    purged: version(22),
  };
}
