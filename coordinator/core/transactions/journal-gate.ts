// Decides whether the next leader has to recover the journals (T7, T16).
//
// The first transaction opens them, with a mark in the cluster state. A leader that hands over
// closes them: it promises its successor that they stay empty for as long as the state keeps its
// ballot. So any change of the state revokes that promise, be it an election, a rollback, or the
// one that this leader makes before its next transaction. Nothing about it is stored.
import { KvError } from "../../../shared/errors.ts";
import { type Ballot, equal } from "../../../shared/model/record.ts";
import { type Coroutine, gather, sleep, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import type { Journals } from "./journals.ts";

/** Clients wait meanwhile. After this time, the successor recovers as after a crash. */
export const CLOSE_MS_MAX = 800;
const POLL_MS = 10;

export class JournalGate {
  readonly #epoch: Epoch;
  #closedAt: Ballot | undefined;

  constructor(epoch: Epoch) {
    this.#epoch = epoch;
  }

  /** Must precede each transaction's first record. */
  *open(): Coroutine<KvError | undefined> {
    if (this.#isOpen) return undefined;
    const isAccepted = yield* this.#epoch.propose((state) => (this.#isOpen ? state : { ...state, journals: true }));
    return isAccepted ? undefined : new KvError("NO_LEADER", "too few voters answer; nothing was changed");
  }

  /**
   * Waits for the open transactions, and empties the journals.
   * @param hasRecovered Until then, the leader does not know all records.
   * @returns the ballot of the promise, if it can be made
   */
  *close(journals: Journals, hasRecovered: boolean): Coroutine<Ballot | undefined> {
    const { timers, stateLog, leading } = this.#epoch;
    if (!hasRecovered) return undefined;
    // A handover fails if etcd is down, and no transaction could then open the journals again.
    if (stateLog.state.voters.length === 0) return undefined;
    const until = timers.now + CLOSE_MS_MAX;
    while (!journals.areEmpty) {
      if (timers.now >= until || !leading.active()) return undefined;
      yield* wait(gather(timers, [journals.emptyEnded()], until - timers.now, () => false));
      yield* wait(sleep(timers, POLL_MS));
    }
    this.#closedAt = stateLog.ballot;
    return this.#closedAt;
  }

  get #isOpen(): boolean {
    const { state, ballot } = this.#epoch.stateLog;
    return state.journals === true && !(this.#closedAt && equal(this.#closedAt, ballot));
  }
}
