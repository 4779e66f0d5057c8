// Transactions of 2 MiB during a rolling upgrade from the previous release.
import { afterAll, beforeAll, describe, test } from "vitest";
import { commitPairs, expectCommitted, largestPairs } from "../../support/large-transactions.ts";
import { longTest } from "../../support/long.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { Doors } from "../../support/value-paths.ts";

describe.skipIf(!hasReleases())("beside the previous release", () => {
  let doors: Doors;
  beforeAll(async () => {
    doors = await Doors.start({ nodes: 1, build: buildRelease(PREVIOUS_RELEASE) });
  });
  afterAll(() => doors.close());

  test("its leader takes the largest transaction", async () => {
    const pairs = largestPairs("first~", "control characters");
    await commitPairs(doors.kv, pairs);
    await expectCommitted(doors.kv, pairs);
  });

  longTest("its node stores the longest journal, and its coordinator takes over after a large one", async () => {
    const { cluster, kv } = doors;
    const restartAs = async (build: string | undefined): Promise<void> => {
      await cluster.killCoordinator();
      cluster.build = build;
      await cluster.startCoordinator();
      await kv.put("connected", "");
    };
    await restartAs(undefined);
    const worst = largestPairs("worst~", "control characters");
    await commitPairs(kv, worst);
    await expectCommitted(kv, worst);
    const last = largestPairs("last~", "invalid UTF-8");
    await commitPairs(kv, last);
    await restartAs(buildRelease(PREVIOUS_RELEASE));
    await expectCommitted(kv, last);
  });
});
