// Turns the states of keys into the lines that watchers get.
//
// It remembers the versions recently sent, so that no watcher sees a key go backwards: a catch-up
// read can finish after a newer write was published (W3).
import { BATCH_LINE_BYTES } from "../../../shared/limits.ts";
import { compare, format, highest, valueWeight, type Version, ZERO } from "../../../shared/model/record.ts";
import type { WatchedChange } from "../../../shared/protocol/client-messages.ts";
import { lifetimeOf } from "../sequencer/apply-update.ts";
import type { Epoch } from "../epoch.ts";
import type { ReadOutcome } from "../sequencer/operation.ts";

/** The latest state of a key. Without a value, it is absent. */
export interface KeyState extends Omit<Extract<ReadOutcome, { readonly type: "value" }>, "type" | "stale"> {
  readonly key: string;
  /** The version of a published write. It is above the origin if a value was written again (C6). */
  readonly writtenAs?: Version;
}

interface Sent {
  readonly origin: Version;
  readonly writtenAs: Version;
}

export interface ChangesLine {
  readonly changes: WatchedChange[];
}

export class ChangeLines {
  readonly #epoch: Epoch;
  #young = new Map<string, Sent>();
  #old = new Map<string, Sent>();
  #generation = 0;
  /** The reads in flight, oldest first. Each may have missed the versions after its start. */
  readonly #reads = new Set<{ readonly generation: number }>();

  constructor(epoch: Epoch) {
    this.#epoch = epoch;
  }

  /**
   * Skips states that are older than one already sent.
   * @param lostUpTo Writes up to this version do not count, as their copies may be given up (W4).
   */
  of(states: Iterable<KeyState>, lostUpTo: Version = ZERO): ChangesLine[] {
    const time = this.#epoch.time();
    const lines: ChangesLine[] = [];
    let bytes = Infinity;
    for (const { key, value, origin, expiresAt, writtenAs = origin } of states) {
      if (!this.#admit(key, { origin, writtenAs }, lostUpTo)) continue; // W3
      const weight = key.length + valueWeight(value);
      if (bytes + weight > BATCH_LINE_BYTES) {
        lines.push({ changes: [] });
        bytes = 0;
      }
      bytes += weight;
      const lifetime = value === null ? undefined : lifetimeOf({ expiresAt }, time);
      lines.at(-1)?.changes.push({ key, value, version: format(origin), ...lifetime });
    }
    return lines;
  }

  /** @returns a function to call once the lines for what was read are made */
  readBegan(): () => void {
    const read = { generation: this.#generation };
    this.#reads.add(read);
    return () => void this.#reads.delete(read);
  }

  /** Forgets the versions that no read in flight can have missed. */
  rotate(): void {
    const [oldest] = this.#reads;
    if (oldest && oldest.generation < this.#generation) return;
    this.#generation++;
    this.#old = this.#young;
    this.#young = new Map();
  }

  /** False if a newer version of the key was sent. Otherwise records this one. */
  #admit(key: string, { origin, writtenAs }: Sent, lostUpTo: Version): boolean {
    const known = this.#young.get(key) ?? this.#old.get(key);
    if (known && compare(known.origin, origin) > 0 && compare(known.writtenAs, lostUpTo) > 0) return false;
    this.#young.set(key, { origin, writtenAs: highest(writtenAs, known?.writtenAs ?? ZERO) });
    return true;
  }
}
