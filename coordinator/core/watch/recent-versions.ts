// Remembers the versions recently sent to watchers, so that no watcher sees a key go backwards: a
// catch-up read can finish after a newer write was published (W3).
import { compare, type Version } from "../../../shared/model/record.ts";

const GENERATION_MS = 5_000;

export class RecentVersions {
  #young = new Map<string, Version>();
  #old = new Map<string, Version>();
  #rotatedAt = 0;

  /** False if a newer version of the key was sent. Otherwise records this one. */
  admit(key: string, version: Version): boolean {
    const known = this.#young.get(key) ?? this.#old.get(key);
    if (known && compare(known, version) > 0) return false;
    this.#young.set(key, version);
    return true;
  }

  /** @param readAt When the oldest read in flight began. It may have missed later versions. */
  rotate(now: number, readAt: number): void {
    if (now - this.#rotatedAt < GENERATION_MS || readAt < this.#rotatedAt) return;
    this.#rotatedAt = now;
    this.#old = this.#young;
    this.#young = new Map();
  }
}
