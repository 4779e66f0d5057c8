// Replaces the timers and clocks of this process with ones that skip idle time. Import it first.
//
// While the process computes or waits for the disk, the clock runs at the real speed. As soon as it
// only waits for timers, the clock jumps to the next one. So no timeout of the store fires early,
// and a busy machine changes how long a run takes, but not what happens in it.
//
// Node.js reports that moment with `beforeExit`, provided that no timer or socket keeps the process
// alive. So both ends of each connection have to be in this process, and it has to call `exit`.
import net from "node:net";
import { REAL_TIMERS, timeSource } from "../../dist/shared/process/time-source.js";

/** A longer gap between two readings means that the machine ran other work. */
const GAP_MS_MAX = 20;
/** How often due timers run while the process is never idle. */
const BUSY_CHECK_MS = 5;

const realMs = timeSource.monotonicMs;
let readAtMs = realMs();
let nowMs = 0;
/** A follower begins a new file with each hour, so every life begins at a full one. */
let dateAtStartMs = new Date().setUTCMinutes(0, 0, 0);
/** Sorted by `dueAtMs`. @type {Timer[]} */
const timers = [];

export function monotonicMs() {
  const before = readAtMs;
  readAtMs = realMs();
  return (nowMs += Math.min(readAtMs - before, GAP_MS_MAX));
}

/** Sets the date forward. Timers do not notice. @param {number} ms */
export function advanceDate(ms) {
  dateAtStartMs += ms;
}

/** What `setTimeout` returns. */
class Timer {
  dueAtMs = 0;
  #callback;
  #delayMs;
  #repeats;

  /** @param {() => void} callback @param {number} delayMs @param {boolean} repeats */
  constructor(callback, delayMs, repeats) {
    this.#callback = callback;
    this.#delayMs = Math.max(1, delayMs);
    this.#repeats = repeats;
    this.refresh();
  }

  refresh() {
    this.cancel();
    this.dueAtMs = monotonicMs() + this.#delayMs;
    timers.splice(timers.findLastIndex(({ dueAtMs }) => dueAtMs <= this.dueAtMs) + 1, 0, this);
    return this;
  }

  cancel() {
    const index = timers.indexOf(this);
    if (index !== -1) timers.splice(index, 1);
  }

  fire() {
    if (this.#repeats) this.refresh();
    else this.cancel();
    this.#callback();
  }

  ref() {
    return this;
  }

  unref() {
    return this;
  }
}

/** @param {boolean} repeats */
function starter(repeats) {
  return (callback, delayMs = 0, ...args) => new Timer(() => callback(...args), delayMs, repeats);
}

const cancel = (timer) => timer?.cancel();
const fast = { setTimeout: starter(false), setInterval: starter(true), clearTimeout: cancel, clearInterval: cancel };
Date.now = () => Math.floor(dateAtStartMs + monotonicMs());
Object.assign(globalThis, fast); // for BullMQ and lmdb-js
Object.assign(timeSource, fast, { monotonicMs, wallClockMs: Date.now });

/** Calls `act` with the object after each call of a method. */
function afterEachCall(prototype, name, act) {
  const method = prototype[name];
  prototype[name] = function (...args) {
    const result = method.apply(this, args);
    act(this);
    return result;
  };
}

/** Whether a socket may have bytes that its other end has not read. */
let hasWritten = false;
afterEachCall(net.Socket.prototype, "write", () => (hasWritten = true));
afterEachCall(net.Socket.prototype, "connect", (socket) => socket.unref());
afterEachCall(net.Server.prototype, "listen", (server) => server.unref().on("connection", (socket) => socket.unref()));

function fireDueTimers() {
  for (const untilMs = monotonicMs(); timers[0]?.dueAtMs <= untilMs;) timers[0].fire();
}

function skipToNextTimer() {
  nowMs = Math.max(monotonicMs(), timers[0].dueAtMs);
  fireDueTimers();
}

REAL_TIMERS.setInterval(fireDueTimers, BUSY_CHECK_MS).unref();
process.on("beforeExit", () => {
  // Even an immediate that does nothing makes the event loop poll the sockets once more.
  setImmediate(hasWritten ? () => {} : skipToNextTimer);
  hasWritten = false;
});
