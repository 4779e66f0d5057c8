// Clients that increment a few counters while a cluster is killed and frozen around them. Every
// acknowledged increment has to count exactly once.
import { connect, type KvClient, KvError } from "../../../shared/client/client.ts";
import { PATIENT, PATIENT_CONNECT } from "../patient.ts";

const COUNTERS = 4;
const CALLERS = 16;
const TIMEOUT_MS = 5_000;

export interface CounterReport {
  readonly acknowledged: number;
  readonly unknown: number;
  /** What is wrong with which counter. Empty if every increment counted once. */
  readonly wrong: readonly string[];
}

interface Counter {
  readonly key: string;
  /** Every value that an increment returned. */
  readonly values: Set<bigint>;
  acknowledged: number;
  unknown: number;
}

export class Counters {
  readonly #kv: KvClient;
  readonly #counters: readonly Counter[];
  readonly #callers: readonly Promise<void>[];
  #running = true;

  static async start(addresses: readonly string[]): Promise<Counters> {
    return new Counters(await connect(addresses, { timeoutMs: TIMEOUT_MS, ...PATIENT_CONNECT }));
  }

  private constructor(kv: KvClient) {
    this.#kv = kv;
    this.#counters = Array.from({ length: COUNTERS }, (_, index) => {
      return { key: `counter:${index}`, values: new Set<bigint>(), acknowledged: 0, unknown: 0 };
    });
    this.#callers = Array.from({ length: CALLERS }, (_, index) =>
      this.#increment(this.#counters[index % COUNTERS] as Counter),
    );
  }

  async #increment(counter: Counter): Promise<void> {
    while (this.#running) {
      try {
        const { value } = await this.#kv.increment(counter.key, 1n);
        counter.acknowledged++;
        counter.values.add(value);
      } catch (error) {
        if (!(error instanceof KvError)) throw error;
        if (error.outcome === "unknown") counter.unknown++;
      }
    }
  }

  /** Stops all callers, and compares the counters with the answers. */
  async stop(): Promise<CounterReport> {
    this.#running = false;
    await Promise.all(this.#callers);
    const wrong: string[] = [];
    for (const { key, values, acknowledged, unknown } of this.#counters) {
      const value = Number((await this.#kv.get(key, PATIENT))?.text() ?? "0");
      if (value < acknowledged || value > acknowledged + unknown)
        wrong.push(`${key} is ${value} after ${acknowledged} increments and ${unknown} unknown ones`);
      if (values.size !== acknowledged) wrong.push(`${key}: two increments returned the same value`);
    }
    const sum = (of: "acknowledged" | "unknown"): number => this.#counters.reduce((total, one) => total + one[of], 0);
    return { acknowledged: sum("acknowledged"), unknown: sum("unknown"), wrong };
  }

  async close(): Promise<void> {
    this.#running = false;
    await this.#kv.close();
  }
}
