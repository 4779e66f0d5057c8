// Two copies: one node is down until the leader continues without it. Just before it returns, the
// remaining copy fails (M6). That turns out to be transient, so the history must stay linearizable.
import { isAbsent, memberOf } from "../../../shared/model/cluster-state.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import { damage } from "./damage.ts";
import type { Fault, Scenario } from "./scenario.ts";

const POLL_MS = 200;
/** Until then, the leader may fail to continue without the node. */
const DOWN_MS_MAX = 15_000;

/** The shape: another scenario, with two copies throughout. */
export function withTwoCopies(random: Random, scenario: Scenario): Scenario {
  const others = scenario.faults.filter(() => chance(random, 0.6));
  const faults: readonly Fault[] = ["fail last copy", ...others];
  return {
    ...scenario,
    copies: 2,
    nodes: pick(random, [2, 2, 3, 4]),
    zones: false,
    clients: { ...scenario.clients, operations: between(random, 15, 30), pauseMsMax: pick(random, [500, 1_500]) },
    changes: Math.min(scenario.changes, between(random, 0, 2)),
    changeKinds: ["addnode", "removenode"],
    faults,
    faultEveryMs: pick(random, [500, 1_500]),
    awayAfterMs: pick(random, [500, 2_000]),
  };
}

export class LastCopies {
  readonly #world: World;
  readonly #random: Random;
  readonly #keys: readonly string[];
  #isBusy = false;
  #isOn = true;
  #mend: (() => void) | undefined;

  /** @param keys Those that may be damaged. */
  constructor(world: World, keys: readonly string[]) {
    this.#world = world;
    this.#random = world.stream("last copies");
    this.#keys = keys;
  }

  strike(): void {
    const world = this.#world;
    const { address } = pick(this.#random, world.leader?.core?.state?.members ?? []) ?? {};
    if (this.#isBusy || address === undefined) return;
    this.#isBusy = true;
    world.crashNode(address);
    this.#awaitFailover(address, world.timers.now + DOWN_MS_MAX);
  }

  end(): void {
    this.#isOn = false;
    this.#mend?.();
  }

  #awaitFailover(address: string, until: number): void {
    const { leader, nodes, timers, epochs } = this.#world;
    const state = leader?.core?.epoch === Math.max(...epochs.keys()) ? leader.core.state : undefined;
    const isDown = nodes.get(address)?.process.up === false;
    // A copy that has begun is lost with its source, as the manual says.
    const isLeftOut =
      state?.operations.length === 0 && isAbsent(state.members.find((member) => member.address === address));
    if (isDown && !isLeftOut && timers.now < until)
      return this.#after(POLL_MS, () => this.#awaitFailover(address, until));
    this.#mend = isDown && isLeftOut ? this.#failLastCopy() : undefined;
    this.#after(between(this.#random, 0, 1_000), () => this.#start(address));
    this.#after(between(this.#random, 2_000, 8_000), () => {
      this.#mend?.();
      this.#mend = undefined;
      this.#isBusy = false;
    });
  }

  /** @returns a function that undoes it */
  #failLastCopy(): (() => void) | undefined {
    const world = this.#world;
    const state = world.leader!.core!.state!;
    const membersOf = (key: string): readonly string[] => state.slots[slotOf(key, state.seed)]!.members;
    const key = pick(
      this.#random,
      this.#keys.filter((each) => membersOf(each).length === 1),
    );
    if (key === undefined) return undefined;
    const { address } = memberOf(state, membersOf(key)[0]!)!;
    const { disk } = world.nodes.get(address)!;
    const slot = slotOf(key, state.seed);
    if (disk.register(slot, key) && chance(this.#random, 0.5)) {
      world.trace(`the disk of ${address} damages the last copy of ${key}`);
      damage(disk, slot, [key], false);
      if (chance(this.#random, 0.5)) disk.damage.findAll();
      return () => disk.damage.clear();
    }
    world.trace(`${address} disappears with the last copy of ${key}`);
    world.crashNode(address);
    world.lost.add(address);
    return () => this.#start(address);
  }

  #start(address: string): void {
    if (this.#world.nodes.get(address)?.process.up === false) this.#world.startNode(address);
  }

  #after(delayMs: number, action: () => void): void {
    this.#world.timers.after(delayMs, () => {
      if (this.#isOn) action();
    });
  }
}
