// Encoding requests within a coordinator's line length limit.

import fc from "fast-check";
import { expect, test } from "vitest";
import { checkFitsLine, fitted } from "../../../../shared/client/connection/line-fit.ts";
import { operationJson, operationRow, type UpdateMessage } from "../../../../shared/client/connection/wire.ts";
import { lineBytesMax } from "../../../../shared/limits.ts";
import { parseCoordinatorRequest } from "../../../../shared/protocol/parse-client-request.ts";

const KIB = 1024;

function transactionOf(values: readonly string[]) {
  return { id: 1, op: "atomic", changes: values.map((value, at) => ({ op: "put", key: `k${at}`, value })) };
}

test("a transaction is refused before it is sent, or fits in a line and arrives as text", () => {
  const text = fc
    .tuple(fc.constantFrom("a", '"', "\u0000", "日", "\ufeff\n"), fc.integer({ min: 0, max: 4_000 }))
    .map(([unit, count]) => unit.repeat(count));
  const property = fc.property(fc.array(text, { minLength: 1, maxLength: 40, size: "max" }), (values) => {
    const valueBytesMax = 16 * KIB;
    const request = transactionOf(values);
    const line = JSON.stringify(fitted(request, { valueBytesMax }));
    const check = () => checkFitsLine(request, valueBytesMax);
    const spareBytes = lineBytesMax(valueBytesMax) - Buffer.byteLength(line);
    if (spareBytes < 0) expect(check).toThrow("nothing was sent");
    if (spareBytes > KIB) check();
    expect(parseCoordinatorRequest(JSON.parse(line), valueBytesMax)).toEqual(request);
  });
  fc.assert(property);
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
