// The cluster's time, by which keys expire (E2). One wrong wall clock must not change it.
//
// The leader counts with its own monotonic clock, and corrects that by the wall clocks while a
// majority of them agrees. A small difference goes away slowly. A large one ends with a step: after
// the machines slept, when monotonic clocks may stand still, or after NTP has set the clocks.
//
//   wall clocks 12:00, 12:00 and 13:00 (wrong)  →  a majority says 12:00
//
// Steps are numbered. Heartbeats carry the time and the number of its last step, and every node
// counts on from there. Only a higher number turns a node's time back, so a late heartbeat cannot.
// A new leader takes time and number over from the nodes. If none of them has heard a leader since
// it started, the new leader begins with a step, to the latest time that a majority of the wall
// clocks has reached.

import { HEARTBEAT_MS } from "../limits.ts";
import { compare, equal, highest, type Pair, ZERO } from "./record.ts";

/** What a process tells the leader in the answer to a heartbeat. */
export interface TimeReport {
  /** The cluster's time, as this process counts it. Undefined if it does not know it. */
  readonly time?: number;
  /** The last step that this process knows of. Old versions do not send it. */
  readonly timeStep?: Pair;
  /** What its wall clock says. */
  readonly wallTime: number;
}

/** What a heartbeat says about the time. */
export interface TimeSign {
  readonly epoch: number;
  /** Undefined: the leader does not know the time yet. */
  readonly time?: number;
  /** The number of the last step: who made it, and which one. Old versions do not send it. */
  readonly timeStep?: Pair;
}

/** How much faster or slower than a real clock the leader may count. */
const ADJUSTMENT_MAX = 0.01;
/** A follower counts a little slower than the slowest leader. So its time never has to go back. */
const FOLLOWER_RATE = 1 - 2 * ADJUSTMENT_MAX;
/**
 * Clocks agree if they differ by at most this. NTP keeps them much closer, but after a night of
 * sleep they may be some seconds apart. And a slow answer makes its clock look up to 0.8 s slow.
 */
const CLOCKS_AGREE_MS = 5_000;
/**
 * A majority of the clocks must differ from the cluster's time for this long before it makes a
 * step. Clocks that are set wrong and right again at once change nothing.
 */
const STEP_AFTER_MS = 500;
/** What a clock showed longer ago does not count. */
const CLOCK_FRESH_MS = 2_000;

/**
 * After a sleep, the first heartbeats may have been on their way since before it, and their leader
 * may be gone. So the time is only known again when one comes in later than that.
 */
const LATE_HEARTBEATS_MS = 2 * HEARTBEAT_MS;

/** The cluster's time in a process that follows a leader. */
export class FollowedTime {
  readonly #wallClock: () => number;
  readonly #disabledRules: ReadonlySet<string>;
  /** What a heartbeat said, and what our clocks showed when it came in. */
  #heard: { readonly time: number; readonly step: Pair; readonly at: number; readonly wallTime: number } | undefined;
  /** Heartbeats that came in before do not tell the time: this machine may have slept. */
  #unknownUntil = -Infinity;

  /** @param disabledRules Rules switched off, by the mutation check of the simulator only. */
  constructor(wallClock: () => number, disabledRules: ReadonlySet<string> = new Set()) {
    this.#wallClock = wallClock;
    this.#disabledRules = disabledRules;
  }

  /** A heartbeat came in, perhaps late. */
  heard({ epoch, time, timeStep }: TimeSign, now: number): void {
    if (time === undefined) return;
    if (this.#jumped(now)) this.#unknownUntil = now + LATE_HEARTBEATS_MS;
    // The time of an old version's leader makes no steps while it leads.
    const step = timeStep ?? [epoch, 0];
    const order = this.#heard ? compare(step, this.#heard.step) : 1;
    const known = order > 0 || this.#disabledRules.has("E2-late") ? -Infinity : this.#count(now);
    if (order >= 0 && time > known) this.#heard = { time, step, at: now, wallTime: this.#wallClock() };
  }

  /**
   * Undefined until the first heartbeat, and after a jump of the wall clock until a later one: this
   * machine may have slept, and then we have counted too little.
   */
  at(now: number): number | undefined {
    const isKnown = this.#heard !== undefined && this.#heard.at >= this.#unknownUntil && !this.#jumped(now);
    return isKnown ? this.#count(now) : undefined;
  }

  report(now: number): TimeReport {
    const time = this.at(now);
    const wallTime = this.#wallClock();
    return this.#heard && time !== undefined ? { time, timeStep: this.#heard.step, wallTime } : { wallTime };
  }

  /** Whether the wall clock has jumped since the last heartbeat that counted. */
  #jumped(now: number): boolean {
    if (!this.#heard) return false;
    const jumpedMs = this.#wallClock() - this.#heard.wallTime - (now - this.#heard.at);
    return Math.abs(jumpedMs) > CLOCKS_AGREE_MS;
  }

  #count(now: number): number {
    return this.#heard ? this.#heard.time + (now - this.#heard.at) * FOLLOWER_RATE : -Infinity;
  }
}

/** Which processes answer, and how many of them make a majority. */
export interface Clocks {
  readonly asked: readonly string[];
  readonly needed: number;
  /** Whether the leader works without that majority, too. */
  readonly optional: boolean;
}

/** What a process has answered. Its clocks are given minus our monotonic clock. */
interface HeardClocks {
  readonly time: number | undefined;
  readonly step: Pair;
  readonly wallTime: number;
  readonly heardAt: number;
}

/** A wall clock that does not agree with the cluster's time. */
export interface WrongClock {
  readonly id: string;
  /** Negative: it is behind. */
  readonly aheadMs: number;
}

/** How long a new leader waits for somebody who has heard the last one. */
const START_ANYWAY_MS = 500;
/** For the log (`isUnsure`). */
export const TIME_UNSURE =
  "not all clocks answered when this leader began; if one of the others is slow, keys with a TTL live longer";

/** The cluster's time in the process that leads. */
export class LeaderTime {
  readonly #epoch: number;
  readonly #clocks = new Map<string, HeardClocks>();
  readonly #createdAt: number;
  #time = 0;
  #step: Pair = ZERO;
  #countedAt = 0;
  #started = false;
  /** For how long a majority of the clocks has differed from the cluster's time. */
  #apartMs = 0;
  readonly #wallClock: () => number;
  /** How far our own wall clock was ahead of our monotonic clock when we last looked. */
  #wallAhead: number;
  /** Our wall clock has jumped, so this machine may have slept. No majority has answered since. */
  #mayHaveSlept = false;
  /**
   * When we noticed that this machine may have slept. Answers to earlier heartbeats are too old.
   */
  sleptAt = -Infinity;
  /** Whether it started without the last leader's time, and without some of the wall clocks. */
  isUnsure = false;
  readonly #disabledRules: ReadonlySet<string>;

  /** @param disabledRules Rules switched off, by the mutation check of the simulator only. */
  constructor(epoch: number, now: number, wallClock: () => number, disabledRules: ReadonlySet<string> = new Set()) {
    this.#epoch = epoch;
    this.#createdAt = now;
    this.#wallClock = wallClock;
    this.#wallAhead = wallClock() - now;
    this.#disabledRules = disabledRules;
  }

  /**
   * Whether the time is known. If not, nothing may expire or be given an expiry. It is unknown at
   * first, after a sleep of this machine, and while a majority of the clocks differs from it, just
   * before a step.
   */
  get known(): boolean {
    return this.#started && this.#apartMs === 0 && !this.#mayHaveSlept;
  }

  at(now: number): number {
    return this.#time + (now - this.#countedAt);
  }

  /** For a heartbeat. */
  sign(now: number): Omit<TimeSign, "epoch"> {
    this.#noticeSleep(now);
    return this.known ? { time: this.at(now), timeStep: this.#step } : {};
  }

  /** A process answered a heartbeat. */
  heard(from: string, { time, timeStep = ZERO, wallTime }: TimeReport, now: number, clocks: Clocks): void {
    if (!clocks.asked.includes(from)) return;
    const counted = time === undefined ? undefined : time - now;
    this.#clocks.set(from, { time: counted, step: timeStep, wallTime: wallTime - now, heardAt: now });
    this.#startIfKnown(now, clocks);
    // It knows a step of an earlier leader that those we began with had not heard of. It follows us
    // only if our number is higher.
    if (this.#started && compare(timeStep, this.#step) > 0) this.#stepTo(this.at(now), now);
  }

  /**
   * Moves towards the wall clocks. To be called with every round of heartbeats.
   * @returns the step that the time has made, in ms; usually 0
   */
  adjust(now: number, clocks: Clocks): number {
    for (const from of this.#clocks.keys()) if (!clocks.asked.includes(from)) this.#clocks.delete(from);
    this.#startIfKnown(now, clocks);
    if (!this.#started) return 0;
    this.#noticeSleep(now);
    if (this.#freshClocks(now).length >= (clocks.optional ? 1 : clocks.needed)) this.#mayHaveSlept = false;
    const passedMs = now - this.#countedAt;
    this.#time = this.at(now);
    this.#countedAt = now;
    const aheadMs = this.#majorityAhead(now, clocks.needed);
    if (Math.abs(aheadMs) <= CLOCKS_AGREE_MS) {
      const most = passedMs * ADJUSTMENT_MAX;
      this.#time += Math.min(Math.max(aheadMs, -most), most);
      this.#apartMs = 0;
      return 0;
    }
    this.#apartMs += Math.min(passedMs, HEARTBEAT_MS);
    if (this.#apartMs < STEP_AFTER_MS && !this.#disabledRules.has("E2-step")) return 0;
    this.#stepTo(this.#time + aheadMs, now);
    this.isUnsure = false;
    return aheadMs;
  }

  /** What others have said before a sleep does not tell how long it was. */
  #noticeSleep(now: number): void {
    const wallAhead = this.#wallClock() - now;
    if (Math.abs(wallAhead - this.#wallAhead) > CLOCKS_AGREE_MS) {
      this.#mayHaveSlept = true;
      this.sleptAt = now;
      this.#clocks.clear();
    }
    this.#wallAhead = wallAhead;
  }

  /** The clocks that differ from the cluster's time. */
  wrongClocks(now: number): WrongClock[] {
    return this.#freshClocks(now)
      .map(([id, { wallTime }]) => ({ id, aheadMs: Math.round(now + wallTime - this.at(now)) }))
      .filter(({ aheadMs }) => Math.abs(aheadMs) > CLOCKS_AGREE_MS);
  }

  /** How far a majority of clocks that agree is ahead of the cluster's time. 0 if none agrees. */
  #majorityAhead(now: number, needed: number): number {
    const clocks = this.#freshClocks(now).map(([, { wallTime }]) => wallTime);
    if (clocks.length < needed) return 0;
    const reached = reachedBy(needed, clocks);
    const agree = clocks.filter((clock) => Math.abs(clock - reached) <= CLOCKS_AGREE_MS).length;
    return agree >= needed || this.#disabledRules.has("E2-step") ? now + reached - this.at(now) : 0;
  }

  #freshClocks(now: number): [string, HeardClocks][] {
    return [...this.#clocks].filter(([, { heardAt }]) => now - heardAt <= CLOCK_FRESH_MS);
  }

  #startIfKnown(now: number, { asked, needed, optional }: Clocks): void {
    const { size } = this.#clocks;
    const waitedLong = now - this.#createdAt >= START_ANYWAY_MS;
    if (this.#started || size < (optional && waitedLong ? 1 : needed)) return;
    const clocks = [...this.#clocks.values()];
    const wallClocks = clocks.map(({ wallTime }) => wallTime);
    const newest = clocks.map(({ step }) => step).reduce(highest, ZERO);
    const followed = this.#disabledRules.has("E2")
      ? [Math.max(...wallClocks)]
      : clocks.flatMap(({ time, step }) => (time !== undefined && equal(step, newest) ? time : []));
    this.isUnsure = followed.length === 0 && size < asked.length;
    if (this.isUnsure && !waitedLong) return;
    this.#started = true;
    if (followed.length === 0) return this.#stepTo(now + reachedBy(needed, wallClocks), now);
    this.#time = now + reachedBy(needed, followed);
    this.#countedAt = now;
    this.#step = newest;
  }

  #stepTo(time: number, now: number): void {
    const [epoch, number] = this.#step;
    this.#time = time;
    this.#countedAt = now;
    this.#step = [this.#epoch, epoch === this.#epoch ? number + 1 : 1];
    this.#apartMs = 0;
  }
}

/**
 * The latest time that `needed` clocks have reached. If there are fewer clocks, the latest time
 * that all of them have reached.
 */
function reachedBy(needed: number, clocks: readonly number[]): number {
  return clocks.toSorted((a, b) => b - a)[Math.min(needed, clocks.length) - 1] as number;
}

/** `8 h ahead`, `40 s behind`. */
export function aheadText(aheadMs: number): string {
  const seconds = Math.round(Math.abs(aheadMs) / 1_000);
  const length =
    seconds < 120
      ? `${seconds} s`
      : seconds < 7_200
        ? `${Math.round(seconds / 60)} min`
        : `${Math.round(seconds / 3_600)} h`;
  return `${length} ${aheadMs > 0 ? "ahead" : "behind"}`;
}
