// Finds integers in JSON text that JavaScript would round, such as the 64-bit ids of programs in
// other languages. REST and the shell parse a message before they add it to a stream, so its
// readers would get another number than was sent.

import { KvError } from "../errors.ts";

/** Every integer with fewer digits is exact. */
const MANY_DIGITS = /\d{16}/;
const STRINGS_AND_NUMBERS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/**
 * @param json Valid JSON.
 * @throws KvError BAD_REQUEST
 */
export function checkExactIntegers(json: string): void {
  if (!MANY_DIGITS.test(json)) return;
  for (const { 0: token, index } of json.matchAll(STRINGS_AND_NUMBERS)) {
    if (!/^-?\d{16,}$/.test(token) || String(Number(token)) === token) continue;
    throw new KvError("BAD_REQUEST", `the integer at position ${index} would be rounded; write it as a string`);
  }
}

/**
 * Writes a JSON number such as `12.0` or `1.2E+1`, as decimal types print it, in plain digits.
 * Undefined if it has a fraction, or is too large for a double.
 * @param number Is at least 1, or at most -1.
 */
export function integerDigits(number: string): string | undefined {
  if (!Number.isFinite(Number(number))) return undefined;
  const [mantissa = "", exponent = "0"] = number.split(/e/i);
  const [whole = "", fraction = ""] = mantissa.split(".");
  const point = whole.length + Number(exponent);
  const digits = (whole + fraction).padEnd(point, "0");
  return /[1-9]/.test(digits.slice(point)) ? undefined : digits.slice(0, point).replace(/^(-?)0+/, "$1");
}
