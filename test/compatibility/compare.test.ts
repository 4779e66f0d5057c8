// The rules by which two runs of the program are compared.
import { expect, test } from "vitest";
import { differencesOf, uncovered } from "./compare.ts";
import type { Json, Report } from "./program/answers.ts";

function report(value: Json, offered: string[] = [], uses: string[] = []): Report {
  return { offered, answers: { call: { value, uses } } };
}

test("an added field is no difference", () => {
  expect(differencesOf(report([{ a: 1 }]), report([{ a: 1, b: 2 }]))).toEqual([]);
});

test.for<[Json, Json, string]>([
  [{ a: 1, b: 2 }, { a: 1 }, ".b: 2 became absent"],
  [{ a: [1] }, { a: ["1"] }, '.a[0]: 1 became "1"'],
  [[1], [1, 2], ": [1] became [1,2]"],
  [{}, null, ": {} became null"],
])("%j differs from %j", ([before, after, change]) => {
  expect(differencesOf(report(before), report(after))).toEqual([{ answer: "call", changes: [change] }]);
});

test("an answer may change if it uses something that the earlier build lacks", () => {
  const later = report(200, ["GET /new"], ["GET /new"]);
  expect(differencesOf(report(404), later)).toEqual([]);
  expect(differencesOf(report(404, ["GET /new"]), later)).toHaveLength(1);
  expect(differencesOf({ ...report(404), fields: ["GET /new"] }, later)).toHaveLength(1);
});

test("a feature or an answer that is gone is a difference", () => {
  const differences = differencesOf(report(1, ["GET /old"]), { offered: [], answers: {} });
  expect(differences.map(({ answer }) => answer)).toEqual(["GET /old", "call"]);
});

test("a feature is uncovered until an answer uses it", () => {
  expect(uncovered(report(1, ["GET /a", "GET /b"], ["GET /a"]))).toEqual(["GET /b"]);
});
