// N15 on a real table: a filter hides neither a key whose name is damaged, nor the error.
import { expect, onTestFinished, test } from "vitest";
import { ZERO } from "../../../../shared/model/record.ts";
import { SLOT, value, write } from "../../../contract/engine-fixtures.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";
import { flipBitIn } from "../../../support/engine/table-damage.ts";

const PREFIX = "user:7:";

async function withKeyInTable(): Promise<DiskHarness> {
  const harness = await DiskHarness.open();
  onTestFinished(() => harness.dispose());
  await harness.settled(harness.engine.append([write(`${PREFIX}name`, value(1))]));
  await harness.compact();
  return harness;
}

/** Whether the slot is still searched after the searches that build a filter. */
function isSearched({ engine }: DiskHarness, prefix: string): boolean {
  return [1, 2, 3].every(() => engine.mayHoldPrefix(SLOT, prefix));
}

test("no filter is built from a key whose name is damaged, even before a scrub has found that", async () => {
  const harness = await withKeyInTable();
  flipBitIn(harness.directory, PREFIX);
  expect(isSearched(harness, PREFIX)).toBe(true);
});

test("a slot that has a filter is searched again once it is damaged, so the scan fails", async () => {
  const harness = await withKeyInTable();
  expect(isSearched(harness, "other:")).toBe(false);
  flipBitIn(harness.directory, PREFIX);
  await harness.engine.verify();
  expect(isSearched(harness, "other:")).toBe(true);
  expect(() => harness.engine.scan(SLOT, { from: "other:", leavesOut: ZERO }, 1)).toThrow("damaged");
});
