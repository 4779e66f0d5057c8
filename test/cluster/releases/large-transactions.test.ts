// Transactions of 2 MiB during a rolling upgrade from the previous release.
import { onTestFinished } from "vitest";
import { commitPairs, expectCommitted, largestPairs } from "../../support/large-transactions.ts";
import { longTest } from "../../support/long.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { Doors } from "../../support/value-paths.ts";

longTest(
  "its leader and its node take the largest transaction, and its coordinator takes over after one",
  async ({ skip }) => {
    skip(!hasReleases());
    const doors = await Doors.start({ nodes: 1, build: buildRelease(PREVIOUS_RELEASE) });
    onTestFinished(() => doors.close());
    const { cluster, kv } = doors;
    const restartAs = async (build: string | undefined): Promise<void> => {
      await cluster.killCoordinator();
      cluster.build = build;
      await cluster.startCoordinator();
      await kv.put("connected", "");
    };
    const first = largestPairs("first~", "control characters");
    await commitPairs(kv, first);
    await expectCommitted(kv, first);
    await restartAs(undefined);
    const worst = largestPairs("worst~", "control characters");
    await commitPairs(kv, worst);
    await expectCommitted(kv, worst);
    const last = largestPairs("last~", "invalid UTF-8");
    await commitPairs(kv, last);
    await restartAs(buildRelease(PREVIOUS_RELEASE));
    await expectCommitted(kv, last);
  },
);
