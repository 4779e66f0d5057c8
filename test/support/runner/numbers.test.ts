import { expect, test } from "vitest";
import { checkNumbers } from "./numbers.ts";

test.each(["5O", "1,000", ""])("a size of %j is refused", (text) => {
  expect(() => checkNumbers({ PROGRAMS: text })).toThrow(`PROGRAMS must be a number, not "${text}"`);
});

test("numbers, Infinity and other variables are accepted", () => {
  expect(() => checkNumbers({ SEED: "7000", KILLS: "Infinity", KILL_AT: "rename" })).not.toThrow();
});
