// Transactions of 2 MiB during a rolling upgrade from the previous release.
import { onTestFinished, test } from "vitest";
import { commitPairs, expectCommitted, largestPairs, widestPairs } from "../../support/large-transactions.ts";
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

// Each write has read its key, so its record also has the origin that it replaces (C21).
test.skipIf(!hasReleases()).for(["this", "the previous"])(
  "the largest record commits at a node of %s release, with the leaders of both in turn",
  async (release) => {
    const old = buildRelease(PREVIOUS_RELEASE);
    const doors = await Doors.start({ nodes: 1, ...(release !== "this" && { build: old }) });
    onTestFinished(() => doors.close());
    const { cluster, kv } = doors;
    const pairs = widestPairs("wide~", "control characters");
    await commitPairs(kv, pairs);
    for (const build of [undefined, old, undefined]) {
      await cluster.killCoordinator();
      cluster.build = build;
      await cluster.startCoordinator();
      await expectCommitted(kv, pairs);
      await pairs.reduce((atomic, [key, value]) => atomic.put(key, value, { ifPresent: true }), kv.atomic()).commit();
    }
    await expectCommitted(kv, pairs);
  },
);
