// Outages from which the nodes return one by one. So each new leader begins with a bare quorum,
// whose members have missed different writes, and may lose it again before it has repaired them.
import { chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

/** How long a node or coordinator may take to follow the one before it. */
const RETURN_MS_MAX = [20, 300] as const;
/** How long a leader serves before the next outage. */
const SERVED_MS_MAX = [1_000, 2_000, 3_000] as const;
const DUE_MS_MAX = [1_000] as const;
const POLL_MS = 20;

export class Outages {
  readonly #world: World;
  readonly #random: Random;
  #isOn = true;
  /** Whether the next outage only waits for a confirmation. */
  #isDue = false;

  constructor(world: World) {
    this.#world = world;
    this.#random = world.stream("outages");
  }

  begin(): void {
    this.#within(SERVED_MS_MAX, () => {
      this.#isDue = true;
      this.#within(DUE_MS_MAX, () => this.strikeIfDue());
    });
  }

  /** Call it when a client gets a confirmation: the fewest disks have its write at that moment. */
  strikeIfDue(): void {
    if (this.#isOn && this.#isDue) this.#strike();
    this.#isDue = false;
  }

  /** The end of the other faults starts all processes. */
  end(): void {
    this.#isOn = false;
  }

  #strike(): void {
    const world = this.#world;
    const random = this.#random;
    const coordinators = [...world.coordinators.keys()];
    const down = [...world.nodes.keys()];
    // A machine that was slow to return is often slow again.
    const slow = chance(random, 0.4) ? down.filter((address) => world.nodes.get(address)?.process.up === false) : [];
    for (const address of coordinators) world.crashCoordinator(address);
    for (const address of down) world.crashNode(address);
    const late = chance(random, 0.8) ? Math.floor((down.length - 1) / 2) : 0;
    const startNext = (): void => {
      if (down.length > late) {
        const quick = down.filter((address) => !slow.includes(address));
        const address = pick(random, quick.length > 0 ? quick : down)!;
        down.splice(down.indexOf(address), 1);
        world.startNode(address);
        return this.#within(RETURN_MS_MAX, startNext);
      }
      for (const address of coordinators) world.startCoordinator(address);
      this.#whenLed(() => this.#serve(down));
    };
    startNext();
  }

  /** @param late Nodes that return while the leader serves, or not before the next outage. */
  #serve(late: readonly string[]): void {
    const [next, ...others] = late;
    if (next === undefined || chance(this.#random, 0.8)) return this.begin();
    this.#within(SERVED_MS_MAX, () => {
      this.#world.startNode(next);
      this.#serve(others);
    });
  }

  #whenLed(action: () => void): void {
    if (this.#world.leader) action();
    else this.#within([POLL_MS], () => this.#whenLed(action));
  }

  #within(choicesMs: readonly [number, ...number[]], action: () => void): void {
    this.#world.timers.after(this.#random() * pick(this.#random, choicesMs), () => {
      if (this.#isOn) action();
    });
  }
}
