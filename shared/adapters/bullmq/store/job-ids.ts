// Numbers the jobs that come without an id. A process takes a block of numbers from a counter.
//
//   id         the last number of the latest block
//   ids/LAST   the process that has the block up to LAST; a lease
//
// An operator can set the counter back, with a delete, a restore or an import. So a process uses a
// block only if it has no jobs and no lease yet, and each add validates the lease. The leader has
// that one key in its cache. To validate that each job is absent, it would have to ask the nodes.

import { attempt } from "../../../client/values/attempt.ts";
import type { Connection } from "./connection.ts";
import { QUORUM, type VersionedCache, type Tx } from "./transaction.ts";

const BLOCK_IDS = 500;
/** With so many ids left, the next block is reserved. That takes three requests, which no add waits for. */
const AHEAD_IDS = 200;
/** Afterwards, the process takes another block. */
const LEASE_MS = 24 * 3_600_000;
/** Other ids sort between the numbers of a block. With so many, the block is not worth a scan. */
const SCANNED_KEYS_MAX = 1_000;

/** The part of `QueueState` that it needs. */
interface Queue {
  readonly registry: { readonly connection: Connection; readonly cache: VersionedCache; readonly process: string };
  keyOf(key: string): string;
  keys(
    prefix: string,
    range: { readonly from: string; readonly to: string; readonly limit: number },
  ): Promise<string[]>;
}

export class JobIds {
  readonly #queue: Queue;
  #next = 1;
  #last = 0;
  #advancing: Promise<void> | undefined;
  /** The last id of the next block. */
  #ahead: Promise<number> | undefined;

  constructor(queue: Queue) {
    this.#queue = queue;
  }

  async next(): Promise<string> {
    while (this.#next > this.#last) {
      this.#advancing ??= this.#advance().finally(() => (this.#advancing = undefined));
      await this.#advancing;
    }
    if (this.#last - this.#next === AHEAD_IDS) {
      this.#ahead = this.#reserve();
      this.#ahead.catch(() => (this.#ahead = undefined)); // `#advance` tries again
    }
    return String(this.#next++);
  }

  /**
   * Makes the commit depend on the lease of an id from `next`.
   * @returns that id, or another one if the lease is lost
   */
  async validated(tx: Tx, id: string): Promise<string> {
    const last = this.#last - BLOCK_IDS * Math.floor((this.#last - Number(id)) / BLOCK_IDS);
    if ((await tx.get(this.#leaseKey(last))) === this.#queue.registry.process) return id;
    if (last === this.#last) this.#next = last + 1;
    return await this.validated(tx, await this.next());
  }

  async #advance(): Promise<void> {
    const last = await (this.#ahead ?? this.#reserve());
    [this.#next, this.#last, this.#ahead] = [last - BLOCK_IDS + 1, last, undefined];
  }

  /** @returns the last id of a new block */
  async #reserve(): Promise<number> {
    const { connection } = this.#queue.registry;
    let step = BLOCK_IDS;
    for (;;) {
      // A repeated increment only skips a block.
      const { value: last } = await connection.retry((kv) => kv.increment(this.#queue.keyOf("id"), step, QUORUM));
      const first = last - BLOCK_IDS + 1;
      if (first > this.#last && (await this.#acquire(first, last))) return last;
      // The counter was set back. Beyond this process's own ids, it is unknown by how much.
      step = Math.max(2 * step, this.#last + BLOCK_IDS - last);
    }
  }

  async #acquire(first: number, last: number): Promise<boolean> {
    const [isLeased, mayHaveJobs] = await Promise.all([this.#lease(last), this.#mayHaveJobs(first, last)]);
    return isLeased && !mayHaveJobs;
  }

  async #lease(last: number): Promise<boolean> {
    const { connection, cache, process } = this.#queue.registry;
    const key = this.#leaseKey(last);
    const options = { ...QUORUM, ifAbsent: true, ttlMs: LEASE_MS };
    const put = await connection.retry((kv) => attempt(kv.putJson(key, process, options)));
    if (put.ok) cache.set(key, { version: put.value.version, value: process }, process.length);
    return put.ok;
  }

  /** Ids sort as text, so the numbers of each length are a range of their own. */
  async #mayHaveJobs(first: number, last: number): Promise<boolean> {
    const to = Math.min(last, 10 ** String(first).length - 1);
    const keys = await this.#queue.keys("job/", { from: String(first), to: `${to} `, limit: SCANNED_KEYS_MAX });
    const ids = keys.map((key) => Number(key.slice("job/".length)));
    if (ids.length === SCANNED_KEYS_MAX || ids.some((id) => id >= first && id <= last)) return true;
    return to < last && (await this.#mayHaveJobs(to + 1, last));
  }

  #leaseKey(last: number): string {
    return this.#queue.keyOf(`ids/${last}`);
  }
}
