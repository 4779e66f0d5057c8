// The blocked clients of a port: a FIFO queue for each key of the cluster.
//
// A pop checks its place within its transaction. So consecutive clients can still share one commit,
// and no push can come between the check and the pop.

export interface Waiter {
  /** The transaction in which it has popped an item. Others in that one may follow it. */
  servedIn: object | undefined;
  /** Resolves when it has left all queues. */
  readonly left: Promise<void>;
  /** The nearest earlier client that still needs an item, in the queue of its nth key. */
  aheadAt(index: number, tx: object): Waiter | undefined;
}

export class BlockedClients {
  count = 0;
  readonly #queues = new Map<string, Waiter[]>();

  /** Queues a client at each of the keys until `wait` has ended. */
  async during<Result>(keys: readonly string[], wait: (waiter: Waiter) => Promise<Result>): Promise<Result> {
    let leave = (): void => {};
    const waiter: Waiter = {
      servedIn: undefined,
      left: new Promise((resolve) => (leave = resolve)),
      aheadAt: (index, tx) => {
        const queue = this.#queueOf(keys[index] ?? "");
        return queue.slice(0, queue.indexOf(waiter)).findLast(({ servedIn }) => servedIn !== tx);
      },
    };
    for (const key of new Set(keys)) this.#add(key, waiter);
    this.count++;
    try {
      return await wait(waiter);
    } finally {
      this.count--;
      for (const key of new Set(keys)) this.#remove(key, waiter);
      leave();
    }
  }

  #queueOf(key: string): Waiter[] {
    return this.#queues.get(key) ?? [];
  }

  #add(key: string, waiter: Waiter): void {
    const queue = this.#queueOf(key);
    queue.push(waiter);
    this.#queues.set(key, queue);
  }

  #remove(key: string, waiter: Waiter): void {
    const queue = this.#queueOf(key);
    queue.splice(queue.indexOf(waiter), 1);
    if (queue.length === 0) this.#queues.delete(key);
  }
}
