// A planned change of leader, for `stepdown` and SIGTERM (V7). Once a standby has answered a roll
// call, the leader holds new operations, drains the running ones, closes the journals (T16), and
// asks one standby to take over. If none does, it resumes.

import { KvError } from "../../../shared/errors.ts";
import type { Ballot } from "../../../shared/model/record.ts";
import { HELLO } from "../../../shared/protocol/version.ts";
import { type Coroutine, Future, gather, run, sleep, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import type { Links } from "../replicas/links.ts";
import type { Sequencer } from "../sequencer/sequencer.ts";
import type { Timeouts } from "../timeouts.ts";
import { CLOSE_MS_MAX } from "../transactions/journal-gate.ts";
import type { StandbyList } from "./standby-list.ts";

const POLL_MS = 20;

/** The longest that one attempt takes. */
export function attemptMsMax({ suspectMs, drainMs, electionMs }: Timeouts): number {
  return suspectMs + drainMs + CLOSE_MS_MAX + electionMs;
}

interface HandoverHost {
  readonly epoch: Epoch;
  readonly timeouts: Timeouts;
  readonly sequencer: Sequencer;
  readonly standbys: StandbyList;
  /** Resolves when the leadership has ended. */
  readonly ended: Future<void>;
  /** See `JournalGate.close`. */
  readonly closeJournals: () => Coroutine<Ballot | undefined>;
}

export class Handover {
  readonly #host: HandoverHost;
  #attempt: Future<string | KvError> | undefined;
  #holdsOperations = false;
  #successor: string | undefined;

  constructor(host: HandoverHost) {
    this.#host = host;
  }

  get holdsOperations(): boolean {
    return this.#holdsOperations;
  }

  /** The standby that the running attempt has asked. */
  get successor(): string | undefined {
    return this.#successor;
  }

  /**
   * Starts an attempt, or joins the running one.
   * @returns the standby that was asked, once this leadership has ended
   */
  request(): Future<string | KvError> {
    if (this.#attempt?.done !== false) this.#attempt = run(this.#run());
    return this.#attempt;
  }

  *#run(): Coroutine<string | KvError> {
    const { epoch, standbys, timeouts } = this.#host;
    const hasStandby = yield* standbys.rollCall(timeouts.suspectMs);
    const asked = hasStandby ? yield* this.#drainAndAsk() : undefined;
    if (!epoch.leading.active()) return asked ?? new KvError("NOT_LEADER", "this coordinator no longer leads");
    this.#successor = undefined;
    this.#holdsOperations = false;
    this.#host.sequencer.resume();
    return asked === undefined ? standbys.noSuccessor() : unconfirmed(asked);
  }

  /** Waits until the leadership has ended, or time is up. @returns the standby that was asked */
  *#drainAndAsk(): Coroutine<string | undefined> {
    const { epoch, sequencer, standbys, ended, timeouts } = this.#host;
    this.#holdsOperations = true;
    yield* wait(gather(epoch.timers, [sequencer.idle], timeouts.drainMs, () => false));
    const journalsClosedAt = yield* this.#host.closeJournals();
    if (!epoch.leading.active()) return undefined;
    const asked = new Future<string | undefined>();
    asked.whenDone((address) => (this.#successor = address));
    standbys.handOver(asked, journalsClosedAt);
    // As in Raft, the successor has one election timeout.
    yield* wait(gather(epoch.timers, [ended], timeouts.electionMs, () => false));
    asked.resolve(undefined); // no standby is asked from now on
    return yield* wait(asked);
  }
}

/** Waits until the successor leads. Its campaign ends the old leadership before it has won. */
export function* confirmSuccessor(links: Links, address: string): Coroutine<KvError | undefined> {
  const { timers } = links;
  const until = timers.now + links.timeouts.lostMs;
  while (timers.now < until) {
    const hello = links.to(address).call(HELLO, until - timers.now);
    if ((yield* wait(hello))["role"] === "leader") return undefined;
    yield* wait(sleep(timers, POLL_MS));
  }
  return unconfirmed(address);
}

function unconfirmed(address: string): KvError {
  return new KvError("TIMEOUT", `the standby at ${address} was asked, and may still take over`);
}
