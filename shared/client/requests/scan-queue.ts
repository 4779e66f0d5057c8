// Limits how many pages of scans and counts a client asks of the leader at a time, because the
// leader refuses what it cannot queue. The others wait here in order, within their deadlines.
import { SetQueue } from "../../set-queue.ts";
import { type Deadline, waitFor, type WaitResult } from "../deadline.ts";

/** Keeps the leader busy over a slow link, and leaves half of its queue to other clients. */
const RUNNING_MAX = 512;

export class ScanQueue {
  readonly #running = new Set<Deadline>();
  readonly #waiting = new SetQueue<() => void>();

  /** The caller must `leave`. @returns undefined if the scan may be sent at once */
  enter(scan: Deadline): Promise<WaitResult> | undefined {
    if (this.#running.size < RUNNING_MAX) return void this.#running.add(scan);
    return waitFor(scan, (done) => {
      const admit = (): void => {
        this.#running.add(scan);
        done();
      };
      this.#waiting.add(admit);
      return () => this.#waiting.delete(admit);
    });
  }

  leave(scan: Deadline): void {
    if (this.#running.delete(scan)) this.#waiting.shift()?.();
  }
}
