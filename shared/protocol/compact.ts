// The compact wire encoding. Most lines have only plain reads and writes. As one flat list of
// fields, they take a quarter of the time to parse. Between coordinators and nodes:
//
//   writes   slot, stamp epoch, stamp n, version n, key, value, operation, expiresAt
//   reads    slot, stamp epoch, stamp n, key, versionOnly (0 or 1)
//   found    version epoch, version n, value, operation, expiresAt        one for each read
//
// The epoch of the writes' versions is that of the line. If a write has a receipt, the line also has
// `receipts`: one text for each write, which may be empty. Between clients and coordinators:
//
//   rows     id, key, value, operation, ttlMs (0: none)      for a get, the value is `false`
//   written  id, version epoch, version n                     answers to puts and deletes
//   values   id, version epoch, version n, value, expiry       answers to gets and increments
//
// The value of an increment's row is [by] or [by, min, max], each as decimal text. It is answered
// in `values` if it was applied. `expiry` is 0, or [expiresAt, ttlMs]. Everything else, including
// errors, is sent as objects.

import { KvError } from "../errors.ts";
import {
  BATCH_OPS_MAX,
  OPERATION_ID_CHARS_MAX,
  RECEIPT_CHARS_MAX,
  SEQ_MAX,
  TIME_MS_MAX,
  TTL_MS_MAX,
} from "../limits.ts";
import { format, isWireValue, type Stamp, type WireValue, ZERO } from "../model/record.ts";
import type { DataRequest } from "./client-messages.ts";
import * as field from "./fields.ts";
import type { RequestOf } from "./operations.ts";
import type { BatchRequest, DataOp, OpResult, ReadOp, ReadResult, VersionResult, WriteOp } from "./node-messages.ts";

export const WRITE_FIELDS = 8;
const READ_FIELDS = 5;
export const FOUND_FIELDS = 5;
export const ROW_FIELDS = 5;
const WRITTEN_FIELDS = 3;
const VALUES_FIELDS = 5;

type Field = number | string | WireValue | null;

/** The compact lists of a request. */
export type CompactForm = Exclude<BatchRequest["form"], "ops">;

/** The compact form that fits all operations, if any. @param epoch Of the line. */
export function compactForm(ops: readonly DataOp[], epoch: number): CompactForm | undefined {
  const [first] = ops;
  if (first === undefined) return "reads";
  if (first.op === "read") return ops.every(isRead) ? "reads" : undefined;
  if (first.op !== "write") return undefined;
  for (const op of ops) if (!isPlainWrite(op, epoch)) return undefined;
  return "writes";
}

/** The list `receipts` of a line. Undefined if no write has one. */
export function receiptFields(ops: readonly WriteOp[]): readonly string[] | undefined {
  return ops.some(({ receipt }) => receipt !== undefined) ? ops.map(({ receipt = "" }) => receipt) : undefined;
}

/** Read results as a flat list. Undefined if one of them does not fit the compact form. */
export function foundFields(results: readonly OpResult[]): readonly Field[] | undefined {
  const fields: Field[] = [];
  for (const result of results) {
    if (result.status !== "ok" || !("version" in result) || "origin" in result) return undefined;
    const { version, value = null, operation = "", expiresAt = 0 } = result as VersionResult & Partial<ReadResult>;
    fields.push(version[0], version[1], value, operation, expiresAt);
  }
  return fields;
}

/** One result of a flat list. */
export function foundAt(found: readonly unknown[], index: number, versionOnly: boolean): ReadResult | VersionResult {
  const at = index * FOUND_FIELDS;
  const version = [found[at] as number, found[at + 1] as number] as const;
  if (versionOnly) return { status: "ok", version };
  const value = found[at + 2] as WireValue | null;
  const operation = found[at + 3] as string;
  const expiresAt = found[at + 4] as number;
  if (operation === "") return { status: "ok", version, value, expiresAt };
  return { status: "ok", version, value, expiresAt, operation };
}

/** The answers of a compact line as separate objects. */
export function answersIn({ written, values }: Readonly<Record<string, unknown>>): Record<string, unknown>[] {
  const answers: Record<string, unknown>[] = [];
  const puts = Array.isArray(written) ? (written as readonly number[]) : [];
  for (let at = 0; at < puts.length; at += WRITTEN_FIELDS)
    answers.push({ id: puts[at], status: "ok", version: format([puts[at + 1] as number, puts[at + 2] as number]) });
  const gets = Array.isArray(values) ? (values as readonly (number | WireValue | null | readonly number[])[]) : [];
  for (let at = 0; at < gets.length; at += VALUES_FIELDS) {
    const version = format([gets[at + 1] as number, gets[at + 2] as number]);
    const expiry = gets[at + 4];
    const [id, value] = [gets[at], gets[at + 3]];
    if (!Array.isArray(expiry)) answers.push({ id, status: "ok", value, version });
    else answers.push({ id, status: "ok", value, version, expiresAt: expiry[0], ttlMs: expiry[1] });
  }
  return answers;
}

function isRead({ op }: DataOp): boolean {
  return op === "read";
}

function isPlainWrite(op: DataOp, epoch: number): boolean {
  return op.op === "write" && op.origin === undefined && op.useReserve === undefined && op.version[0] === epoch;
}

// Parses compact lines. Every field is checked, as in other messages.

/** @throws KvError BAD_REQUEST, TOO_LARGE */
export function parseWrites(list: unknown, epoch: number, receipts?: unknown): WriteOp[] {
  if (receipts !== undefined && !Array.isArray(receipts)) field.malformed("receipts", "a list");
  let stamp: Stamp = ZERO;
  return rows(list, "writes", WRITE_FIELDS, (fields, at): WriteOp => {
    stamp = stampAt(fields, at + 1, stamp);
    const number = fields[at + 3];
    if (!field.isInteger(number, 0, SEQ_MAX)) field.malformed("version", "a number");
    const value = fields[at + 5];
    if (value !== null && !isWireValue(value)) field.malformed("value", "a string, {base64} or null");
    const operation = operationAt(fields, at + 6);
    const slot = field.slot(fields[at], "slot");
    const key = field.keyIn(fields[at + 4], "key");
    const expiresAt = fields[at + 7];
    if (!field.isInteger(expiresAt, 0, TIME_MS_MAX)) field.malformed("expiresAt", "a time in ms");
    const version = [epoch, number] as const;
    const receipt = receipts ? receiptIn(receipts[at / WRITE_FIELDS]) : "";
    if (receipt === "") return { op: "write", slot, stamp, key, version, value, operation, expiresAt };
    return { op: "write", slot, stamp, key, version, value, operation, expiresAt, receipt };
  });
}

/** @throws KvError BAD_REQUEST, TOO_LARGE */
export function parseReads(list: unknown): ReadOp[] {
  let stamp: Stamp = ZERO;
  return rows(list, "reads", READ_FIELDS, (fields, at): ReadOp => {
    stamp = stampAt(fields, at + 1, stamp);
    const versionOnly = fields[at + 4];
    if (versionOnly !== 0 && versionOnly !== 1) field.malformed("versionOnly", "0 or 1");
    const slot = field.slot(fields[at], "slot");
    const key = field.keyIn(fields[at + 3], "key");
    return { op: "read", slot, stamp, key, versionOnly: versionOnly === 1 };
  });
}

/**
 * Puts, gets and increments of a client.
 * @param bounds `bytesMax`: largest value. `timeoutMs`: for all of them.
 * @throws KvError BAD_REQUEST, TOO_LARGE
 */
export function parseRows(
  list: unknown,
  { bytesMax, timeoutMs }: { readonly bytesMax: number; readonly timeoutMs: number },
): DataRequest[] {
  return rows(list, "rows", ROW_FIELDS, (fields, at): DataRequest => {
    const id = fields[at];
    if (!field.isInteger(id, 0, Number.MAX_SAFE_INTEGER)) field.malformed("id", "an integer");
    const key = field.keyIn(fields[at + 1], "key");
    if (fields[at + 2] === false) return { id, op: "get", key, timeoutMs };
    const given = fields[at + 2];
    const operation = operationAt(fields, at + 3);
    const ttlMs = fields[at + 4];
    if (!field.isInteger(ttlMs, 0, TTL_MS_MAX)) field.malformed("ttlMs", `an integer 1–${TTL_MS_MAX}`);
    if (Array.isArray(given)) {
      const increment = incrementOf(given, { id, key, operation, timeoutMs });
      if (ttlMs !== 0) increment.ttlMs = ttlMs;
      return increment;
    }
    const value = field.valueIn(given, bytesMax, "value");
    if (ttlMs === 0) return { id, op: "put", key, value, operation, timeoutMs };
    return { id, op: "put", key, value, operation, timeoutMs, ttlMs };
  });
}

/** An increment that came as a row. Only its client can read the answer in `values`. */
type IncrementRow = RequestOf<"increment"> & { readonly isRow: true };

export function isIncrementRow(request: object | undefined): boolean {
  return (request as Partial<IncrementRow> | undefined)?.isRow === true;
}

function incrementOf(
  numbers: readonly unknown[],
  { id, key, operation, timeoutMs }: Required<Pick<IncrementRow, "id" | "key" | "operation" | "timeoutMs">>,
): field.Mutable<IncrementRow> {
  if (numbers.length !== 1 && numbers.length !== 3) field.malformed("value", "[by] or [by, min, max]");
  const by = field.decimalIn(numbers[0], "by");
  if (numbers.length === 1) return { id, op: "increment", key, by, operation, timeoutMs, isRow: true };
  const [min, max] = [field.decimalIn(numbers[1], "min"), field.decimalIn(numbers[2], "max")];
  return { id, op: "increment", key, by, operation, timeoutMs, isRow: true, min, max };
}

/** @throws KvError BAD_REQUEST */
export function receiptIn(value: unknown): string {
  if (typeof value === "string" && value.length <= RECEIPT_CHARS_MAX) return value;
  return field.malformed("receipt", `a string of at most ${RECEIPT_CHARS_MAX} characters`);
}

function operationAt(fields: readonly unknown[], at: number): string {
  const operation = fields[at];
  if (typeof operation !== "string" || operation.length > OPERATION_ID_CHARS_MAX)
    field.malformed("operation", `a string of at most ${OPERATION_ID_CHARS_MAX} characters`);
  return operation;
}

function rows<Op>(
  list: unknown,
  name: string,
  length: number,
  read: (fields: readonly unknown[], at: number) => Op,
): Op[] {
  if (!Array.isArray(list) || list.length > BATCH_OPS_MAX * length || list.length % length !== 0)
    field.malformed(name, `a list of at most ${BATCH_OPS_MAX} times ${length} fields`);
  const fields = list as readonly unknown[];
  const ops: Op[] = [];
  try {
    for (let at = 0; at < fields.length; at += length) ops.push(read(fields, at));
  } catch (error) {
    throw error instanceof KvError ? field.positioned(error, `${name}[${ops.length}]`) : error;
  }
  return ops;
}

/** Most operations of a line have the same stamp, so they share one object. */
function stampAt(fields: readonly unknown[], at: number, before: Stamp): Stamp {
  if (fields[at] === before[0] && fields[at + 1] === before[1]) return before;
  return field.pair([fields[at], fields[at + 1]], "stamp");
}
