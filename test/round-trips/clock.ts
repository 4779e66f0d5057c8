// The clocks and the timers of the library under test. While they are stopped, a client
// acts only on calls and answers, so it sends the same requests on a machine of any speed.
import timers from "node:timers";

const NEVER_MS = 2 ** 31 - 1;

class Clock {
  #stoppedAtMs: number | undefined;

  constructor() {
    const now = performance.now.bind(performance);
    performance.now = () => this.#stoppedAtMs ?? now();
    Date.now = () => Math.floor(performance.timeOrigin + performance.now());
    for (const name of ["setTimeout", "setInterval"] as const) {
      const real: (callback: () => void, ms: number) => NodeJS.Timeout = timers[name];
      const start: typeof real = (callback, ms) => real(callback, this.#stoppedAtMs === undefined ? ms : NEVER_MS);
      Object.assign(timers, { [name]: start });
    }
  }

  /** Timers that start from now on never fire. */
  stop(): void {
    this.#stoppedAtMs = performance.now();
  }

  advance(ms: number): void {
    this.#stoppedAtMs = performance.now() + ms;
  }
}

/** Import it before the library, which captures the functions that it replaces. */
export const clock = new Clock();
