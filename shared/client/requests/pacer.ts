// Limits how many streams a client works on at a time. Work on a stream often needs a scan, and the
// leader refuses scans when too many wait.
import { clearTimeout, setTimeout } from "../../process/timers.ts";
import { SetQueue } from "../../set-queue.ts";
import { isTransient } from "../requests/retry-transient.ts";

const STREAMS_MAX = 256;

export class Pacer {
  readonly #waiting = new SetQueue<() => void>();
  #streams = 0;
  /** Turns that the cluster has answered. */
  #answered = 0;

  /**
   * Runs work on so many streams when it is its turn. If no turn is answered for `waitMsMax`, it
   * starts out of turn, so that in an outage it does not wait for the timeouts of all before it.
   * @param work Returns undefined if it got no answer. It must not wait for other paced work.
   */
  async run<Result>(streams: number, waitMsMax: number, work: () => Promise<Result>): Promise<Result> {
    if (this.#streams < STREAMS_MAX) this.#streams += streams;
    else await this.#turn(streams, waitMsMax);
    try {
      const result = await work();
      if (result !== undefined) this.#answered++;
      return result;
    } catch (error) {
      if (!isTransient(error)) this.#answered++;
      throw error;
    } finally {
      this.#streams -= streams;
      while (this.#streams < STREAMS_MAX && this.#waiting.size > 0) this.#waiting.shift()?.();
    }
  }

  #turn(streams: number, waitMsMax: number): Promise<void> {
    return new Promise((resolve) => {
      let answered = this.#answered;
      const start = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(start);
        this.#streams += streams;
        resolve();
      };
      const startIfStalled = (): void => {
        if (answered === this.#answered) return start();
        answered = this.#answered;
        timer = setTimeout(startIfStalled, waitMsMax);
      };
      let timer = setTimeout(startIfStalled, waitMsMax);
      this.#waiting.add(start);
    });
  }
}
