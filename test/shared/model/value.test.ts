// Values as bytes, text and base64.
import fc from "fast-check";
import { expect, test } from "vitest";
import { decodeText, fromBase64, toBase64 } from "../../../shared/model/value.ts";

test("any view of bytes comes back from base64, in memory of its own", () => {
  const property = fc.property(fc.uint8Array(), fc.nat(5), (whole, start) => {
    const bytes = whole.subarray(start);
    expect(toBase64(bytes)).toBe(btoa(String.fromCharCode(...bytes)));
    expect(new Uint8Array(fromBase64(toBase64(bytes)).buffer)).toEqual(bytes);
  });
  fc.assert(property);
});

test.for(["YW!j", "YW j", "YW-_", "Y", "YQ==YQ==", "YWJŁ"])("damaged base64 throws: %s", (damaged) => {
  expect(() => fromBase64(damaged)).toThrow("not base64");
  expect(() => fromBase64("YWJj".repeat(2_000) + damaged)).toThrow("not base64");
});

test("a value is text if it is UTF-8, and keeps its byte-order mark", () => {
  expect(decodeText(Uint8Array.of(0xff, 0xef, 0xbb, 0xbf, 0x61).subarray(1))).toBe("\uFEFFa");
  expect(decodeText(Uint8Array.of(0xff, 0xfe, 0x61, 0))).toBeUndefined();
});
