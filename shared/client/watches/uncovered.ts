// Checks the changes that a watch has delivered beyond its last cursor. If the cluster goes back to
// older data, that cursor may still be valid, so the leader cannot notice their loss (W13).
import { createHash } from "node:crypto";
import type { WatchedChange } from "../../protocol/client-messages.ts";

/** A slow loop may get no cursor for long. With more keys, a disconnect costs it a full listing. */
const UNCOVERED_KEYS_MAX = 10_000;

export class UncoveredChanges {
  /** By key, with a digest of the value if the change came after a disconnect. */
  readonly #digests = new Map<string, string | undefined>();
  /** The keys that the catch-up has yet to repeat. Undefined before the first disconnect. */
  #awaited: Set<string> | undefined;
  #wasFull = false;

  /** Only conclusive at the next cursor. */
  get mayBeLost(): boolean {
    return this.#wasFull || (this.#awaited?.size ?? 0) > 0;
  }

  disconnected(): void {
    this.#awaited = new Set(this.#digests.keys());
    this.#wasFull = this.#digests.size >= UNCOVERED_KEYS_MAX;
  }

  /** @returns whether the key is known to have had another value, perhaps under the same version */
  add({ key, value }: WatchedChange): boolean {
    if (this.#digests.size >= UNCOVERED_KEYS_MAX && !this.#digests.has(key)) return false;
    const before = this.#digests.get(key);
    // Only a version of a later epoch than the cursor's can be issued twice unnoticed (W7).
    const digest = this.#awaited && createHash("sha256").update(JSON.stringify(value)).digest("base64");
    this.#digests.set(key, digest);
    this.#awaited?.delete(key);
    return before !== undefined && before !== digest;
  }
}
