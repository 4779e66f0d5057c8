// Holds one direction of a single connection until another process has taken some steps.
//
// With uniform delays, a message is hardly ever overtaken by a whole exchange on other connections.
// A hold makes that common at any speed of the network, as the priority changes of PCT do
// (Burckhardt and others, 2010). It loses nothing, and each connection keeps its order.
import type { Passing } from "../world/network.ts";
import { between, chance, pick } from "../world/random.ts";
import type { World } from "../world/world.ts";

/** The chance that a message begins a hold, unless the scenario names one. */
const RATES = [0, 0, 0.005, 0.03] as const;
/** A step is a message that a process sends. */
const STEPS_MAX = [3, 10, 40] as const;
/** The awaited process may itself wait for the held message. */
const HOLD_MS_MAX = 100;

interface Hold {
  readonly awaited: string;
  stepsLeft: number;
  readonly release: () => void;
}

export class Holds {
  readonly #world: World;
  readonly #rate: number;
  readonly #holds = new Set<Hold>();

  constructor(world: World, rate: number = pick(world.stream("holds"), RATES)) {
    this.#world = world;
    this.#rate = rate;
  }

  begin(): void {
    if (this.#rate > 0) this.#world.network.onSend = (passing) => this.#sent(passing);
  }

  end(): void {
    this.#world.network.onSend = undefined;
  }

  #sent(passing: Passing): void {
    const world = this.#world;
    const { from, to } = passing;
    for (const hold of this.#holds)
      if (hold.awaited === from && --hold.stepsLeft === 0) world.timers.after(0, () => this.#release(hold));

    const random = world.stream(`holds ${from}>${to}`);
    if (!chance(random, this.#rate)) return;
    const awaited = pick(random, [from, to, world.leader?.process.name ?? from]);
    const stepsLeft = between(random, 1, pick(random, STEPS_MAX));
    const hold = { awaited, stepsLeft, release: world.network.hold(passing) };
    this.#holds.add(hold);
    world.timers.after(HOLD_MS_MAX, () => this.#release(hold));
  }

  #release(hold: Hold): void {
    if (this.#holds.delete(hold)) hold.release();
  }
}
