// Decides when the watchers that are behind get their catch-ups, and which of them share one.
//
// Connections are served round-robin, so a client that opens 100,000 watches delays another by
// little. All catch-ups together have a fixed number of listings and reads in flight. One that
// waits for a slot holds none of them, and none ever waits for a client (W10).
//
// The waiting watchers of a prefix share a catch-up. So do many prefixes of one connection that are
// spread over all slots, because each alone would have the nodes search every slot.
import { type Coroutine, run, sleep, wait } from "../coroutine.ts";
import type { KvError } from "../../../shared/errors.ts";
import { SetQueue } from "../../../shared/set-queue.ts";
import type { Leader } from "../leader.ts";
import { CatchUp, type CatchUpHost, isInOneSlot, slotsOf } from "./catch-up.ts";
import type { ChangeLines } from "./change-lines.ts";
import type { Listings } from "./listings.ts";
import { canReceive, type Outlet, type Range, sendTo, type Watcher } from "./outlet.ts";
import { Permits } from "../permits.ts";
import { PrefixIndex } from "./prefix-index.ts";
import { canResume } from "./timelines.ts";

/** Reads, and listings of one slot, that all catch-ups have in flight. */
const PERMITS = 256;
/** From so many waiting prefixes on, they share a listing. More would stall the leader. */
const MERGED_MIN = 8;
const MERGED_MAX = 10_000;
/** Pause before slots that could not be listed are tried again. It grows if many wait. */
const RETRY_MS = 200;
const RETRIES_PER_MS = 10;

/** The watchers of one outlet that wait, and are not paused. */
interface Waiting {
  readonly watchers: SetQueue<Watcher>;
  /** Those that have not begun, and whose keys can be in any slot. */
  readonly spread: Set<Watcher>;
}

export class CatchUpQueue {
  readonly #host: CatchUpHost;
  readonly #finished: (watcher: Watcher) => void;
  readonly #waiting = new Map<Outlet, Waiting>();
  /** The same watchers, as far as they have not begun. */
  readonly #byPrefix = new PrefixIndex<Watcher>();
  /** A backlogged outlet is skipped until `drained` is called. */
  readonly #ready = new SetQueue<Outlet>();
  #isWorking = false;
  #backingOff = 0;

  /** @param finished Called when a watcher has got all keys of its catch-up, or gives up. */
  constructor(
    leader: Leader,
    lines: ChangeLines,
    listings: Listings,
    finished: (watcher: Watcher, error?: KvError) => void,
  ) {
    this.#finished = finished;
    this.#host = {
      leader,
      lines,
      listings,
      permits: new Permits(PERMITS),
      interrupted: (watcher) => this.add(watcher),
      failed: finished,
      backOff: () => this.#backOff(),
    };
  }

  /** For a watcher that is `waiting`, or has a `rest`. Call it again when its pause ends. */
  add(watcher: Watcher): void {
    if (watcher.isPaused) return;
    const { outlet, prefix, rest } = watcher;
    const waiting = this.#waiting.get(outlet) ?? { watchers: new SetQueue(), spread: new Set() };
    this.#waiting.set(outlet, waiting);
    waiting.watchers.add(watcher);
    if (!rest) this.#byPrefix.add(prefix, watcher);
    if (!rest && !isInOneSlot(prefix, this.#host.leader.state.seed)) waiting.spread.add(watcher);
    this.drained(outlet);
  }

  /** Does not affect a catch-up that is running. */
  delete(watcher: Watcher): void {
    const { outlet, prefix } = watcher;
    const waiting = this.#waiting.get(outlet);
    if (!waiting) return;
    waiting.watchers.delete(watcher);
    waiting.spread.delete(watcher);
    this.#byPrefix.delete(prefix, watcher);
    if (waiting.watchers.size > 0) return;
    this.#waiting.delete(outlet);
    this.#ready.delete(outlet);
  }

  /** The outlet may have capacity again. */
  drained(outlet: Outlet): void {
    if (!this.#waiting.has(outlet)) return;
    this.#ready.add(outlet);
    if (!this.#isWorking) run(this.#work());
  }

  *#work(): Coroutine<void> {
    const { leader, permits } = this.#host;
    const { timers } = leader.epoch;
    this.#isWorking = true;
    yield* wait(sleep(timers, 0)); // watchers that arrive together can share a catch-up
    for (let count = 1; this.#ready.size > 0 && leader.active; count++) {
      // Queues behind the catch-ups that are running, which keeps their number small.
      yield* permits.acquire(1);
      permits.release(1);
      const outlet = this.#ready.shift();
      if (outlet?.canReceive === true) this.#serve(outlet);
      if (count % PERMITS === 0) yield* wait(sleep(timers, 1)); // those that fail at once never wait
    }
    this.#isWorking = false;
  }

  /** Starts the catch-up of the outlet's first watcher. */
  #serve(outlet: Outlet): void {
    const waiting = this.#waiting.get(outlet) as Waiting;
    const first = waiting.watchers.shift() as Watcher;
    const { rest } = first;
    const watchers = rest
      ? rest.watchers.filter((other) => other.rest === rest && canReceive(other))
      : this.#sharingWith(first, waiting);
    for (const watcher of watchers) this.delete(watcher);
    if (this.#waiting.has(outlet)) this.#ready.add(outlet);
    if (!rest) this.#begin(watchers);
    run(this.#catchUp(watchers, rest?.ranges ?? [slotsOf(first.prefix, this.#host.leader.state.seed)]));
  }

  /** Includes the first. */
  #sharingWith(first: Watcher, { spread }: Waiting): Watcher[] {
    const { leader } = this.#host;
    const resumes = canResume(leader, first.since);
    const fits = (other: Watcher): boolean => canResume(leader, other.since) === resumes && canReceive(other);
    const prefixes = new Set([first.prefix]);
    if (spread.has(first))
      for (const other of spread) if (prefixes.size < MERGED_MAX && fits(other)) prefixes.add(other.prefix);
    const shared = prefixes.size < MERGED_MIN ? [first.prefix] : [...prefixes];
    return shared.flatMap((prefix) => [...(this.#byPrefix.get(prefix) ?? [])].filter(fits));
  }

  #begin(watchers: readonly Watcher[]): void {
    const { leader } = this.#host;
    const begunAt = leader.epoch.settledUpTo();
    if (!canResume(leader, watchers[0]?.since)) {
      const [rewound, others] = [
        watchers.filter(({ isRewound }) => isRewound),
        watchers.filter(({ isRewound }) => !isRewound),
      ];
      sendTo(rewound, [{ reset: true, rewound: true }]);
      sendTo(others, [{ reset: true }]);
      for (const watcher of watchers) watcher.since = undefined;
    }
    for (const watcher of watchers) {
      watcher.state = "catchingUp";
      watcher.begunAt = begunAt;
      watcher.missed = false;
      watcher.isRewound = false;
    }
    this.#host.listings.progressed(watchers);
  }

  *#catchUp(watchers: readonly Watcher[], ranges: readonly Range[]): Coroutine<void> {
    const catchUp = new CatchUp(this.#host, watchers, ranges);
    yield* catchUp.run();
    if (!this.#host.leader.active) return;
    for (const watcher of catchUp.watchers) {
      watcher.catchUp = undefined;
      this.#finished(watcher);
    }
  }

  *#backOff(): Coroutine<void> {
    const pauseMs = Math.max(RETRY_MS, ++this.#backingOff / RETRIES_PER_MS);
    yield* wait(sleep(this.#host.leader.epoch.timers, pauseMs));
    this.#backingOff--;
  }
}
