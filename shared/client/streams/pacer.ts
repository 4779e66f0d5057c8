// Limits how many streams a client works on at a time. Work on a stream often needs a scan, and the
// leader refuses scans when too many wait.
import { clearTimeout, setTimeout } from "../../process/timers.ts";
import { SetQueue } from "../../set-queue.ts";
import { isTransient } from "../requests/retry-transient.ts";

const STREAMS_MAX = 256;

export class Pacer {
  readonly #waiting = new SetQueue<() => void>();
  #streams = 0;

  /**
   * Runs work on so many streams when it is its turn, or after `waitMsMax`. It must not wait for
   * other paced work.
   */
  async run<Result>(streams: number, waitMsMax: number, work: () => Promise<Result>): Promise<Result> {
    if (this.#streams < STREAMS_MAX) this.#streams += streams;
    else await this.#turn(streams, waitMsMax);
    try {
      return await work();
    } catch (error) {
      if (isTransient(error)) this.startAll();
      throw error;
    } finally {
      this.#streams -= streams;
      while (this.#streams < STREAMS_MAX && this.#waiting.size > 0) this.#waiting.shift()?.();
    }
  }

  #turn(streams: number, waitMsMax: number): Promise<void> {
    return new Promise((resolve) => {
      const start = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(start);
        this.#streams += streams;
        resolve();
      };
      const timer = setTimeout(start, waitMsMax);
      this.#waiting.add(start);
    });
  }

  /** For an outage. Otherwise each turn would wait for a whole timeout. */
  startAll(): void {
    while (this.#waiting.size > 0) this.#waiting.shift()?.();
  }
}
