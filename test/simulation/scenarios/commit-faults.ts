// Faults that a workload aims at its own writes (workloads/invoices.ts). Each is drawn, so that a
// round may also lack it.
import { slotOf } from "../../../shared/model/hash.ts";
import { writesIn } from "../scripts/script.ts";
import { sleep } from "../workloads/application.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

export class CommitFaults {
  readonly #world: World;
  readonly #random: Random;
  /** The node that the stranded writes have reached. */
  #holder: string | undefined;

  constructor(world: World, random: Random) {
    this.#world = world;
    this.#random = random;
  }

  /**
   * From its next write in the partition on, the leader reaches only one replica. Then its other
   * connections break, and it may die. Afterwards, the answers of that replica are often late.
   */
  async strandWrites(prefix: string): Promise<void> {
    const { leader, network, timers } = this.#world;
    const random = this.#random;
    const holder = (this.#holder = pick(random, this.#replicasOf(prefix)));
    if (!leader || holder === undefined || chance(random, 0.1)) return;
    const { name } = leader.process;
    const others = this.#replicasOf(prefix).filter((address) => address !== holder);
    this.#world.trace(`writes of ${name} reach ${holder} alone`);
    let isCut = false;
    network.intercept = ({ from, to, message }) => {
      isCut ||= writesIn(message).some((write) => String(write["key"]).startsWith(prefix));
      return isCut && from === name && others.includes(to) ? "lost" : undefined;
    };
    await sleep(between(random, 150, 700));
    network.intercept = undefined;
    for (const connection of network.connectionsOf(name))
      if (others.includes(connection.server.process.name)) connection.break();
    const dies = chance(random, 0.3);
    if (dies) void this.#restartCoordinator(name);
    if (chance(random, 0.8)) {
      const coordinators = [...this.#world.coordinators.keys()];
      for (const coordinator of coordinators) network.block(holder, coordinator);
      timers.after(between(random, 200, 1_000) + (dies ? 2_000 : 0), () => network.heal());
    }
    await sleep(between(random, 0, 200));
  }

  /**
   * The leader dies when it begins to write the keys of a committed transaction, and often a node
   * with it. `end` resolves when they run again.
   */
  crashAfterCommit(isCommitted: (value: string) => boolean): { end(): Promise<unknown> } {
    const { network, timers } = this.#world;
    const random = this.#random;
    const restarts: Promise<void>[] = [];
    let crashes = pick(random, [0, 1, 1, 1, 1, 2]);
    let dying: string | undefined;
    const crash = (leader: string, key: string): void => {
      const others = this.#replicasOf(key).filter((address) => address !== this.#holder);
      const node = pick(random, [...others, ...others, this.#holder, undefined]);
      restarts.push(this.#restartCoordinator(leader));
      if (node !== undefined) restarts.push(this.#restartNode(node));
      network.heal();
      dying = undefined;
    };
    network.intercept = ({ from, message }) => {
      const write = writesIn(message).find(({ value }) => typeof value === "string" && isCommitted(value));
      if (write && dying === undefined && crashes > 0) {
        crashes--;
        dying = from;
        timers.after(0, () => crash(from, String(write["key"])));
      }
      return from === dying && chance(random, 0.9) ? "lost" : undefined;
    };
    return {
      end: () => {
        network.intercept = undefined;
        return Promise.all(restarts);
      },
    };
  }

  #replicasOf(key: string): string[] {
    const state = this.#world.leader?.core?.state;
    const { members = [] } = state?.slots[slotOf(key, state.seed)] ?? {};
    return state?.members.filter(({ id }) => members.includes(id)).map(({ address }) => address) ?? [];
  }

  async #restartCoordinator(address: string): Promise<void> {
    const world = this.#world;
    world.crashCoordinator(address);
    await sleep(between(this.#random, 10, 1_000));
    if (world.coordinators.get(address)?.process.up === false) world.startCoordinator(address);
  }

  async #restartNode(address: string): Promise<void> {
    const world = this.#world;
    world.crashNode(address);
    await sleep(between(this.#random, 10, 4_000));
    if (world.nodes.get(address)?.process.up === false) world.startNode(address);
  }
}
