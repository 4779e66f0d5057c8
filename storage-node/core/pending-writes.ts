// Writes that are appended to the log but not durable yet. New writes of the same key are compared
// with them.
//
// Entries are not deleted one by one: in a long-lived `Map` with heavy churn, V8 keeps old tables
// reachable, and garbage collection gets slow. There are two generations instead, and the older one
// is dropped as a whole once all of it is durable.
import { valueWeight, type WireValue } from "../../shared/model/record.ts";
import type { WriteRecord } from "../engine/engine.ts";

/** The same object is the log record and the entry here. */
export interface PendingWrite extends WriteRecord {
  readonly handle: number;
  /** The write is durable when the log has reached this position. */
  position: number;
}

/** Estimated size of a record without its key and value. */
export const RECORD_OVERHEAD_BYTES = 64;

export class PendingWrites {
  #newer = new Map<string, PendingWrite>();
  #older = new Map<string, PendingWrite>();
  /** When this position is durable, the older map can be dropped. */
  #olderUntil = 0;
  /** In the order of the log. */
  #queue: PendingWrite[] = [];
  #bytes = 0;
  #appended = 0;
  #durable = 0;

  get count(): number {
    return this.#queue.length;
  }

  /** Approximate. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The newest write of a key that is not durable yet. */
  find(key: string): PendingWrite | undefined {
    const found = this.#newer.get(key) ?? this.#older.get(key);
    return found && found.position > this.#durable ? found : undefined;
  }

  /** @param write Its position must not be lower than that of any other. */
  add(write: PendingWrite): void {
    this.#newer.set(write.key, write);
    this.#queue.push(write);
    this.#bytes += pendingBytesOf(write.key, write.record.value);
    this.#appended = write.position;
  }

  becameDurable(position: number): void {
    this.#durable = position;
    let durableCount = 0;
    for (const write of this.#queue) {
      if (write.position > position) break;
      this.#bytes -= pendingBytesOf(write.key, write.record.value);
      durableCount++;
    }
    if (durableCount > 0) this.#queue = this.#queue.slice(durableCount);
    if (position >= this.#olderUntil) this.#rotate();
  }

  #rotate(): void {
    const allDurable = this.#appended <= this.#durable;
    this.#older = allDurable ? new Map() : this.#newer;
    this.#olderUntil = this.#appended;
    this.#newer = new Map();
  }
}

/** Approximate size of a write while it waits. */
export function pendingBytesOf(key: string, value: WireValue | null): number {
  return RECORD_OVERHEAD_BYTES + key.length + valueWeight(value);
}
