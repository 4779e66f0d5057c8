// The search for one key in random backup folders. The true history is the oracle.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import fc from "fast-check";
import { expect, test, vi } from "vitest";
import { FolderReader } from "../../../coordinator/backup/folder/reader.ts";
import { keyAt, lastSaved, type SavedKey } from "../../../coordinator/backup/folder/saved-key.ts";
import { histories, type TrueMark, writeHistory } from "./backup-folders.ts";

function savedAt(mark: TrueMark | undefined, key: string): SavedKey | undefined {
  const entry = mark?.state.get(key);
  if (!mark || !entry) return undefined;
  return { entry: { key, ...entry }, mark: { at: new Date(mark.at).toISOString(), cursor: mark.cursor } } as SavedKey;
}

test("a key is found as each mark has it, and else at the last mark that has it", async ({ onTestFinished }) => {
  const parent = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-saved-key-"));
  vi.useFakeTimers({ toFake: ["Date"] });
  onTestFinished(() => {
    vi.useRealTimers();
    fs.rmSync(parent, { recursive: true });
  });
  const property = fc.asyncProperty(histories, async (history) => {
    const reader = new FolderReader(fs.mkdtempSync(path.join(parent, "backup-")));
    const marks = await writeHistory(reader.folder, history);
    for (const key of ["a", "b", "c", "d", "鍵🔑", '{"at":"']) {
      const last = marks.findLast(({ state }) => state.has(key));
      expect(await lastSaved(reader, key)).toEqual(savedAt(last, key));
    }
    for (const mark of marks) expect(await keyAt(reader, "a", mark.at)).toEqual(savedAt(mark, "a"));
  });
  await fc.assert(property, { numRuns: 50 });
});
