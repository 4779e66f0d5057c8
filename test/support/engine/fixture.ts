// The records in the data directories that earlier releases wrote (test/fixtures):
//
//   data-format-1         has no index of tombstones, and no value expires
//   data-format-1-expiry  has both, under the same format number
//   data-format-2         has the same records; older programs refuse it
//   data-format-3         has the same records, written by a1b35d9
//
// This command makes a fixture. Run it once, in a clone of the release, because only a directory of
// the old program can show that it still opens:
//   npx tsc && node dist/test/support/engine/fixture.js test/fixtures/data-format-4
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { ClusterId, Incarnation, NodeId, OwnerId } from "../../../shared/model/record.ts";
import { openDiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { LOCK_FILE } from "../../../shared/process/directory-lock.ts";
import type { WalRecord } from "../../../storage-node/engine/engine.ts";

const IDENTITY = {
  incarnation: "0a0b0c0d-0000-4000-8000-000000000001" as Incarnation,
  cluster: "cluster" as ClusterId,
  id: "node-1" as NodeId,
  seed: 7,
};

function put(n: number, expires: boolean): WalRecord {
  const value =
    n % 7 === 0 ? null : n % 5 === 0 ? { base64: Buffer.alloc(20, n).toString("base64") } : `value ${n} ü🍎`;
  const expiresAt = expires && value !== null && n % 3 === 0 ? 2_000_000_000_000 + n : 0;
  return {
    type: "write",
    slot: n % 4,
    key: `key ${n % 80}`,
    record: { version: [2, n], origin: [1, n], value, operation: n % 2 ? `op-${n}` : "", expiresAt },
  };
}

export interface FixtureRecords {
  /** The first records, which a checkpoint has written to the table. */
  readonly table: readonly WalRecord[];
  /** Later ones, which are only in the log. */
  readonly log: readonly WalRecord[];
}

/** @param expires Whether some of the values expire. */
export function fixtureRecords(expires: boolean): FixtureRecords {
  return {
    table: [
      { type: "identity", identity: IDENTITY },
      { type: "fence", group: 0, epoch: 2 },
      { type: "role", slots: [0, 1, 2, 3], role: "member", stamp: [1, 1], wipe: false },
      { type: "purge", slot: 1, upTo: [2, 3] },
      { type: "promise", epoch: 2, owner: "owner" as OwnerId },
      { type: "accept", ballot: [2, 1], state: '{"slots":"…"}' },
      ...Array.from({ length: 120 }, (_, n) => put(n + 1, expires)),
    ],
    log: [
      ...Array.from({ length: 40 }, (_, n) => put(n + 121, expires)),
      { type: "remove", slot: 0, keys: ["key 4", "key 8"] },
      { type: "stamp", slots: [0, 1], stamp: [2, 5] },
      { type: "role", slots: [3], role: "incoming", stamp: [2, 6], wipe: true },
      { type: "copied", slots: [3], stamp: [2, 6] },
    ],
  };
}

async function make(directory: string): Promise<void> {
  let durable = 0;
  const limits = {
    segmentBytesFirst: 16 * 1024,
    segmentBytesMax: 16 * 1024,
    batchBytesMax: 8 * 1024,
    freeBytesMin: 0,
    mapBytes: 2 ** 30,
  };
  const failed = (error: Error): never => {
    throw error;
  };
  const engine = await openDiskEngine({
    directory,
    limits,
    events: { durable: (position) => (durable = position), failed },
  });
  const { table, log } = fixtureRecords(true);
  engine.append(table);
  await engine.checkpoint();
  const end = engine.append(log);
  while (durable < end) await new Promise((resolve) => setTimeout(resolve, 1));
  await engine.crash();
  for (const name of [LOCK_FILE, "table/lock.mdb"]) await rm(join(directory, name), { force: true });
}

const [, script, target] = process.argv;
if (script?.endsWith("engine/fixture.js") && target) await make(target);
