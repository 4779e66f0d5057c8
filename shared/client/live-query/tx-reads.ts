// When one run of a live query uses its `tx`: never, in time, or after its end.
//
// A function may return while reads are pending, as when it has caught the error of a `Promise.all`.
// Those still belong to the run, and so do the reads that follow them at once. A later one succeeds,
// but no result has it.
import { nextIteration } from "../../process/timers.ts";
import type { LiveRun } from "../transactions/transaction.ts";
import { warnOfLiveQuery } from "../warnings/warnings.ts";
import type { RunReads } from "./run-reads.ts";

export class TxReads implements LiveRun {
  readonly #reads: RunReads;
  /** A run that is void, has thrown or has lost its copy stays `ended`, and never warns. */
  #state: "running" | "ended" | "accepted" = "running";
  #hasRead = false;
  #hasReadLate = false;

  constructor(reads: RunReads) {
    this.#reads = reads;
  }

  get hasRead(): boolean {
    return this.#hasRead;
  }

  beforeRead(): void {
    this.#hasRead = true;
    if (this.#state === "running") return;
    this.#hasReadLate = true;
    this.#warnIfLate();
  }

  /**
   * Between two fetches, as between the pages of a list, only microtasks run. So an iteration of the
   * event loop that ends without a fetch proves that all calls have finished.
   */
  async settled(): Promise<void> {
    do {
      await this.#reads.fetchesEnded();
      await nextIteration();
    } while (this.#reads.isFetching);
  }

  end(): void {
    this.#state = "ended";
  }

  /** Its result counts. */
  accept(): void {
    this.#state = "accepted";
    this.#warnIfLate();
  }

  #warnIfLate(): void {
    if (this.#state !== "accepted" || !this.#hasReadLate) return;
    const effect = "so a change of that value causes no new result";
    warnOfLiveQuery(`uses its tx after it has returned, ${effect}: await every read, as with Promise.all`);
  }
}
