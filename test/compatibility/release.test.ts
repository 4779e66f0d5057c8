// Runs the program on the previous release. With `--update`, this rewrites the record.
import { expect } from "vitest";
import { longTest } from "../support/long.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../support/processes/release.ts";
import { RECORD_FILE, recordOf } from "./record.ts";
import { Program, programHash } from "./run.ts";

longTest("the record has the answers of the previous release", async ({ skip }) => {
  skip(!hasReleases());
  using program = new Program();
  const origin = { release: PREVIOUS_RELEASE, program: programHash() };
  await expect(recordOf(origin, await program.run(buildRelease(PREVIOUS_RELEASE)))).toMatchFileSnapshot(RECORD_FILE);
});
