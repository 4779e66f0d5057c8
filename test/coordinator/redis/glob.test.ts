import { describe, expect, test } from "vitest";
import { compileGlob } from "../../../coordinator/redis/glob.ts";

test.each([
  ["*", "", true],
  ["user:*", "user:1", true],
  ["user:*", "users", false],
  ["*:1", "user:1:1", true],
  ["a*b*c", "a-b-b-c", true],
  ["a*b*c", "a-c-b", false],
  ["h?llo", "hello", true],
  ["h?llo", "hllo", false],
  ["h[ae]llo", "hallo", true],
  ["h[^ae]llo", "hallo", false],
  ["h[a-c]llo", "hbllo", true],
  ["h[c-a]llo", "hbllo", true],
  ["h[a-c]llo", "h-llo", false],
  ["[\\]]", "]", true],
  ["[\\a-c]", "b", false],
  ["[\\a-c]", "-", true],
  ["[a-]b]", "b", true],
  ["\\*", "*", true],
  ["\\*", "a", false],
  ["[", "[", false],
  ["\\", "\\", true],
  ["", "a", false],
])("%s against %s: %s", (pattern, text, expected) => {
  expect(compileGlob(pattern)(text)).toBe(expected);
});

describe("a pathological pattern is cheap", () => {
  const key = "a".repeat(1_024);

  test("with many stars", () => {
    expect(compileGlob(`${"*a".repeat(500)}*b`)(key)).toBe(false);
  });

  test("with a long set, for many keys", () => {
    const matches = compileGlob(`*[${"b-z".repeat(1_300)}]`);
    for (let count = 0; count < 20_000; count++) expect(matches(key.slice(0, 100))).toBe(false);
  });

  test("with a long part after a star, because it is refused", () => {
    const matches = compileGlob(`*${"a".repeat(500)}b`);
    expect(() => matches(key)).toThrow(/^NOPERM this pattern takes too long/);
    expect(matches(`${key.slice(0, 500)}b`)).toBe(true);
    expect(() => compileGlob("a".repeat(4_097))).toThrow(/^ERR a pattern has at most 4096 bytes$/);
  });
});
