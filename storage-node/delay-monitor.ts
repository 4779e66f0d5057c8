// Tracks the longest event loop stall and the slowest disk write of the last ten seconds. Answers
// to `ping` and `stats` have both, to distinguish a slow node from a slow network. Long delays are
// also logged, at most once a minute.

import { performance } from "node:perf_hooks";
import { type NodeDelays, slownessText, STALLED } from "../shared/metrics/node-stalls.ts";
import { monotonicMs } from "../shared/process/clock.ts";
import { clearTimeout, setTimeout } from "../shared/process/timers.ts";
import type { EngineCounters } from "./engine/engine.ts";

/**
 * A stall shows as a late tick, so it is underestimated by up to one interval. An idle node ticks
 * less often, because wake-ups are most of its CPU time.
 */
const TICK_MS = { busy: 50, idle: 200 } as const;
/** The event loop utilization from which a node counts as busy. */
const BUSY_UTILIZATION = 0.03;
const SAMPLE_MS = 1_000;
const SAMPLES_KEPT = 10;
const LOG_PAUSE_MS = 60_000;

export class DelayMonitor {
  readonly #disk: EngineCounters;
  readonly #log: (message: string) => void;
  #timer: NodeJS.Timeout | undefined;
  #tickMs: number = TICK_MS.busy;
  /** The longest stall since the previous sample. */
  #stallMs = 0;
  #sampledAt = monotonicMs();
  #utilization = performance.eventLoopUtilization();
  readonly #seconds: NodeDelays[] = [];
  #loggedAt = -Infinity;
  #isStarting = true;

  constructor(disk: EngineCounters, log: (message: string) => void) {
    this.#disk = disk;
    this.#log = log;
    this.#scheduleTick();
  }

  /** In milliseconds, rounded to one decimal. */
  get longest(): NodeDelays {
    const longest = (name: keyof NodeDelays): number =>
      Math.round(10 * Math.max(0, ...this.#seconds.map((second) => second[name]))) / 10;
    return { eventLoopDelayMs: longest("eventLoopDelayMs"), diskDelayMs: longest("diskDelayMs") };
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #scheduleTick(): void {
    const dueAt = monotonicMs() + this.#tickMs;
    this.#timer = setTimeout(() => this.#tick(dueAt), this.#tickMs).unref();
  }

  #tick(dueAt: number): void {
    const now = monotonicMs();
    this.#stallMs = Math.max(this.#stallMs, now - dueAt);
    if (now - this.#sampledAt >= SAMPLE_MS - TICK_MS.busy / 2) {
      this.#sample(now);
      this.#adaptTick();
    }
    this.#scheduleTick();
  }

  #adaptTick(): void {
    const before = this.#utilization;
    this.#utilization = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(this.#utilization, before);
    this.#tickMs = utilization >= BUSY_UTILIZATION ? TICK_MS.busy : TICK_MS.idle;
  }

  #sample(now: number): void {
    const eventLoopDelayMs = this.#stallMs;
    this.#stallMs = 0;
    this.#sampledAt = now;
    const { longestMs, averageMs } = this.#disk.takeRecent(now);
    // The first second does not count: the process is still loading code.
    if (this.#isStarting) return void (this.#isStarting = false);
    // If the whole process was paused, a running write seems slow too, so use the average of the
    // writes instead. That write may end a second later, so check the previous sample as well.
    const stalledMs = Math.max(eventLoopDelayMs, this.#seconds.at(-1)?.eventLoopDelayMs ?? 0);
    const diskDelayMs = longestMs > 2 * stalledMs ? longestMs : averageMs;
    const second = { eventLoopDelayMs, diskDelayMs };
    this.#seconds.push(second);
    if (this.#seconds.length > SAMPLES_KEPT) this.#seconds.shift();
    const slowness = slownessText(second, STALLED);
    if (slowness === undefined || now - this.#loggedAt < LOG_PAUSE_MS) return;
    this.#loggedAt = now;
    this.#log(`this node is slow: ${slowness}`);
  }
}
