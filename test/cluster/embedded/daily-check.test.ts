// The daily check of the table runs after `open` has resolved, also in a program that ends at once.
import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, test, vi } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { compactDirectory } from "../../../storage-node/engine/directory/offline.ts";
import { DiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { TableCheck } from "../../../storage-node/engine/table/check.ts";
import { textOf } from "../../coordinator/embedded/folders.ts";
import { variants } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { runApplication, startApplication } from "./applications.ts";
import { flipBitIn } from "../../support/engine/table-damage.ts";

useOwnFolders();
afterEach(() => void vi.restoreAllMocks());

const node = (): string => path.join(folder, "data", "up", "A");
const scrubFile = (): string => path.join(node(), "table", "scrub");
const makeCheckDue = (): void => fs.rmSync(scrubFile());
const hasChecked = (): boolean => "finishedAt" in JSON.parse(fs.readFileSync(scrubFile(), "utf8"));
const logFiles = (): number => fs.readdirSync(node()).filter((name) => name.startsWith("log-")).length;

const opened = (): ReturnType<typeof open> => open(path.join(folder, "data"), PATIENT);
const runBriefly = (ending: string): Promise<string> => runApplication(`await (await open()).put("b", ""); ${ending}`);

async function fillTable(): Promise<void> {
  const kv = await opened();
  await kv.put("a", "value");
  await kv.close();
  await compactDirectory(node(), { salvage: false, progress: () => {} });
  makeCheckDue();
}

test("open, reads and writes do not wait for the check, but close does", async () => {
  await fillTable();
  let isHeld = true;
  // Only the pass has a cursor. A read checks its own slot without one.
  vi.spyOn(TableCheck.prototype, "slot").mockImplementation(function* (_slot, cursor) {
    for (;;) {
      if (!isHeld || !cursor) return [];
      yield;
    }
  });
  const kv = await opened();
  await kv.put("b", "new");
  expect([await textOf(kv, "a"), await textOf(kv, "b")]).toEqual(["value", "new"]);
  isHeld = false;
  await kv.close();
  expect(hasChecked()).toBe(true);
});

test.each([4_000, 6_000])("a damaged key in a partition of %i never reads as absent", async (length) => {
  const filled = await opened();
  await filled.putMany(Array.from({ length }, (_, n) => [`p~${n}.`, "value"] as const));
  await filled.close();
  await fillTable();
  flipBitIn(node(), "p~999.");
  vi.spyOn(process, "emitWarning").mockReturnValue();
  await using kv = await opened();
  await expect(kv.get("p~999.")).rejects.toMatchObject({ code: "DAMAGED" });
});

test("a program that ends without close finishes the check, and the checkpoint that is due", async () => {
  await fillTable();
  const starts = vi.spyOn(DiskEngine.prototype, "dailyCheck");
  for (let files = 0; files < 7;) {
    await using _ = await opened();
    files = (starts.mock.contexts.at(-1) as DiskEngine).logFiles;
  }
  makeCheckDue();
  await runBriefly("");
  expect([hasChecked(), logFiles() < 4]).toEqual([true, true]);
});

const KILL = 'process.kill(process.pid, "SIGKILL");';

test.each(variants([KILL], [KILL, "process.exit();"]))(
  "if programs end before their check and their checkpoint, a start waits for both: %s",
  async (ending) => {
    await fillTable();
    const checked: boolean[] = [];
    for (let before = 0; logFiles() >= before;) {
      before = logFiles();
      expect(before).toBeLessThan(19);
      await startApplication(`await (await open()).increment("runs"); ${ending}`).ended;
      checked.push(hasChecked());
      makeCheckDue();
    }
    // A run can end just after its checkpoint has committed. The next one then deletes the log.
    expect(checked.slice(-2)).toContain(true);
    await using kv = await opened();
    expect(await textOf(kv, "runs")).toBe(String(checked.length));
  },
);
