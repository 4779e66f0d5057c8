// A closed loop: a fixed number of callers, each of which sends its next operation when the last
// one is answered. It shows how much a store can do. It hides stalls, because no caller sends anything
// while the store hangs; open-loop.ts does not.
import type { Driver } from "./caller.ts";
import { type Issuer, issuerOf } from "./issuer.ts";
import type { Measured } from "./load-process.ts";
import { Tally } from "./tally.ts";
import type { Workload } from "./workload.ts";

/** One run of a workload. Only the part between `begin` and `end` is measured. */
export interface LoadRun {
  /** Resolves after `end`, when no operation is in flight any more. */
  start(driver: Driver): Promise<void>;
  begin(): void;
  end(): void;
  /** Call it after `start` has resolved. */
  measured(): Measured;
}

export class ClosedLoop implements LoadRun {
  readonly #workload: Workload;
  readonly #issue: Issuer;
  #tally = new Tally();
  #running = true;
  #beganMs = 0;
  #measured: Measured = this.#tally.measured(0);
  /** Operations of each connection while it is measured. */
  #byConnection: number[] = [];

  constructor(asked: Workload, seed: number) {
    this.#workload = asked;
    this.#issue = issuerOf(asked, seed);
  }

  async start(driver: Driver): Promise<void> {
    await Promise.all(Array.from({ length: this.#workload.inFlight }, (_, index) => this.#calls(driver, index)));
  }

  begin(): void {
    this.#tally = new Tally();
    this.#byConnection = Array.from({ length: this.#workload.connections ?? 1 }, () => 0);
    this.#beganMs = performance.now();
  }

  end(): void {
    this.#running = false;
    const seconds = (performance.now() - this.#beganMs) / 1_000;
    this.#measured = { ...this.#tally.measured(seconds), byConnection: [...this.#byConnection] };
  }

  measured(): Measured {
    return this.#measured;
  }

  async #calls(driver: Driver, index: number): Promise<void> {
    const { connections = 1 } = this.#workload;
    const caller = driver.caller(index);
    const connection = index % connections;
    while (this.#running) {
      const startedMs = performance.now();
      try {
        await this.#issue(caller);
        this.#tally.done(performance.now() - startedMs);
        this.#byConnection[connection] = (this.#byConnection[connection] ?? 0) + 1;
      } catch (error) {
        this.#tally.failed(error);
      }
    }
  }
}
