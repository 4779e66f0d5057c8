// Random histories for the generators of damaged and full disks: values of all sizes, long keys,
// expiries, deletes and purges.
import { SLOTS } from "../../../shared/limits.ts";
import type { StoredRecord } from "../../../shared/model/record.ts";
import type { WalRecord } from "../../../storage-node/engine/engine.ts";
import { value, write } from "../../contract/engine.ts";
import { until } from "../polling.ts";
import type { DiskHarness } from "./harness.ts";
import { EngineModel } from "./model.ts";

/** Near what a leaf can hold, and near one and two pages. */
const THRESHOLDS = [0, 1_990, 4_030, 8_130];

export class DiskHistory {
  readonly model = new EngineModel();
  /** Those that were ever written. */
  readonly slots = new Set<number>();
  readonly random: () => number;
  #version = 0;

  constructor(random: () => number) {
    this.random = random;
  }

  below(count: number): number {
    return Math.floor(this.random() * count);
  }

  /** Each order of magnitude is as likely as the next. */
  size(max: number): number {
    const near = (THRESHOLDS[this.below(THRESHOLDS.length)] as number) + this.below(60);
    return Math.min(max, this.random() < 0.1 ? near : Math.floor(max ** this.random()));
  }

  /** A third of the keys share three slots, as partitions do. */
  register(number: number): { readonly slot: number; readonly key: string } {
    const slot = number % 3 === 0 ? ([0, 77, SLOTS - 1][(number % 9) / 3] as number) : (number * 7_919) % SLOTS;
    return { slot, key: `key ${number} ${number % 23 === 0 ? "鍵".repeat(number % 300) : ""}` };
  }

  /** @param bytes Null deletes the key. */
  write(number: number, bytes: number | null): WalRecord {
    const { slot, key } = this.register(number);
    const version = ++this.#version;
    const record = value(version, bytes === null ? null : `${version} `.padEnd(bytes, "v"));
    const expiresAt = bytes !== null && this.random() < 0.2 ? 1 + this.below(2 ** 42) : 0;
    return write(key, { ...record, expiresAt }, slot);
  }

  purge(slot: number): WalRecord {
    return { type: "purge", slot, upTo: [1, this.#version] };
  }

  /** Appends the records, and waits until they are durable. */
  async apply(harness: DiskHarness, records: readonly WalRecord[]): Promise<void> {
    let position = 0;
    for (const record of records) {
      if (!harness.engine.accepts(0)) await until("the checkpoint", () => harness.engine.accepts(0));
      position = harness.engine.append([record]);
      this.model.apply(record);
      if (record.type === "write") this.slots.add(record.slot);
    }
    await harness.settled(position);
  }

  *registers(): Iterable<readonly [slot: number, key: string, record: StoredRecord]> {
    for (const slot of this.slots) for (const [key, record] of this.model.registers(slot)) yield [slot, key, record];
  }
}
