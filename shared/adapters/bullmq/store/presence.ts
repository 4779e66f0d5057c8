// The list of a queue's workers and listeners, for `getWorkers`, bull-board and the console.
//
//   clients/PROCESS/HOST:PID   their names in one process; a lease
//
// The list is informational, so an outage never stops a worker: the write is repeated later.

import { hostname } from "node:os";
import { clearTimeout, setTimeout } from "../../../process/timers.ts";
import { isTransient } from "../../../client/requests/retries/retry-transient.ts";
import { testClockOf } from "../../../client/requests/test-clock.ts";
import { type Connection, rethrow } from "./connection.ts";
import { QUORUM } from "./transaction.ts";

const TTL_MS = 60_000;
const RETRY_PAUSE_MS = 1_000;

export class Presence {
  readonly #connection: Connection;
  readonly #prefix: string;
  readonly #key: string;
  readonly #names: string[] = [];
  /** A test's `advanceClock` may have ended the lease. */
  readonly #renewNow = (): Promise<void> => this.#save();
  #renewal: NodeJS.Timeout | undefined;
  /** Writes run one at a time, so that the latest list is the one that stays. */
  #written: Promise<void> = Promise.resolve();

  /** @param prefix Such as `bull:mail~clients/` */
  constructor(connection: Connection, prefix: string, process: string) {
    this.#connection = connection;
    this.#prefix = prefix;
    this.#key = `${prefix}${process}/${hostname()}:${globalThis.process.pid}`;
  }

  /** Resolves after one attempt. @throws KvError if a retry cannot help, such as FORBIDDEN */
  async add(name: string): Promise<void> {
    this.#names.push(name);
    await this.#save();
  }

  async remove(name: string): Promise<void> {
    this.#names.splice(this.#names.indexOf(name), 1);
    await this.#save().catch(() => {}); // the lease expires
  }

  /** In the format of Redis's `CLIENT LIST`. */
  async list(): Promise<string> {
    const kv = await this.#connection.connect();
    const lines: string[] = [];
    try {
      for await (const entry of kv.scan({ prefix: this.#prefix, values: true })) {
        const [process, address] = entry.key.slice(this.#prefix.length).split("/");
        for (const [index, name] of entry.json<string[]>().entries())
          lines.push(`id=${process}-${index} addr=${address} name=${name}`);
      }
    } catch (error) {
      rethrow(error);
    }
    return lines.join("\n");
  }

  #save(): Promise<void> {
    const saved = this.#written.then(() => this.#write());
    this.#written = saved.catch(() => {});
    return saved;
  }

  async #write(): Promise<void> {
    clearTimeout(this.#renewal);
    let pauseMs = TTL_MS / 3;
    try {
      if (this.#names.length === 0) await this.#connection.client?.delete(this.#key, { ...QUORUM, found: false });
      else await (await this.#connection.connectOnce()).putJson(this.#key, this.#names, { ...QUORUM, ttlMs: TTL_MS });
    } catch (error) {
      if (!isTransient(error)) throw error;
      pauseMs = RETRY_PAUSE_MS;
    } finally {
      const listeners = testClockOf(this.#connection.client)?.listeners;
      if (this.#names.length > 0) listeners?.add(this.#renewNow);
      else listeners?.delete(this.#renewNow);
      if (this.#names.length > 0) this.#renewal = setTimeout(() => void this.#save().catch(() => {}), pauseMs).unref();
    }
  }
}
