// Limits how many pages of scans and counts a client asks of the leader at a time, because the
// leader refuses what it cannot queue. The others wait here in order, within their deadlines.
//
// Many clients together can still fill that queue. Each refusal then shrinks the window, as in
// congestion control. Otherwise the leader would spend all of its time on refusing retries.
import { SetQueue } from "../../../set-queue.ts";
import { type Deadline, waitFor, type WaitResult } from "../../waits/deadline.ts";

/** Keeps the leader busy over a slow link, and leaves half of its queue to other clients. */
const RUNNING_MAX = 512;
/** So at most one scan in ten is refused. */
const GROWTH_PER_SCAN = 0.1;

export class ScanQueue {
  readonly #running = new Set<Deadline>();
  readonly #waiting = new SetQueue<() => void>();
  #window = RUNNING_MAX;

  /** The caller must `leave`. @returns undefined if the scan may be sent at once */
  enter(scan: Deadline): Promise<WaitResult> | undefined {
    if (this.#running.size < this.#window) return void this.#running.add(scan);
    return waitFor(scan, (done) => {
      const admit = (): void => {
        this.#running.add(scan);
        done();
      };
      this.#waiting.add(admit);
      return () => this.#waiting.delete(admit);
    });
  }

  /** Like `enter`, for a scan that the leader has refused. The last one keeps its place. */
  reenter(scan: Deadline): Promise<WaitResult> | undefined {
    this.#running.delete(scan);
    this.#window = Math.max(1, this.#running.size);
    return this.enter(scan);
  }

  leave(scan: Deadline): void {
    if (!this.#running.delete(scan)) return;
    const isIdle = this.#running.size + this.#waiting.size === 0;
    this.#window = isIdle ? RUNNING_MAX : Math.min(RUNNING_MAX, this.#window + GROWTH_PER_SCAN);
    while (this.#running.size < this.#window && this.#waiting.size > 0) this.#waiting.shift()?.();
  }
}
