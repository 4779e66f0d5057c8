// Limits the share of each node's time that moves and repairs take from clients. They work in small
// steps, and pause after each one while clients are active. At a pace of 20 %, a step of 10 ms is
// followed by 40 ms of pause. If two of them share a node, each pauses for 90 ms.
//
// No step waits for another one, so a slow pair of nodes takes only its own share. A node may send
// pages and receive others at the full pace, because each side does only a part of such a step.

import { PACE_DEFAULT, PACE_MAX } from "../../../shared/limits.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Timers } from "../../../shared/timers.ts";
import { type Coroutine, Future, wait } from "../coroutine.ts";
import type { Peers } from "../replicas/peers.ts";
import { pauseAfter, type Throttle } from "../sequencer/throttle.ts";

/** No client waits for background work, so a busy node gets more time than usual. */
const BACKGROUND_TIMEOUT_MS = 5_000;

/** Runs the steps of some work. */
export interface Pacer {
  /** Whether it leaves time to clients now. Its steps should then be smaller. */
  readonly yields: boolean;
  /** How long a step may wait for a node, if that is longer than usual. */
  readonly timeoutMs?: number;
  /** Runs one step, and pauses. */
  run<T>(step: () => Coroutine<T>): Coroutine<T>;
}

/** For work that a client is waiting for. */
export const UNPACED: Pacer = { yields: false, run: (step) => step() };

/** What steps share: `from A`, `to A`, or the leader. */
type Lane = string;

export class Pace {
  readonly #timers: Timers;
  readonly #peers: Pick<Peers, "get" | "all">;
  readonly #throttle: Pick<Throttle, "clientsActive">;
  #percent = PACE_DEFAULT;
  /** How many steps are running or pausing in each lane. */
  readonly #steps = new Map<Lane, number>();
  readonly #pauses = new Set<Future<void>>();

  constructor(timers: Timers, peers: Pick<Peers, "get" | "all">, throttle: Pick<Throttle, "clientsActive">) {
    this.#timers = timers;
    this.#peers = peers;
    this.#throttle = throttle;
  }

  get percent(): number {
    return this.#percent;
  }

  /** Also ends the pauses, which can be long at a low pace. */
  set percent(percent: number) {
    this.#percent = percent;
    for (const pause of Array.from(this.#pauses)) pause.resolve();
  }

  /** For pages that one node sends to another. */
  between(source: NodeId, target: NodeId): Pacer {
    return this.#pacer([source, target], [`from ${source}`, `to ${target}`]);
  }

  /** For work that keeps these nodes busy. */
  on(nodes: Iterable<NodeId>): Pacer {
    const up = [...nodes].filter((id) => this.#peers.get(id)?.up === true);
    const lanes = up.flatMap((id) => [`from ${id}`, `to ${id}`]);
    return this.#pacer(up, lanes);
  }

  /** For anti-entropy, whose steps span many slots. */
  onAllNodes(): Pacer {
    return this.on(this.#peers.all().map(({ id }) => id));
  }

  /** For the leader's own work on slots of these nodes. */
  atLeader(nodes: Iterable<NodeId>): Pacer {
    return this.#pacer([...nodes], ["leader"]);
  }

  #pacer(nodes: readonly NodeId[], lanes: readonly Lane[]): Pacer {
    const yields = (): boolean =>
      this.#percent < PACE_MAX &&
      (this.#throttle.clientsActive || nodes.some((id) => this.#peers.get(id)?.isReadOften === true));
    return {
      get yields() {
        return yields();
      },
      timeoutMs: BACKGROUND_TIMEOUT_MS,
      run: (step) => this.#run(step, lanes, yields),
    };
  }

  *#run<T>(step: () => Coroutine<T>, lanes: readonly Lane[], yields: () => boolean): Coroutine<T> {
    const startedAt = this.#timers.now;
    const hasYielded = yields();
    this.#count(lanes, 1);
    try {
      const result = yield* step();
      const sharers = Math.max(1, ...lanes.map((lane) => this.#steps.get(lane) ?? 0));
      if (hasYielded && yields()) yield* this.#pause(pauseAfter(this.#timers.now - startedAt, this.#percent / sharers));
      return result;
    } finally {
      this.#count(lanes, -1);
    }
  }

  #count(lanes: readonly Lane[], change: 1 | -1): void {
    for (const lane of lanes) {
      const steps = (this.#steps.get(lane) ?? 0) + change;
      if (steps > 0) this.#steps.set(lane, steps);
      else this.#steps.delete(lane);
    }
  }

  *#pause(ms: number): Coroutine<void> {
    const over = new Future<void>();
    const timer = this.#timers.after(ms, () => over.resolve());
    this.#pauses.add(over);
    yield* wait(over);
    this.#pauses.delete(over);
    timer.cancel();
  }
}
