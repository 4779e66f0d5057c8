// A simulated operating-system process on the virtual clock. It runs, is paused (as by SIGSTOP), or
// is dead.
//
// Each start begins a new life. Events of an earlier life are dropped. Events that arrive during a
// pause wait, and run in order afterwards.
import type { Timers } from "../../../shared/timers.ts";

/** What a correct wall clock shows when a run begins, ms since 1970. */
export const WALL_TIME_AT_START = 1_700_000_000_000;
const DELAY_MS_MIN = 1e-6;

export class Process {
  readonly name: string;
  readonly #timers: Timers;
  /** Rises with every start and every death. */
  life = 0;
  up = false;
  paused = false;
  /** How wrong the wall clock is. */
  #clock = { rate: 1, offset: 0 };
  #sleptMs = 0;
  #backlog: (() => void)[] = [];

  constructor(name: string, timers: Timers) {
    this.name = name;
    this.#timers = timers;
  }

  /** The process's monotonic clock, ms. It stops while the machine sleeps. */
  get now(): number {
    return this.#timers.now - this.#sleptMs;
  }

  /** The wall clock, ms since 1970. It may be wrong, and jump. */
  get wallTime(): number {
    return WALL_TIME_AT_START + this.#timers.now * this.#clock.rate + this.#clock.offset;
  }

  /** Makes the wall clock jump, and run at another rate from now on. 0: it stops. */
  disturbClock(jumpMs: number, rate: number): void {
    this.#clock = { rate, offset: this.wallTime + jumpMs - WALL_TIME_AT_START - this.#timers.now * rate };
  }

  start(): void {
    this.life++;
    this.up = true;
    this.paused = false;
    this.#backlog = [];
  }

  die(): void {
    this.life++;
    this.up = false;
    this.paused = false;
    this.#backlog = [];
  }

  pause(): void {
    if (this.up) this.paused = true;
  }

  resume(): void {
    this.paused = false;
    const backlog = this.#backlog;
    this.#backlog = [];
    for (const event of backlog) event();
  }

  /** The pause that ends now was the sleep of its machine. */
  wakeUp(sleptMs: number): void {
    this.#sleptMs += sleptMs;
    this.resume();
  }

  /** Runs `event` after `delayMs`, unless the process dies before that. */
  after(delayMs: number, event: () => void): void {
    const { life } = this;
    // A shorter delay would be lost when times are rounded, and the event would never be due.
    const delay = delayMs > 0 ? Math.max(delayMs, DELAY_MS_MIN) : delayMs;
    this.#timers.after(delay, () => this.inLife(life, event));
  }

  /** Runs `event` now, or after the pause. Drops it if the process is no longer in that life. */
  inLife(life: number, event: () => void): void {
    if (!this.up || this.life !== life) return;
    if (this.paused) this.#backlog.push(() => this.inLife(life, event));
    else event();
  }
}
