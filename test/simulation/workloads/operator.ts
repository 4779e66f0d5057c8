// An operator and a console, which inspect, plan, repair and verify while the faults strike. Their
// requests may fail, but none may throw in a coordinator, and each must end after the last fault.
import type { Message } from "../world/network.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

/** In the other runs, no `repair` or `verify` can hide what the background work misses. */
const SHARE_OF_RUNS = 0.25;
const PAUSE_MS_MAX = 400;
const VIEWS = "status nodes ring stats keycount metrics slowlog usage appstats hotkeys ops apps exportapps reach".split(
  " ",
);

export class Operator {
  readonly #world: World;
  readonly #keys: readonly string[];
  readonly #random: Random;
  readonly #open = new Set<Message>();
  #isStopped = false;

  constructor(world: World, keys: readonly string[]) {
    this.#world = world;
    this.#keys = keys;
    this.#random = world.stream("operator's requests");
  }

  get unanswered(): readonly Message[] {
    return [...this.#open];
  }

  start(): void {
    if (chance(this.#random, SHARE_OF_RUNS)) this.#askLater();
  }

  stop(): void {
    this.#isStopped = true;
  }

  #askLater(): void {
    const world = this.#world;
    world.timers.after(this.#random() * PAUSE_MS_MAX, () => {
      if (this.#isStopped) return;
      const request = this.#draw();
      const address = chance(this.#random, 0.8)
        ? world.leader?.process.name
        : pick(this.#random, [...world.coordinators.keys()]);
      this.#open.add(request);
      world.request(request, () => this.#open.delete(request), address);
      this.#askLater();
    });
  }

  #draw(): Message {
    const random = this.#random;
    if (chance(random, 0.6)) return { op: pick(random, VIEWS) };
    const key = pick(random, this.#keys);
    const node = pick(random, ["A", "B", "C"]);
    return pick<Message>(random, [
      { op: "where", key },
      { op: "get", key, consistency: "one" },
      { op: "reserve", names: [key], count: 1 },
      { op: "plan", change: { op: "setreplica", rf: between(random, 1, 5) } },
      { op: "plan", change: { op: "removenode", node } },
      { op: "repair" },
      { op: "repair", node },
      { op: "verify" },
      { op: "pace", percent: pick(random, [10, 20, 100]) },
    ]);
  }
}
