// The file with the answers of the previous release.
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type { Report } from "./program/answers.ts";
import { readRecord, RECORD_FILE, recordOf } from "./record.ts";

const ORIGIN = { release: "a1b35d9", program: "5f0c" };
const REPORT: Report = { offered: ["GET /a"], fields: ["Lock.name"], answers: { call: { value: [1], uses: [] } } };

test("a record has the features and answers of a report", () => {
  expect(readRecord(ORIGIN, recordOf(ORIGIN, REPORT))).toEqual(REPORT);
});

test.for(["release", "program"])("the record of another %s is refused, with the command that rewrites it", (name) => {
  expect(() => readRecord({ ...ORIGIN, [name]: "other" }, recordOf(ORIGIN, REPORT))).toThrow(
    new RegExp(`^the ${name} has changed .* --update$`),
  );
});

test("the record has no path and no port of a machine", () => {
  const ofAMachine = /\/(?:tmp|home|root|Users|var|node_modules)\/|holdfast-releases|127(?:\.\d+){3}:\d/;
  const lines = readFileSync(RECORD_FILE, "utf8").split("\n");
  expect(lines.filter((line) => ofAMachine.test(line))).toEqual([]);
});
