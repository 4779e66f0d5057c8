// Detects that a store has lost the end of its log, and words errors about damage for one copy.
//
// A log that is cut short or deleted looks like a shorter one. In a cluster, the voters know how
// long it was (N11). A store has no other voter, so it records the position in a file, when it
// opens and when it closes. That is a lower bound: only durable records count, and a log never
// shrinks. So a file that is outdated, damaged or missing can miss a loss, but never invents one.

import path from "node:path";
import { fieldsInFile, OLD_POSITION_FILE, POSITION_FILE } from "../../shared/process/data-directory.ts";
import { type CheckLog, DamagedLogError } from "../../storage-node/engine/wal/recovery.ts";
import { replaceFile } from "../server/state-files.ts";

export const RESTORE = "Restore the store from a backup";
/** From here to their end, a node's errors advise on what to do in a cluster. */
const NODE_ADVICE =
  /(?:Restore this file|Acknowledged writes may be missing|(?:Or s|S|s)tart the node with an empty data directory).*$/s;

/** A node advises to start empty and copy from other replicas. Here that would lose everything. */
export function causeOf(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).replace(NODE_ADVICE, RESTORE);
}

/**
 * @param node The node's directory.
 * @param position The number of its log's records that are durable.
 * @throws an error of the system
 */
export function recordPosition(node: string, position: number): void {
  replaceFile(beside(node, POSITION_FILE), { format: 1, incarnation: incarnationOf(node), position });
}

/** Refuses a log that ends before the recorded position. @param node The node's directory. */
export function logCheck(node: string): CheckLog {
  return ({ position, lacksCheckpointBatch }) => {
    const showsLoss = (file: string): boolean => {
      const { format, incarnation, position: recorded } = fieldsInFile(file);
      // A cluster may have rebuilt the node since then, with a new log.
      if (format !== 1 || typeof recorded !== "number" || incarnation !== incarnationOf(node)) return false;
      return position < recorded || lacksCheckpointBatch;
    };
    const files = [POSITION_FILE, OLD_POSITION_FILE].map((name) => beside(node, name)).filter(showsLoss);
    if (files.length === 0) return;
    const text = `confirmed writes are lost, because a file ${path.join(node, "log-*")} is missing or damaged`;
    throw new DamagedLogError(`${text}. ${RESTORE}. To continue without those writes, delete ${files.join(" and ")}`);
  };
}

/** Recovers a closed store's node, and closes it again. @throws what `openParts` throws */
export async function checkNode(directory: string): Promise<void> {
  // Not imported above, because each command of the shell would load LMDB.
  const { openParts } = await import("../../storage-node/engine/directory/data-directory.ts");
  const events = { durable: (): void => {}, failed: (): void => {} };
  const { table, lock } = await openParts({ directory, events, checkLog: logCheck(directory) });
  try {
    await table.close();
  } finally {
    await lock.release();
  }
}

/** Outside the node's directory, so that what happens to the log does not happen to it. */
function beside(node: string, name: string): string {
  return path.join(path.dirname(node), name);
}

function incarnationOf(node: string): unknown {
  return fieldsInFile(path.join(node, "format.json"))["incarnation"];
}
