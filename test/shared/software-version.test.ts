import { expect, test } from "vitest";
import { ownVersion } from "../../shared/process/command-line.ts";
import { SOFTWARE_VERSION, softwareVersionOf } from "../../shared/protocol/version.ts";

test("servers report the version of package.json", () => {
  expect(SOFTWARE_VERSION).toBe(ownVersion());
});

test("an error, or an answer without a version, names no release", () => {
  const answers = [{ status: "error", version: "0.10.0" }, { status: "ok" }, { status: "ok", version: "0.10.0" }];
  expect(answers.map(softwareVersionOf)).toEqual([null, null, "0.10.0"]);
});
