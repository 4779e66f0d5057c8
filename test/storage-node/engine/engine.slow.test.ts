// Runs test/contract/engine.ts for both engines.
import { expect, onTestFinished, test } from "vitest";
import { engineContract, randomHistory } from "../../contract/engine.ts";
import { simulateThresholds, switchOff } from "../../simulation/mutants/switches.ts";
import { constantId } from "../../simulation/mutants/thresholds.ts";
import { DiskHarness, MemoryHarness } from "../../support/engine/harness.ts";
import { SEED } from "../../support/seed.ts";

engineContract("memory", () => Promise.resolve(new MemoryHarness()));
engineContract("disk", () => DiskHarness.open());

/** With pages so short that a filter is built from several. */
async function historyWithout(...rules: string[]): Promise<void> {
  const harness = await DiskHarness.open();
  onTestFinished(async () => {
    switchOff([]);
    simulateThresholds();
    await harness.dispose();
  });
  switchOff(rules);
  simulateThresholds({ [constantId("storage-node/engine/prefix-filters.ts", "PAGE_KEYS")]: 2 });
  await randomHistory(harness, SEED);
}

test("no scan of a random history misses a key if filters are built from short pages", async () => {
  await expect(historyWithout()).resolves.toBeUndefined();
});

test.each(["N15", "N15-engine", "N15-tombstones", "N15-pages"])("a random history finds the bug %s", async (rule) => {
  await expect(historyWithout(rule)).rejects.toThrow("differs from the model");
});
