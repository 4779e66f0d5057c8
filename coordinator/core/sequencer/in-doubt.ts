// Tracks the writes of a slot that are in doubt (C5): sent, but no quorum is known to have them.
// They may still arrive at a replica at any time. Before an update or a repair of such a key, the
// write is sent again until a quorum has it.
//
// Only the newest write of each key is kept. Nothing expires. When there are too many in all slots,
// the leader starts a new epoch, which fences every write that is still in flight.
import { IN_DOUBT_BYTES_MAX, IN_DOUBT_MAX } from "../../../shared/limits.ts";
import type { WriteOp } from "../../../shared/protocol/node-messages.ts";
import { compare, equal, type Version, weightOf } from "../../../shared/model/record.ts";
import { SettledVersions, type WriteGroup } from "./settled-versions.ts";

/** The writes in doubt of all slots together. */
export class InDoubtTotals {
  readonly versions = new SettledVersions();
  /**
   * Values that a cutover has written again (M3). Only their bytes count towards the limits, also
   * after an abort: a new epoch would begin the same cutover again, and interrupt the repair.
   */
  readonly rewrites = new WeakSet<WriteOp>();
  /** How many of them are in doubt. */
  rewriteCount = 0;
  #count = 0;
  #bytes = 0;

  get count(): number {
    return this.#count;
  }

  get isOverLimit(): boolean {
    return this.#count - this.rewriteCount > IN_DOUBT_MAX || this.#bytes > IN_DOUBT_BYTES_MAX;
  }

  add(write: WriteOp): void {
    this.#count++;
    if (this.rewrites.has(write)) this.rewriteCount++;
    this.#bytes += weight(write);
  }

  remove(write: WriteOp): void {
    this.#count--;
    if (this.rewrites.has(write)) this.rewriteCount--;
    this.#bytes -= weight(write);
  }
}

interface Doubt {
  readonly write: WriteOp;
  /** Of the oldest write of this key that is not settled. */
  readonly group: WriteGroup;
  /** The version of that write. */
  readonly oldest: Version;
}

export class InDoubt {
  readonly #totals: InDoubtTotals;
  /** By key. Most slots never have any. */
  #doubts: Map<string, Doubt> | undefined;

  constructor(totals: InDoubtTotals) {
    this.#totals = totals;
  }

  get(key: string): WriteOp | undefined {
    return this.#doubts?.get(key)?.write;
  }

  /** Whether this version may be one of the key's writes in doubt. */
  includes(key: string, version: Version): boolean {
    const known = this.#doubts?.get(key);
    return known !== undefined && compare(known.oldest, version) <= 0 && compare(version, known.write.version) <= 0;
  }

  get isEmpty(): boolean {
    return !this.#doubts || this.#doubts.size === 0;
  }

  all(): WriteOp[] {
    return [...(this.#doubts?.values() ?? [])].map(({ write }) => write);
  }

  /** @param group What the write got when it was sent */
  add(write: WriteOp, group: WriteGroup): void {
    const { versions } = this.#totals;
    const known = this.#doubts?.get(write.key);
    if (!known) {
      (this.#doubts ??= new Map()).set(write.key, { write, group, oldest: write.version });
      return this.#totals.add(write);
    }
    // All writes of the key are settled together, with the newest one.
    const [older, newer] = known.group.after <= group.after ? [known.group, group] : [group, known.group];
    versions.settled(newer);
    const newest = compare(known.write.version, write.version) >= 0 ? known.write : write;
    const oldest = compare(known.oldest, write.version) <= 0 ? known.oldest : write.version;
    this.#totals.remove(known.write);
    this.#totals.add(newest);
    this.#doubts?.set(write.key, { write: newest, group: older, oldest });
  }

  /**
   * A quorum has this version, so it and all older ones are no longer in doubt.
   * @returns whether this very version was in doubt
   */
  stored(key: string, version: Version): boolean {
    const known = this.#doubts?.get(key);
    if (!known || compare(known.write.version, version) > 0) return false;
    this.#doubts?.delete(key);
    this.#totals.remove(known.write);
    this.#totals.versions.settled(known.group);
    return equal(known.write.version, version);
  }
}

/** Estimated memory of one write, in bytes. */
function weight(write: WriteOp): number {
  return 200 + write.key.length + weightOf(write);
}
