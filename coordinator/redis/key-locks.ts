// Keeps the order of one client's pipelined requests on a key, where a request takes several round
// trips. The client library orders all others.
import type { Args } from "./arguments.ts";
import { type DataCommand, keysIn } from "./commands/data-command.ts";

type Command = Pick<DataCommand, "keys" | "writes">;

/**
 * Which later requests wait for a request: `all`, or those with one of its `keys`, or of these only
 * the `writes`. `other batches` is like `keys`, but leaves identical keys to the batcher's order.
 */
export type Exclusion = "all" | "keys" | "writes" | "other batches";

export interface KeyLock {
  readonly keys: ReadonlySet<string>;
  readonly exclusion: Exclusion;
  /** Set for `other batches`. */
  readonly batch: string | undefined;
}

export class KeyLocks {
  /** Those of reads are apart, so that a pipeline of reads compares nothing. */
  readonly #ofReads = new Set<KeyLock>();
  readonly #ofWrites = new Set<KeyLock>();

  /** @param lock The request's own. */
  blocks(command: Command | undefined, args: Args, lock: KeyLock | undefined): boolean {
    const waitsForReads = command?.writes === true && this.#ofReads.size > 0;
    if (command?.keys === undefined || (this.#ofWrites.size === 0 && !waitsForReads)) return false;
    const keys = keysIn(args, command.keys);
    const isInTheWay = (held: KeyLock): boolean =>
      (held.batch === undefined || held.batch !== lock?.batch) && keys.some((key) => held.keys.has(key));
    for (const held of this.#ofWrites) if (isInTheWay(held)) return true;
    if (waitsForReads) for (const held of this.#ofReads) if (isInTheWay(held)) return true;
    return false;
  }

  add(lock: KeyLock): void {
    (lock.exclusion === "writes" ? this.#ofReads : this.#ofWrites).add(lock);
  }

  delete(lock: KeyLock): void {
    (lock.exclusion === "writes" ? this.#ofReads : this.#ofWrites).delete(lock);
  }
}

/** @param name The command's, in lower case. */
export function lockOf(name: string, { keys: spec }: Command, args: Args, exclusion: Exclusion): KeyLock {
  const keys = spec === undefined ? [] : keysIn(args, spec);
  // Scripts have a batcher of their own.
  const batch = exclusion === "other batches" ? [name.startsWith("eval"), ...keys].join("\n") : undefined;
  return { keys: new Set(keys), exclusion, batch };
}
