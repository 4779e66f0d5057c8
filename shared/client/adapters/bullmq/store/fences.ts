// Fences off a transaction whose reply was lost, so that it cannot commit late.
//
// Each process has one fence key per queue, and each of its transactions checks a fence's version.
// The key rarely changes, so the check causes no conflicts. After an unknown outcome, the process
// rewrites the fence. From then on, the transaction has either committed or never will.

import type { Connection } from "./connection.ts";
import { keyPrefix } from "./schema.ts";
import { QUORUM } from "./transaction.ts";

/** An expired fence is rewritten on demand. */
const TTL_MS = 24 * 3_600_000;

export class Fences {
  readonly #connection: Connection;
  readonly #process: string;
  readonly #versions = new Map<string, Promise<string>>();

  constructor(connection: Connection, process: string) {
    this.#connection = connection;
    this.#process = process;
  }

  keyOf(queueKey: string): string {
    return `${keyPrefix(queueKey)}fence/${this.#process}`;
  }

  async version(fence: string): Promise<string> {
    return await (this.#versions.get(fence) ?? this.raise(fence));
  }

  /** Aborts every transaction in flight that checks the old version. */
  async raise(fence: string): Promise<string> {
    const raised = this.#write(fence);
    this.#versions.set(fence, raised);
    raised.catch(() => this.#versions.get(fence) === raised && this.invalidate(fence));
    return await raised;
  }

  async #write(fence: string): Promise<string> {
    return (await (await this.#connection.connectOnce()).put(fence, "", { ...QUORUM, ttlMs: TTL_MS })).version;
  }

  /** @returns whether the key is a fence of this process */
  invalidate(key: string): boolean {
    return this.#versions.delete(key);
  }
}
