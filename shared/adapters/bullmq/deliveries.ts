// Tracks the jobs that are claimed, and still on their way to the worker.
//
// A worker that learns of a rate limit sleeps until the limit ends, even if it then gets a job.
// Redis replies in order. Here, a job may first need further requests, such as for its data.
import { allSettled } from "../../all-settled.ts";
import { nextIteration } from "../../process/timers.ts";

export class Deliveries {
  readonly #running = new Set<Promise<unknown>>();

  async track<Job>(delivery: Promise<Job>): Promise<Job> {
    this.#running.add(delivery);
    try {
      return await delivery;
    } finally {
      this.#running.delete(delivery);
    }
  }

  /** Resolves when the worker has every job that was claimed so far. */
  async ended(): Promise<void> {
    do {
      await allSettled(this.#running);
      await nextIteration(); // BullMQ's own promises
    } while (this.#running.size > 0);
  }
}
