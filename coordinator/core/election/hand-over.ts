// A planned change of leader, for `stepdown` and SIGTERM (V7). The leader holds new operations,
// drains the running ones, and asks one standby to take over. If none does, it resumes.

import { KvError } from "../../../shared/errors.ts";
import { type Coroutine, Future, gather, run, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import type { Sequencer } from "../sequencer/sequencer.ts";
import type { StandbyList } from "./standby-list.ts";

const DRAIN_MS = 200;
const TAKE_OVER_MS = 1_000;

interface HandOverHost {
  readonly epoch: Epoch;
  readonly sequencer: Sequencer;
  readonly standbys: StandbyList;
  /** Resolves when the leadership has ended. */
  readonly ended: Future<void>;
}

export class HandOver {
  readonly #host: HandOverHost;
  #attempt: Future<string | KvError> | undefined;
  #successor: string | undefined;

  constructor(host: HandOverHost) {
    this.#host = host;
  }

  get isRunning(): boolean {
    return this.#attempt?.done === false;
  }

  /** The standby that the running attempt has asked. */
  get successor(): string | undefined {
    return this.#successor;
  }

  /** Starts an attempt, or joins the running one. @returns the address of the new leader */
  request(): Future<string | KvError> {
    if (this.#attempt && this.isRunning) return this.#attempt;
    this.#attempt = run(this.#run());
    this.#attempt.whenDone(() => {
      this.#successor = undefined;
      this.#host.sequencer.resume();
    });
    return this.#attempt;
  }

  *#run(): Coroutine<string | KvError> {
    const { epoch, sequencer, standbys } = this.#host;
    if (standbys.addresses.length === 0) return standbys.noSuccessor();
    yield* wait(gather(epoch.timers, [sequencer.idle], DRAIN_MS, () => false));
    const asked = epoch.leading.active() ? yield* this.#askStandby() : undefined;
    if (!epoch.leading.active()) return asked ?? new KvError("NOT_LEADER", "this coordinator no longer leads");
    if (asked === undefined) return standbys.noSuccessor();
    return new KvError("TIMEOUT", `the standby at ${asked} was asked, and may still take over`);
  }

  /** Waits until the leadership has ended, or time is up. @returns the standby that was asked */
  *#askStandby(): Coroutine<string | undefined> {
    const { epoch, standbys, ended } = this.#host;
    const asked = new Future<string | undefined>();
    asked.whenDone((address) => (this.#successor = address));
    standbys.handOver(asked);
    yield* wait(gather(epoch.timers, [ended], TAKE_OVER_MS, () => false));
    asked.resolve(undefined); // no standby is asked from now on
    return yield* wait(asked);
  }
}
