// The binary form of records, in the log and in the table.
import fc from "fast-check";
import { expect, test } from "vitest";
import {
  type Body,
  readBody,
  RecordWriter,
  valueSize,
  writeBody,
  writeRecord,
} from "../../../storage-node/engine/codec.ts";
import {
  decodeMeta,
  digestOfBody,
  encodeMeta,
  removableFrom,
  sizeOf,
  tableBody,
  tableRegister,
  writeTableKey,
  writeTableValue,
} from "../../../storage-node/engine/table/format.ts";
import { blankControlState } from "../../../storage-node/engine/control-state.ts";
import { type WalRecord } from "../../../storage-node/engine/engine.ts";
import { contributionOf } from "../../../storage-node/engine/slot-summary.ts";
import { type Incarnation, type OwnerId, type StoredRecord, ZERO } from "../../../shared/model/record.ts";
import { recordsOf } from "../../support/engine/model.ts";

const pair = fc
  .tuple(fc.nat({ max: 2 ** 31 - 1 }), fc.nat({ max: 2 ** 31 - 1 }))
  .map(([a, b]) => [a * 2 + (b & 1), b * 2 ** 17 + (a % 2 ** 17)] as const);
const slot = fc.nat({ max: 4095 });
const text = fc.string({ unit: "grapheme", maxLength: 80 });
const value = fc.oneof(
  fc.constant(null),
  text,
  fc.uint8Array({ maxLength: 200 }).map((bytes) => ({ base64: Buffer.from(bytes).toString("base64") })),
);
const record = fc.record({
  version: pair,
  origin: pair,
  value,
  operation: fc.string({ unit: "grapheme", maxLength: 15 }),
  expiresAt: fc.oneof(fc.constant(0), fc.nat({ max: 2 ** 48 - 1 })),
});
const key = fc.string({ unit: "grapheme", minLength: 1, maxLength: 100 });
const slots = fc.array(slot, { maxLength: 5 });
const logRecord: fc.Arbitrary<WalRecord> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ type: fc.constant("write" as const), slot, key, record }) },
  fc.record({ type: fc.constant("remove" as const), slot, keys: fc.array(key, { maxLength: 4 }) }),
  fc.record({ type: fc.constant("purge" as const), slot, upTo: pair }),
  fc.record({
    type: fc.constant("role" as const),
    slots,
    role: fc.constantFrom("none" as const, "member" as const, "incoming" as const),
    stamp: pair,
    wipe: fc.boolean(),
  }),
  fc.record({ type: fc.constant("stamp" as const), slots, stamp: pair }),
  fc.record({ type: fc.constant("fence" as const), group: fc.constant(0 as const), epoch: fc.nat() }),
  fc.record({ type: fc.constant("promise" as const), epoch: fc.nat(), owner: fc.uuid().map((id) => id as OwnerId) }),
  fc.record({ type: fc.constant("accept" as const), ballot: pair, state: text }),
);

/** A register as it is stored in the table. */
function tableForm(
  number: number,
  name: string,
  stored: StoredRecord,
): { keyBytes: Buffer; valueBytes: Buffer; body: Body } {
  const bodyWriter = new RecordWriter(16);
  writeBody(bodyWriter, stored);
  const body = { bytes: bodyWriter.buffer, start: 0, end: bodyWriter.length };
  const writer = new RecordWriter(16);
  writeTableKey(writer, number, name);
  const keyBytes = Buffer.from(writer.buffer.subarray(0, writer.length));
  writeTableValue(writer, 0, { body, leftOut: false });
  return { keyBytes, valueBytes: Buffer.from(writer.buffer.subarray(keyBytes.length, writer.length)), body };
}

test("decoding a batch gives back the same records", () => {
  fc.assert(
    fc.property(fc.array(logRecord, { maxLength: 20 }), (records) => {
      const writer = new RecordWriter(16);
      for (const one of records) writeRecord(writer, one);
      expect(recordsOf(writer.buffer.subarray(0, writer.length))).toEqual(records);
    }),
  );
});

test("decoding a table value gives back the same register, with the same share of the slot's digest", () => {
  fc.assert(
    fc.property(slot, key, record, (number, name, stored) => {
      const { keyBytes, valueBytes, body } = tableForm(number, name, stored);
      expect(readBody(tableBody(keyBytes, valueBytes))).toEqual(stored);
      for (const purged of [ZERO, stored.version])
        expect({
          ...sizeOf(name, valueSize(body.bytes, body.start, body.end)),
          digest: digestOfBody(name, body, purged),
        }).toEqual(contributionOf(name, stored, purged));
      expect(tableRegister(name, tableBody(keyBytes, valueBytes))).toEqual({
        ...contributionOf(name, stored, ZERO),
        digest: expect.anything() as unknown,
        removableFrom: removableFrom(valueBytes),
      });
    }),
  );
});

test("the checksum finds a flipped bit in a table value, and a value under the wrong key", () => {
  const { keyBytes, valueBytes } = tableForm(5, "apple", {
    version: [3, 4],
    origin: [3, 1],
    value: "some value",
    operation: "op",
    expiresAt: 0,
  });
  for (let bit = 0; bit < valueBytes.length * 8; bit++) {
    const damaged = Buffer.from(valueBytes);
    damaged[bit >> 3] = (damaged[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    expect(() => tableBody(keyBytes, damaged)).toThrow(/fails its checksum/);
  }
  expect(() => tableBody(Buffer.from([0, 5, 98]), valueBytes)).toThrow(/fails its checksum/);
});

test("records of an unknown kind are refused", () => {
  expect(() => recordsOf(Buffer.from([9, 0, 0, 0, 0]))).toThrow(/unknown kind 9: a newer version/);
});

test("decoding the control state gives back the same state", () => {
  const control = blankControlState("i" as Incarnation);
  const first = control.slots[0];
  const last = control.slots[4095];
  if (first) Object.assign(first, { role: "incoming", stamp: [2 ** 32 - 1, 2 ** 48 - 1], since: [3, 4], copied: true });
  if (last) Object.assign(last, { role: "member", purged: [5, 6] });
  control.fence = 12;
  control.voter = { promised: 3, owner: "o" as OwnerId, ballot: [3, 1], state: "größe" };
  const meta = { control, applied: 7, batch: 99, position: 2 ** 40, newest: [9, 9] as const };
  expect(decodeMeta(encodeMeta(meta))).toEqual(meta);
});
