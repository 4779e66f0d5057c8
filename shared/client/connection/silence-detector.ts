// Detects a leader that owes answers but sends none, as in a network partition. Polls the session
// four times a second, so operations need no timers for it. Abandoned operations count too: a
// client with short timeouts may never wait a whole second for any of them.

import { monotonicMs } from "../../process/clock.ts";
import { clearInterval, setInterval } from "../../process/timers.ts";
import type { Session } from "./session.ts";

const POLL_INTERVAL_MS = 250;
/** Silent polls before a report. One is not enough, because this process may have been paused. */
const SILENT_POLLS_MAX = 4;
/** A call is reported this long before its deadline, so that a takeover can still postpone it. */
const STUCK_LEFT_MS = 750;
/** After so long a gap between two polls, a call may have missed that report. */
const STALL_MS_MIN = 500;

export class SilenceDetector {
  readonly #timer: NodeJS.Timeout;
  readonly #current: () => Session | null;
  readonly #onSilence: (session: Session, silentMs: number) => void;
  readonly #onProgress: () => void;
  #session: Session | null = null;
  #chunksReceived = 0;
  #firstDeadlineAtMs = Infinity;
  #silentPolls = 0;
  #polledAtMs = monotonicMs();

  /**
   * @param onSilence Called once a second while the leader is silent, and while a call is stuck.
   * @param onProgress Called while a call nears its deadline, and the leader answers others.
   * Also after a stall of this process, which could then neither ask nor read an answer.
   */
  constructor(
    current: () => Session | null,
    onSilence: (session: Session, silentMs: number) => void,
    onProgress: () => void,
  ) {
    this.#current = current;
    this.#onSilence = onSilence;
    this.#onProgress = onProgress;
    this.#timer = setInterval(() => this.#poll(), POLL_INTERVAL_MS).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #poll(): void {
    const [session, nowMs] = [this.#current(), monotonicMs()];
    if (nowMs - this.#polledAtMs >= STALL_MS_MIN) this.#onProgress();
    this.#polledAtMs = nowMs;
    this.#reportSilence(session);
    this.#reportStuckCall(session);
  }

  /** A leader that is cut off from its nodes is not silent: it answers pings, for example. */
  #reportStuckCall(session: Session | null): void {
    const deadlineAtMs = session?.firstDeadlineAtMs ?? Infinity;
    const isStuck = deadlineAtMs === this.#firstDeadlineAtMs;
    this.#firstDeadlineAtMs = deadlineAtMs;
    if (session === null || deadlineAtMs - monotonicMs() >= STUCK_LEFT_MS) return;
    if (this.#silentPolls === 0) this.#onProgress();
    if (isStuck) this.#onSilence(session, this.#silentPolls * POLL_INTERVAL_MS);
  }

  #reportSilence(session: Session | null): void {
    const isSilent = session !== null && session === this.#session && session.chunksReceived === this.#chunksReceived;
    this.#session = session;
    this.#chunksReceived = session?.chunksReceived ?? 0;
    if (session === null || !isSilent || !session.awaitsAnswer) {
      this.#silentPolls = 0;
      return;
    }
    if (++this.#silentPolls % SILENT_POLLS_MAX === 0) this.#onSilence(session, this.#silentPolls * POLL_INTERVAL_MS);
  }
}
