// What a store does about damage, beside what its node does. It has one copy, so no voter knows
// how long its log was (N11). It records that when it opens and when it closes, outside the node's
// directory, so that what happens to the log does not happen to the record.

import path from "node:path";
import { OLD_POSITION_FILE, POSITION_FILE } from "../../shared/process/data-directory.ts";
import { salvageAdvice } from "../../storage-node/engine/directory/errors.ts";
import { positionRecord, type PositionSource } from "../../storage-node/engine/directory/position-file.ts";
import { replaceFile } from "../server/state-files.ts";

/** @param node The node's directory. */
export function formatIsMissing(node: string): string {
  return `${path.join(node, "format.json")} is missing. ${salvageAdvice(node)}`;
}

/** @throws an error of the system */
export function recordPosition(node: string, engine: PositionSource): void {
  replaceFile(path.join(node, "..", POSITION_FILE), positionRecord(engine));
}

export function positionFilesOf(node: string): string[] {
  return [POSITION_FILE, OLD_POSITION_FILE].map((name) => path.join(node, "..", name));
}

/** Recovers a closed store's node, and closes it again. @throws what `openParts` throws */
export async function checkNode(directory: string): Promise<void> {
  // Not imported above, because each command of the shell would load LMDB.
  const { openParts } = await import("../../storage-node/engine/directory/data-directory.ts");
  const events = { durable: (): void => {}, failed: (): void => {} };
  const { table, lock } = await openParts({ directory, events, positionFiles: positionFilesOf(directory) });
  try {
    await table.close();
  } finally {
    await lock.release();
  }
}
