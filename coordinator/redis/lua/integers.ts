// C's 64-bit `long`, for the functions of Lua's libraries that need it (prelude/numbers.lua and
// prelude/struct.lua). Where C leaves a result undefined, this is the one of x86-64.

const LONG_MIN = -(2n ** 63n);
const UNSIGNED_MAX = 2n ** 64n - 1n;

/** The cast `(long)`. */
export function toLong(number: number): bigint {
  return Math.abs(number) < 2 ** 63 ? BigInt(Math.trunc(number)) : LONG_MIN;
}

/** The cast `(unsigned long)`. */
function toUnsigned(number: number): bigint {
  if (number >= 2 ** 63) return number < 2 ** 64 ? BigInt(number) : 0n;
  return BigInt.asUintN(64, toLong(number));
}

const SPECIFIER = /^%([-+ #0]*)(\d*)(?:\.(\d*))?(.)$/;
const BASES: Readonly<Record<string, number>> = { o: 8, x: 16, X: 16 };

/** `printf` with one specifier, such as `%-20d` or `%#x`. */
export function formatInteger(specifier: string, number: number): string {
  const [, flags = "", width = "", precision, verb = ""] = SPECIFIER.exec(specifier) ?? [];
  const isSigned = verb === "d" || verb === "i";
  const value = isSigned ? toLong(number) : toUnsigned(number);
  const significant = value === 0n ? "" : (value < 0n ? -value : value).toString(BASES[verb] ?? 10);
  let digits = significant.padStart(Number(precision ?? 1), "0");
  let prefix = "";
  if (isSigned) prefix = value < 0n ? "-" : (["+", " "].find((flag) => flags.includes(flag)) ?? "");
  else if (flags.includes("#") && verb === "o") digits = digits.padStart(significant.length + 1, "0");
  else if (flags.includes("#") && verb !== "u" && value !== 0n) prefix = "0x";

  let text = prefix + digits;
  if (flags.includes("-")) text = text.padEnd(Number(width));
  else if (!flags.includes("0") || precision !== undefined) text = text.padStart(Number(width));
  else text = prefix + digits.padStart(Number(width) - prefix.length, "0");
  return verb === "X" ? text.toUpperCase() : text;
}

/** `strtoul`, for a text that it accepts. */
export function parseUnsigned(text: string, base: number): bigint {
  const [, sign, digits = ""] = (base === 16 ? /([-+]?)(?:0x)?(\w+)/i : /([-+]?)(\w+)/).exec(text) ?? [];
  let value = 0n;
  for (const digit of digits) {
    value = value * BigInt(base) + BigInt(Number.parseInt(digit, base));
    if (value > UNSIGNED_MAX) return UNSIGNED_MAX;
  }
  return sign === "-" ? BigInt.asUintN(64, -value) : value;
}

/** Returns a binary string. Beyond 8 bytes it has zeros, also for a negative number. */
export function packInteger(number: number, size: number, isBigEndian: boolean): string {
  const buffer = Buffer.alloc(Math.max(size, 8));
  buffer.writeBigUInt64LE(toUnsigned(number));
  const bytes = buffer.subarray(0, size);
  return (isBigEndian ? bytes.reverse() : bytes).toString("latin1");
}

/** Reads the lowest 8 bytes of a binary string. */
export function unpackInteger(binary: string, isSigned: boolean, isBigEndian: boolean): bigint {
  const bytes = Buffer.from(binary, "latin1");
  const value = Buffer.concat([isBigEndian ? bytes.reverse() : bytes], 8).readBigUInt64LE();
  return isSigned ? BigInt.asIntN(8 * Math.min(bytes.length, 8), value) : value;
}
