import { expect, onTestFinished, test } from "vitest";
import { value, write } from "../../contract/engine-fixtures.ts";
import { DiskHarness } from "./harness.ts";

test("a harness waits for new records, but not for those that its directory already had", async () => {
  const first = await DiskHarness.open();
  await first.settled(first.engine.append([write("apple", value(1))]));
  await first.close();
  const second = await DiskHarness.open({ directory: first.directory });
  onTestFinished(() => second.dispose());

  await second.settled(second.engine.append([]));
  expect(second.reports).toEqual([]);
  await second.settled(second.engine.append([write("pear", value(2))]));
  expect(second.reports).toEqual([2]);
});
