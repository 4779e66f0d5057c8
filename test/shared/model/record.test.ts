// Which values are accepted from the network.
import fc from "fast-check";
import { expect, test } from "vitest";
import { VALUE_BYTES_MAX_CEILING } from "../../../shared/limits.ts";
import { isWireValue } from "../../../shared/model/record.ts";

test("the largest value is accepted, and refused if one character is wrong, without a stack overflow", () => {
  const base64 = Buffer.alloc(VALUE_BYTES_MAX_CEILING, 0xfe).toString("base64");
  expect(isWireValue({ base64 })).toBe(true);
  expect(isWireValue({ base64: `${base64.slice(0, -5)}-${base64.slice(-4)}` })).toBe(false);
});

test("base64 is accepted only if decoding and encoding give it back", () => {
  const text = fc.string({ unit: fc.constantFrom("A", "Q", "/", "+", "=", "-", "\n"), maxLength: 9 });
  const same = (base64: string): boolean => Buffer.from(base64, "base64").toString("base64") === base64;
  fc.assert(
    fc.property(text, (base64) => {
      // The unused bits before the padding may be set. They are ignored.
      if (isWireValue({ base64 }) !== same(base64)) expect(base64).toMatch(/^[AQ/+]+[Q/+]==?$/);
    }),
  );
});

test("other fields besides base64 are refused, because they would be stored with the value", () => {
  expect(isWireValue({ base64: "AAAA", more: {} })).toBe(false);
});
