// Writes keys of an embedded store as one batch of its log (T15). The store has one node and one
// log, and a batch has one checksum. So after a crash all of these keys are there or none, and a
// transaction needs no journal.
//
// The leader calls the node instead of sending a line. It knows at once whether the node has taken
// the batch, and no answer can be lost. So nothing is sent again, and nothing is ever in doubt.
import type { WriteOp } from "../../../shared/protocol/node-messages.ts";
import type { Epoch, PublishedCommit } from "../epoch.ts";
import { buildWrite } from "../sequencer/replicate.ts";

/** Keys and values. A larger write reaches the node in lines, which have backpressure. */
const ONE_BATCH_BYTES_MAX = 64 * 1024;

/** Whether an operation of this size, with keys in these slots, may be one batch now. */
export function fitsOneBatch(epoch: Epoch, bytes: number, slots: Iterable<number>): boolean {
  if (!epoch.ownLog || epoch.ticks.ended || bytes > ONE_BATCH_BYTES_MAX) return false;
  if (epoch.doubts.count > 0) return false; // C5: the call would overtake such a write
  for (const slot of slots) if (epoch.slot(slot).held || !isConfirmed(epoch, slot)) return false;
  return true;
}

/**
 * Whether the node has told this leader that it serves the slot. By then it has fenced earlier
 * leaders, and their writes are durable (N2, N3).
 */
export function isConfirmed(epoch: Epoch, slot: number): boolean {
  const [node] = epoch.slot(slot).members;
  return node !== undefined && epoch.peers.get(node)?.confirmed[slot] === 1;
}

/** The writes of a transaction, under the next version. */
export function writesOf(
  epoch: Epoch,
  after: PublishedCommit["after"],
  operation: string,
  slotOf: (key: string) => number,
): WriteOp[] {
  const version = epoch.nextVersion();
  const writes: WriteOp[] = [];
  for (const [key, { value, expiresAt }] of after)
    writes.push(buildWrite(epoch.slot(slotOf(key)), version, { key, value, operation }, expiresAt));
  return writes;
}

/**
 * The caller keeps the keys locked until `stored`, however long that takes.
 * @param stored Called in a later event, when the batch is durable. It has to publish the writes.
 * @returns false if they were refused, which has no effect
 */
export function writeOneBatch(epoch: Epoch, writes: readonly WriteOp[], stored: () => void): boolean {
  const { ownLog, readCache, doubts, fullDisks } = epoch;
  if (!ownLog || writes.some((write) => fullDisks.refuses(write.slot, write))) return false; // C17
  const position = ownLog.node.append(writes);
  if (position === undefined) return false;
  const group = doubts.versions.began(); // W2
  for (const write of writes) {
    const slot = epoch.slot(write.slot);
    slot.operationBegan();
    slot.writeSent(write.expiresAt !== 0);
    readCache.writeIssued(write);
    epoch.replicas.countCall(slot.members, "writes");
  }
  ownLog.whenDurable(position, writes, () => {
    for (const write of writes) {
      readCache.writeStored(write);
      epoch.noteStored(write.version);
    }
    stored();
    doubts.versions.settled(group);
    for (const { slot } of writes) epoch.slot(slot).operationEnded();
  });
  return true;
}
