// For each key, the claims that name it, sorted by ticket (turns.ts).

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

  /**
   * An older claim of one of these keys. It is the nearest, so that the end of a claim wakes few.
   */
  before(keys: readonly string[], claim: Claim): Claim | undefined {
    for (const key of keys) {
      const queue = this.#queues.get(key);
      const older = queue ? countOlder(queue, claim) : 0;
      if (older > 0) return queue?.[older - 1];
    }
    return undefined;
  }
}

function countOlder(queue: readonly Ticketed[], { ticket }: Ticketed): number {
  let [low, high] = [0, queue.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((queue[middle] as Ticketed).ticket < ticket) low = middle + 1;
    else high = middle;
  }
  return low;
}
