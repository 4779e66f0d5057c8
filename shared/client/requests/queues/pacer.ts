// Limits how much work of one kind a client does at a time. The rest waits in order, before its
// deadlines begin.
import { clearTimeout, setTimeout } from "../../../process/timers.ts";
import { SetQueue } from "../../../set-queue.ts";
import { isTransient } from "../retries/retry-transient.ts";

export class Pacer {
  readonly #waiting = new SetQueue<() => void>();
  readonly #weightMax: number;
  #weight = 0;
  /** How many pieces of work the cluster has answered. */
  #answered = 0;

  constructor(weightMax: number) {
    this.#weightMax = weightMax;
  }

  /**
   * Runs work of this weight when there is capacity. If no work is answered for `waitMsMax`, it
   * starts anyway, so that in an outage it does not wait for the timeouts of all before it.
   * @param work Returns undefined if it got no answer. It must not wait for other paced work.
   */
  async run<Result>(weight: number, waitMsMax: number, work: () => Promise<Result>): Promise<Result> {
    if (this.#weight < this.#weightMax) this.#weight += weight;
    else await this.#admit(weight, waitMsMax);
    try {
      const result = await work();
      if (result !== undefined) this.#answered++;
      return result;
    } catch (error) {
      if (!isTransient(error)) this.#answered++;
      throw error;
    } finally {
      this.#weight -= weight;
      while (this.#weight < this.#weightMax && this.#waiting.size > 0) this.#waiting.shift()?.();
    }
  }

  #admit(weight: number, waitMsMax: number): Promise<void> {
    return new Promise((resolve) => {
      let answered = this.#answered;
      const start = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(start);
        this.#weight += weight;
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
