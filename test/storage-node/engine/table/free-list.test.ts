// Damage that leaves LMDB's list of free pages well-formed.
import { readFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { verifyDirectory } from "../../../../storage-node/engine/directory/offline.ts";
import { TableFile, isHole, type Item, WORD } from "../../../../storage-node/engine/table/pages.ts";
import { Snapshot } from "../../../../storage-node/engine/table/snapshot.ts";
import { value, write } from "../../../contract/engine.ts";
import { overwriteAt } from "../../../support/engine/any-file.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";
import { tableFile } from "../../../support/engine/table-damage.ts";

test("a page that is listed twice is damage", async () => {
  const harness = await DiskHarness.open();
  onTestFinished(() => harness.dispose());
  await harness.settled(harness.engine.append([write("a", value(1, "1"), 100)]));
  await harness.compact();
  await harness.close();
  const path = tableFile(harness.directory);
  const file = new TableFile(path);
  const newest = [...new Snapshot(file).walk("free", {})].findLast((found): found is Item => !isHole(found)) as Item;
  const record = Buffer.concat([newest.key, newest.value() as Buffer]);
  file.close();
  // After the key and the count, the first page replaces the second.
  const bytes = readFileSync(path);
  for (let at = bytes.indexOf(record); at >= 0; at = bytes.indexOf(record, at + 1))
    overwriteAt(path, at + 3 * WORD, record.subarray(2 * WORD, 3 * WORD));
  const { damage } = await verifyDirectory(harness.directory, { progress: () => {} });
  expect(damage).toMatchObject([{ text: "the list of free pages is damaged" }]);
});
