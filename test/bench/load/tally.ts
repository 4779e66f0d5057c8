// Counts the operations, latencies and errors of a run. A failed operation counts only as an error.
import { LatencyHistogram } from "../../../shared/metrics/latency-histogram.ts";
import type { Measured } from "./load-process.ts";

export class Tally {
  readonly #latency = new LatencyHistogram();
  readonly #errors = new Map<string, number>();
  #operations = 0;

  done(durationMs: number): void {
    this.#operations++;
    this.#latency.record(durationMs);
  }

  failed(error: unknown): void {
    const name = (error as { code?: string }).code ?? String(error);
    this.#errors.set(name, (this.#errors.get(name) ?? 0) + 1);
  }

  /** @param seconds Length of the measurement. */
  measured(seconds: number): Measured {
    const latency = this.#latency;
    return {
      operations: this.#operations,
      seconds,
      p50Ms: latency.quantile(0.5),
      p99Ms: latency.quantile(0.99),
      p999Ms: latency.quantile(0.999),
      maxMs: latency.maxMs,
      errors: Object.fromEntries(this.#errors),
    };
  }
}
