// Makes sure that a transaction whose answer was lost cannot happen any more.
//
// Each process has a key in each queue, its fence, which all of its transactions check. Nobody
// changes the fence while all is well, so the check costs nothing. If the outcome of a transaction
// is unknown, the process writes its fence again. From then on the transaction has happened, or it
// never will.

import type { KvClient } from "../../../client.ts";
import { beginning } from "./schema.ts";
import { QUORUM } from "./transaction.ts";

/** A fence that has expired is written again when a transaction needs it. */
const TTL_MS = 24 * 3_600_000;

export class Fences {
  readonly #kv: Promise<KvClient>;
  readonly #process: string;
  /** By key. */
  readonly #versions = new Map<string, Promise<string>>();

  constructor(kv: Promise<KvClient>, process: string) {
    this.#kv = kv;
    this.#process = process;
  }

  keyOf(queueKey: string): string {
    return `${beginning(queueKey)}fence/${this.#process}`;
  }

  async version(fence: string): Promise<string> {
    return await (this.#versions.get(fence) ?? this.raise(fence));
  }

  /** Ends all transactions that have checked the fence, and have not happened yet. */
  async raise(fence: string): Promise<string> {
    const raised = this.#write(fence);
    this.#versions.set(fence, raised);
    raised.catch(() => this.forget(fence));
    return await raised;
  }

  async #write(fence: string): Promise<string> {
    return (await (await this.#kv).put(fence, "", { ...QUORUM, ttlMs: TTL_MS })).version;
  }

  /** @returns whether the key is a fence of this process */
  forget(key: string): boolean {
    return this.#versions.delete(key);
  }
}
