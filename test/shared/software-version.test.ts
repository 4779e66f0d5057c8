import { expect, test } from "vitest";
import { ownVersion } from "../../shared/process/command-line.ts";
import { SOFTWARE_VERSION, softwareVersionOf } from "../../shared/protocol/version.ts";

test("servers report the version of package.json", () => {
  expect(SOFTWARE_VERSION).toBe(ownVersion());
});

test("an error, or the hello of 0.8.0, is not taken for 0.9.0", () => {
  const answers = [{ status: "error" }, { status: "ok", revision: 5 }, { status: "ok", revision: 6 }];
  expect(answers.map(softwareVersionOf)).toEqual([null, null, "0.9.0"]);
});
