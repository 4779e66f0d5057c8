// For each key, the claims that name it, sorted by ticket (turns.ts).

import { partitionPoint } from "../../../shared/binary-search.ts";

interface Ticketed {
  /** Lower is older. */
  readonly ticket: number;
}

export class TicketQueues<Claim extends Ticketed> {
  readonly #queues = new Map<string, Claim[]>();

  of(key: string): readonly Claim[] {
    return this.#queues.get(key) ?? [];
  }

  add(keys: readonly string[], claim: Claim): void {
    for (const key of keys) {
      const queue = this.#queues.get(key);
      if (queue) queue.splice(countOlder(queue, claim), 0, claim);
      else this.#queues.set(key, [claim]);
    }
  }

  /** @param keys Those with which it was added. */
  remove(keys: readonly string[], claim: Claim): void {
    for (const key of keys) {
      const queue = this.#queues.get(key) as Claim[];
      if (queue.length === 1) this.#queues.delete(key);
      else queue.splice(countOlder(queue, claim), 1);
    }
  }

  /** An older rival for one of these keys: the nearest, so that the end of a claim wakes few. */
  before(keys: readonly string[], claim: Claim, isRival: (older: Claim, key: string) => boolean): Claim | undefined {
    for (const key of keys) {
      const queue = this.of(key);
      for (let at = countOlder(queue, claim) - 1; at >= 0; at--) if (isRival(queue[at] as Claim, key)) return queue[at];
    }
    return undefined;
  }
}

function countOlder(queue: readonly Ticketed[], { ticket }: Ticketed): number {
  return partitionPoint(queue, (other) => other.ticket < ticket);
}
