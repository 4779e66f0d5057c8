// The compact form of messages: decoding gives back the same operations, and errors name the wrong
// field.
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { LineEncoder } from "../../../coordinator/core/replicas/encode-line.ts";
import { operationJson, operationRow } from "../../../shared/client/connection/wire.ts";
import type { IncrementOptions } from "../../../shared/client/values/options.ts";
import { updateMessage } from "../../../shared/client/requests/update-message.ts";
import { KvError } from "../../../shared/errors.ts";
import { BATCH_OPS_MAX } from "../../../shared/limits.ts";
import { foundAt, foundFields } from "../../../shared/protocol/compact.ts";
import type { DataOp, OpResult } from "../../../shared/protocol/node-messages.ts";
import type { ClientBatchRequest } from "../../../shared/protocol/client-messages.ts";
import { parseCoordinatorRequest } from "../../../shared/protocol/parse-client-request.ts";
import { RECEIPT_CHARS_MAX } from "../../../shared/limits.ts";
import { parseNodeRequest } from "../../../shared/protocol/parse-node-request.ts";

const UUID = "11111111-1111-4111-8111-111111111111";
const envelope = { id: 4, op: "batch", cluster: UUID, node: "A", incarnation: UUID, epoch: 3 };

const texts = ["plain", 'a "quote"', "back\\slash", "line\nbreak\u0000", "äöü €", "\u{1f600}", "\u2028"];

describe.each(texts)("%j", (text) => {
  const place = { slot: 4095, stamp: [3, 17] } as const;
  const cases: Record<string, DataOp[]> = {
    writes: [
      {
        op: "write",
        ...place,
        key: text,
        version: [3, 2 ** 47],
        value: text,
        operation: text,
        expiresAt: 0,
        receipt: text,
      },
      {
        op: "write",
        slot: 0,
        stamp: [2, 2 ** 47],
        key: text,
        version: [3, 1],
        value: null,
        operation: "",
        expiresAt: 0,
      },
      { op: "write", ...place, key: text, version: [3, 1], value: { base64: "AAEC" }, operation: "x:1", expiresAt: 0 },
    ],
    reads: [
      { op: "read", ...place, key: text, versionOnly: false },
      { op: "read", slot: 1, stamp: [1, 1], key: text, versionOnly: true },
    ],
  };
  test.each(Object.entries(cases))("%s", (form, ops) => {
    const line = new LineEncoder((written) => Buffer.from(written)).encode({ ...envelope, ops });
    expect(parseNodeRequest(JSON.parse(line as string) as Record<string, unknown>)).toEqual({ ...envelope, form, ops });
  });

  test("results of reads", () => {
    const results: OpResult[] = [
      { status: "ok", version: [3, 4], value: text, operation: text, expiresAt: 2 ** 47 },
      { status: "ok", version: [2, 2 ** 47], value: null, expiresAt: 0 },
      { status: "ok", version: [0, 0], value: { base64: "AAEC" }, expiresAt: 0 },
      { status: "ok", version: [9, 9] },
    ];
    const found = JSON.parse(JSON.stringify(foundFields(results))) as unknown[];
    expect(results.map((_, index) => foundAt(found, index, index === 3))).toEqual(results);
  });
});

test("a receipt is text of a limited length, in both forms", () => {
  const write = { op: "write", slot: 0, stamp: [1, 1], key: "k", version: [3, 1], value: "v" };
  const writes = [0, 1, 1, 1, "k", "v", "", 0];
  for (const receipt of [7, null, "x".repeat(RECEIPT_CHARS_MAX + 1)])
    for (const form of [
      { ops: [{ ...write, receipt }] },
      { writes, receipts: [receipt] },
      { writes, receipts: receipt },
    ])
      expect(() => parseNodeRequest({ ...envelope, ...form })).toThrow("receipt");
});

test("errors and repaired values have no compact form", () => {
  expect(foundFields([{ status: "error", code: "NOT_OWNER", message: "" }])).toBeUndefined();
  expect(foundFields([{ status: "ok", version: [3, 4], origin: [1, 1], value: "v" }])).toBeUndefined();
});

test("puts and gets of a client share one timeout", () => {
  const line = {
    id: 4,
    op: "batch",
    timeoutMs: 900,
    rows: [7, "k", "v", "x:1", 0, 8, "k", false, "", 0, 9, "k", { base64: "AAEC" }, "", 50],
  };
  const time = { timeoutMs: 900 };
  expect(parseCoordinatorRequest(line, 100)).toEqual({
    id: 4,
    op: "batch",
    ops: [
      { id: 7, op: "put", key: "k", value: "v", operation: "x:1", ...time },
      { id: 8, op: "get", key: "k", ...time },
      { id: 9, op: "put", key: "k", value: { base64: "AAEC" }, operation: "", ttlMs: 50, ...time },
    ],
    invalid: [],
  });
  const { ops } = parseCoordinatorRequest({ ...line, timeoutMs: undefined }, 100) as ClientBatchRequest;
  expect(ops.map(({ timeoutMs }) => timeoutMs)).toEqual([2_000, 2_000, 2_000]);
});

test("an increment is refused by the client, or parses the same as an object and as a row", () => {
  const number = fc.oneof(fc.bigInt({ min: -(2n ** 70n), max: 2n ** 70n }), fc.maxSafeInteger());
  const options = fc.record(
    { max: fc.oneof(number, fc.double(), fc.constant('1"]')), ttlMs: fc.integer({ min: 1 }) },
    { requiredKeys: [] },
  );
  let rows = 0;
  const property = fc.property(fc.constantFrom(...texts), number, options, (key, by, given) => {
    const defaults = { level: undefined, valueBytesMax: 100 };
    let message;
    try {
      message = updateMessage("increment", key, { by, options: given as IncrementOptions }, defaults, "x:1");
    } catch (error) {
      expect(error).toMatchObject({ code: "BAD_REQUEST" });
      return;
    }
    const text = operationRow(message, { valueBytesMax: 100 });
    const parsed = (line: string) => parseCoordinatorRequest(JSON.parse(line) as Record<string, unknown>, 100);
    const object = parsed(`{"id":7,"timeoutMs":9,${operationJson(message)}`);
    if (text === undefined) return;
    rows++;
    const { ops } = parsed(`{"id":4,"op":"batch","timeoutMs":9,"rows":[7,${text}]}`) as ClientBatchRequest;
    expect(ops).toEqual([{ ...object, isRow: true }]);
  });
  fc.assert(property, { numRuns: 300 });
  expect(rows).toBeGreaterThan(30);
});

const row = [7, "k", "v", "x:1", 0];

test.each([
  ["an id", { rows: ["7", "k", "v", "", 0] }, /^rows\[0\]\.id: /],
  ["a key", { rows: [...row, 8, "", "v", "", 0] }, /^rows\[1\]\.key: /],
  ["a value", { rows: [7, "k", 1, "", 0] }, /^rows\[0\]\.value: /],
  ["a value too large", { rows: [7, "k", "v".repeat(101), "", 0] }, /^rows\[0\]\.value: 101 bytes, the limit is 100/],
  ["an increment without a number", { rows: [7, "k", [], "", 0] }, /^rows\[0\]\.value: /],
  ["a bound that is no text", { rows: [7, "k", ["1", 0, "9"], "", 0] }, /^rows\[0\]\.min: /],
  ["an operation", { rows: [7, "k", "v", 1, 0] }, /^rows\[0\]\.operation: /],
  ["a time to live", { rows: [7, "k", "v", "", -1] }, /^rows\[0\]\.ttlMs: /],
  ["a time", { rows: row, timeoutMs: 0 }, /^timeoutMs: /],
  ["a row cut short", { rows: row.slice(1) }, /^rows: expected a list/],
  ["both forms", { rows: row, ops: [] }, /^ops, rows: expected one of them/],
])("bad input of a client: %s", (_what, line, says) => {
  expect(() => parseCoordinatorRequest({ id: 4, op: "batch", ...line }, 100)).toThrow(says);
});

const write = [7, 3, 17, 9, "k", "v", "x:1", 0];
const read = [7, 3, 17, "k", 0];
const without = (row: readonly unknown[], place: number, field: unknown): unknown[] =>
  row.map((old, at) => (at === place ? field : old));

const WRONG: readonly (readonly [what: string, line: object, says: RegExp])[] = [
  ["no list", { writes: "k" }, /^writes: expected a list/],
  ["a row cut short", { writes: write.slice(1) }, /^writes: expected a list/],
  ["too many", { reads: Array.from({ length: BATCH_OPS_MAX + 1 }, () => read).flat() }, /^reads: expected a list/],
  ["slot", { writes: [...write, ...without(write, 0, 4096)] }, /^writes\[1\]\.slot: expected a slot/],
  ["stamp", { writes: without(write, 2, -1) }, /^writes\[0\]\.stamp: /],
  ["stamp of a read", { reads: [...read, ...without(read, 1, "3")] }, /^reads\[1\]\.stamp: /],
  ["version", { writes: without(write, 3, 1.5) }, /^writes\[0\]\.version: /],
  ["key", { writes: without(write, 4, "") }, /^writes\[0\]\.key: /],
  ["value", { writes: without(write, 5, 5) }, /^writes\[0\]\.value: /],
  ["operation", { writes: without(write, 6, null) }, /^writes\[0\]\.operation: /],
  ["versionOnly", { reads: without(read, 4, true) }, /^reads\[0\]\.versionOnly: /],
  ["expiry", { writes: without(write, 7, 0.5) }, /^writes\[0\]\.expiresAt: /],
];

test.each(WRONG)("bad input: %s", (_what, line, says) => {
  expect(() => parseNodeRequest({ ...envelope, ...line })).toThrow(KvError);
  expect(() => parseNodeRequest({ ...envelope, ...line })).toThrow(says);
});
