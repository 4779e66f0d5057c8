// Writes the keys of a backup straight to the engine of a new store, which does not run.
//
// This is the only place besides a leader that issues versions. That is safe because the node first
// promises their epoch, so no leader is ever elected in it.

import { assert } from "../../../shared/assert.ts";
import { KvError } from "../../../shared/errors.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { valueWeight, type Version, type WireValue } from "../../../shared/model/record.ts";
import { sleep } from "../../../shared/process/timers.ts";
import { type DiskEngine, openDiskEngine } from "../disk-engine.ts";
import { ENGINE_LIMITS, type EngineLimits } from "../engine.ts";
import { checkpointAndClose } from "./offline.ts";

const POLL_MS = 1;

interface NewKey {
  readonly key: string;
  readonly value: WireValue;
  readonly expiresAt?: number;
}

export interface Filling {
  /** Of the only node of its cluster. */
  readonly directory: string;
  readonly limits: EngineLimits;
  /** Of the versions. It must be higher than any that the node has seen. */
  readonly epoch: number;
  /** One is read while the one before it goes to the log. */
  readonly batches: AsyncIterable<readonly NewKey[]>;
}

/** @throws KvError DISK_FULL, the failure of the engine, or what `batches` throws */
export async function fillDirectory({ directory, limits, epoch, batches }: Filling): Promise<void> {
  let failure: Error | undefined;
  const events = { durable: () => {}, failed: (error: Error) => void (failure = error) };
  // A small map would be replaced several times, and each old one stays resident (table/map.ts).
  const baseLimits = { ...limits, mapBytes: ENGINE_LIMITS.mapBytes };
  const engine = await openDiskEngine({ directory, events, baseLimits });
  try {
    engine.hurry();
    const isWhole = (await appendAll(engine, epoch, batches)) && (await checkpointAndClose(engine));
    if (!isWhole) throw failure ?? whyStopped(engine);
  } finally {
    await engine.abandon();
  }
}

/** @returns false if the engine has stopped taking puts */
async function appendAll(engine: DiskEngine, epoch: number, batches: Filling["batches"]): Promise<boolean> {
  const { identity, voter } = engine.recovered;
  assert(identity.seed !== undefined && voter !== undefined && voter.owner !== "", "the store has had its first start");
  engine.append([
    { type: "fence", group: 0, epoch },
    { type: "promise", epoch, owner: voter.owner },
  ]);
  const takes = (value: WireValue): boolean =>
    engine.isOpen && !engine.isFrozen && engine.admissionOf(value) === "puts";
  let count = 0;
  for await (const batch of batches) {
    // The engine only learns of a full disk by writing, so the keys must not run far ahead.
    while (engine.isWriting && takes("")) await sleep(POLL_MS);
    for (const { key, value, expiresAt = 0 } of batch) {
      while (takes(value) && !engine.accepts(key.length + valueWeight(value))) await sleep(POLL_MS);
      if (!takes(value)) return false;
      const version: Version = [epoch, ++count];
      const record = { version, origin: version, value, operation: "", expiresAt };
      engine.append([{ type: "write", slot: slotOf(key, identity.seed), key, record }]);
    }
  }
  return true;
}

function whyStopped({ isFrozen, damage }: DiskEngine): KvError {
  return isFrozen
    ? new KvError("DAMAGED", `the new table is damaged: ${damage?.text}; check the disk`)
    : new KvError("DISK_FULL", "the disk is full, so nothing was restored; free some space");
}
