// Backups of the store in store.ts, as `holdfast backup` writes them.
import fs from "node:fs";
import path from "node:path";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { OneOffBackup } from "../../../coordinator/backup/one-off.ts";
import { openForCommand } from "../../../coordinator/embedded/for-command.ts";
import { folder } from "./store.ts";

/** @param backups Default: a new folder. */
export async function backUp(
  backups = fs.mkdtempSync(path.join(folder, "backups-")),
): Promise<{ backups: string; at: string }> {
  const store = await openForCommand(path.join(folder, "data", "up"), "backup");
  const sink = new FolderSink(backups, Infinity, () => {});
  try {
    await new OneOffBackup(sink).run(store.finder, () => {});
    return { backups, at: sink.markedAt };
  } finally {
    await sink.close();
    await store.close();
  }
}
