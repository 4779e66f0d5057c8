// Keeps a transaction whose reply was lost from committing late.
//
// Each process has one guard key per queue, and each of its transactions checks a guard's version.
// The key rarely changes, so the check causes no conflicts. After an unknown outcome, the process
// rewrites the guard. From then on, the transaction has either committed or never will.

import type { Connection } from "./connection.ts";
import { keyPrefix } from "./schema.ts";
import { QUORUM } from "./transaction.ts";

/** An expired guard is rewritten on demand. */
const TTL_MS = 24 * 3_600_000;

export class GuardKeys {
  readonly #connection: Connection;
  readonly #process: string;
  readonly #versions = new Map<string, Promise<string>>();

  constructor(connection: Connection, process: string) {
    this.#connection = connection;
    this.#process = process;
  }

  /** The name is part of the stored format. */
  keyOf(queueKey: string): string {
    return `${keyPrefix(queueKey)}fence/${this.#process}`;
  }

  async version(guard: string): Promise<string> {
    return await (this.#versions.get(guard) ?? this.rewrite(guard));
  }

  /** Aborts every transaction in flight that checks the old version. */
  async rewrite(guard: string): Promise<string> {
    const written = this.#write(guard);
    this.#versions.set(guard, written);
    written.catch(() => this.#versions.get(guard) === written && this.invalidate(guard));
    return await written;
  }

  async #write(guard: string): Promise<string> {
    return (await (await this.#connection.connectOnce()).put(guard, "", { ...QUORUM, ttlMs: TTL_MS })).version;
  }

  /** @returns whether the key is a guard of this process */
  invalidate(key: string): boolean {
    return this.#versions.delete(key);
  }
}
