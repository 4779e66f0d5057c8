// The versions that were sent to watchers lately, so that no watcher sees a key go back: a read that
// is older than a write can end after it (W3).
import { compare, type Version } from "../../../shared/model/record.ts";

const GENERATION_MS = 5_000;

export class RecentVersions {
  #young = new Map<string, Version>();
  #old = new Map<string, Version>();
  #turnedAt = 0;

  /** Whether nothing newer was told of the key. Remembers the version then. */
  isNews(key: string, version: Version): boolean {
    const known = this.#young.get(key) ?? this.#old.get(key);
    if (known && compare(known, version) > 0) return false;
    this.#young.set(key, version);
    return true;
  }

  /**
   * @param readAt When the oldest read that still runs has begun. It may not know later versions.
   */
  turn(now: number, readAt: number): void {
    if (now - this.#turnedAt < GENERATION_MS || readAt < this.#turnedAt) return;
    this.#turnedAt = now;
    this.#old = this.#young;
    this.#young = new Map();
  }
}
