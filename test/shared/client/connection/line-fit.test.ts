// Encoding requests within a coordinator's line length limit.

import fc from "fast-check";
import { expect, test } from "vitest";
import { checkFitsLine, fitsInSomeForm, fitted } from "../../../../shared/client/connection/line-fit.ts";
import { operationJson, operationRow, type UpdateMessage } from "../../../../shared/client/connection/wire.ts";
import { ATOMIC_BYTES_MAX, ATOMIC_CHANGES_MAX, lineBytesMax, TIME_MS_MAX } from "../../../../shared/limits.ts";
import { parseCoordinatorRequest } from "../../../../shared/protocol/parse-client-request.ts";

const KIB = 1024;

function transactionOf(values: readonly string[]) {
  return { id: 1, op: "atomic", changes: values.map((value, at) => ({ op: "put", key: `k${at}`, value })) };
}

test("a client knows whether a transaction fits in a line, and its text arrives as text", () => {
  const text = fc
    .tuple(fc.constantFrom("a", '"', "\u0000", "日", "\ufeff\n"), fc.integer({ min: 0, max: 4_000 }))
    .map(([unit, count]) => unit.repeat(count));
  const property = fc.property(fc.array(text, { minLength: 1, maxLength: 40, size: "max" }), (values) => {
    const valueBytesMax = 16 * KIB;
    const request = transactionOf(values);
    const line = JSON.stringify(fitted(request, { valueBytesMax }));
    const spareBytes = lineBytesMax(valueBytesMax) - Buffer.byteLength(line);
    if (spareBytes < 0 || spareBytes > KIB)
      expect(fitsInSomeForm(request, lineBytesMax(valueBytesMax))).toBe(spareBytes > 0);
    expect(parseCoordinatorRequest(JSON.parse(line), valueBytesMax)).toEqual(request);
  });
  fc.assert(property);
});

test("the transaction with the longest line fits, whatever the limit for values is", () => {
  const key = "\u0001".repeat((ATOMIC_BYTES_MAX - 2 * KIB * KIB) / (2 * ATOMIC_CHANGES_MAX));
  const check = { key, version: "4294967295.281474976710655" };
  const put = { op: "put", key, value: "\u0000".repeat(2 * KIB), expiresAt: TIME_MS_MAX };
  const increment = { op: "increment", key, by: "-".padEnd(20, "9"), min: "-".padEnd(20, "9"), max: "9".repeat(19) };
  const large = { ...put, value: "\u0000".repeat(KIB * KIB) };
  const lists = [Array(ATOMIC_CHANGES_MAX).fill(put), Array(ATOMIC_CHANGES_MAX).fill(increment).fill(large, 0, 2)];
  for (const changes of lists) {
    const request = { op: "atomic", checks: Array(ATOMIC_CHANGES_MAX).fill(check), changes };
    expect(() => checkFitsLine(request, 2 * KIB)).not.toThrow();
  }
});

test("a put fits in a line if the limit for values is small", () => {
  const receiver = { valueBytesMax: 16_000 };
  const message = { op: "put", key: "k", value: "\u0000".repeat(16_000), operation: "o" } as UpdateMessage;
  expect(operationRow(message, receiver)).toBeUndefined();
  const line = `{"id":1,${operationJson(message, receiver)}`;
  expect(line.length).toBeLessThan(lineBytesMax(receiver.valueBytesMax));
  expect(parseCoordinatorRequest(JSON.parse(line), receiver.valueBytesMax)).toMatchObject(message);
});

test.each([
  ["plain JSON if that fits", ['"'.repeat(200 * KIB)], "string"],
  ["large text as encoded text", ["\u0000".repeat(250 * KIB)], "base64,text"],
  ["shorter text, too, if nothing else fits", Array<string>(25).fill("\u0000".repeat(10 * KIB)), "base64,text"],
  ["the largest text as encoded text", ["\u0000".repeat(1024 * KIB)], "base64,text"],
])("a coordinator gets %s", (_name, values, form) => {
  const { changes } = fitted(transactionOf(values), { valueBytesMax: 1024 * KIB });
  const forms = changes.map(({ value }) => (typeof value === "string" ? "string" : Object.keys(value).join()));
  expect(new Set(forms)).toEqual(new Set([form]));
});

test.each([
  [{ base64: "/w==", text: true }, "UTF-8"],
  [{ base64: "!", text: true }, "with padding"],
  [{ base64: "YQ==", text: false }, "with padding"],
  [{ base64: "YWFhYWE=", text: true }, "the limit is 4"],
])("a coordinator refuses the value %j", (value, message) => {
  expect(() => parseCoordinatorRequest({ id: 1, op: "put", key: "k", value }, 4)).toThrow(message);
});
