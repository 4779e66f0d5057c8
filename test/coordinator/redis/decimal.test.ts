import { expect, test } from "vitest";
import { addDecimals } from "../../../coordinator/redis/decimal.ts";

test.each([
  ["0.1", "0.2", "0.3"],
  ["10", "-10.5", "-0.5"],
  ["1e3", "1", "1001"],
  ["5.0e3", ".5", "5000.5"],
  ["0.024390243902439025", "-0.024390243902439025", "0"],
  ["1e-20", "1", "1"],
  ["17179869184", "+1.5", "17179869185.5"],
])("%s + %s is %s", (left, right, sum) => {
  expect(addDecimals(left, right)).toBe(sum);
});

test.each(["", ".", "x", " 1", "1 ", "1e999", "1e99999999999", "nan", "0x10"])("%j is refused", (text) => {
  expect(() => addDecimals(text, "1")).toThrow("ERR value is not a valid float");
});
