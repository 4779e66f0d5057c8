// Runs the program on earlier releases. With `--update`, this rewrites the records.
import { expect } from "vitest";
import { longTest } from "../support/long.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../support/processes/release.ts";
import { NETWORK_RELEASES, networkRecordFile, RECORD_FILE, recordOf } from "./record.ts";
import { Program, programHash } from "./run.ts";

longTest("the record has the answers of the previous release", async ({ skip }) => {
  skip(!hasReleases());
  using program = new Program();
  const origin = { release: PREVIOUS_RELEASE, program: programHash() };
  await expect(recordOf(origin, await program.run(buildRelease(PREVIOUS_RELEASE)))).toMatchFileSnapshot(RECORD_FILE);
});

for (const release of NETWORK_RELEASES)
  longTest(`the record has the round trips of ${release}`, async ({ skip }) => {
    skip(!hasReleases());
    using program = new Program();
    const { answers } = await program.run(buildRelease(release), "network");
    const record = recordOf({ release, program: programHash("network") }, { offered: [], answers });
    await expect(record).toMatchFileSnapshot(networkRecordFile(release));
  });
