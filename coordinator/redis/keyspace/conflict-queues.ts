// Serializes the retries of a port's transactions that have conflicted on the same key.
//
// Batching only joins writes with identical keys. Transactions that share just one, such as a global
// rate limit beside one per user, all conflict, and only one of each round would commit. In a queue
// they need about two runs each. A new writer of the key queues too, or a steady producer would
// starve them. It is only a hint: the commit's version checks keep them correct.

/** One transaction's place. It is in at most one queue, so queues cannot deadlock. */
export interface Place {
  /** Resolves when the transaction leads the key's queue. It leaves any other queue first. */
  join(key: string): Promise<void>;
  /** Joins the queue of one of these keys, if there is one and the transaction is in none yet. */
  giveWay(keys: Iterable<string>): Promise<void> | undefined;
  leave(): void;
}

export class ConflictQueues {
  /** By key. Resolves when the last transaction of the queue has left. */
  readonly #tails = new Map<string, Promise<void>>();

  place(): Place {
    let joined: string | undefined;
    let leave = (): void => {};
    const join = async (key: string): Promise<void> => {
      if (key === joined) return;
      leave();
      joined = key;
      const ahead = this.#tails.get(key);
      const tail = new Promise<void>((resolve) => {
        leave = () => {
          if (this.#tails.get(key) === tail) this.#tails.delete(key);
          resolve();
        };
      });
      this.#tails.set(key, tail);
      await ahead;
    };
    const giveWay = (keys: Iterable<string>): Promise<void> | undefined => {
      if (joined !== undefined) return undefined;
      for (const key of keys) if (this.#tails.has(key)) return join(key);
      return undefined;
    };
    return { join, giveWay, leave: () => leave() };
  }
}
