// Faults of the leader, and of the network around it. Other coordinators may take over meanwhile.
import { between, chance, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

export const COORDINATORS = ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"] as const;
const PART_MS_MAX = 5_000;
const FREEZE_MS_MAX = 6_000;
const ORPHANING_MS_MAX = 300;
const ACKNOWLEDGING_MS_MAX = 1_500;
/** Another coordinator needs up to two seconds to take over. */
const ORPHANED_MS_MIN = 2_000;
const ORPHANED_MS_MAX = 5_000;
const SECLUDED_MS = 20_000;

export class LeaderFaults {
  readonly #world: World;
  readonly #random: Random;
  readonly #undo: (delayMs: number, undo: () => void) => void;
  #isSecluded = false;

  /** @param undo Undoes a fault after a while, unless the end of all faults comes first. */
  constructor(world: World, random: Random, undo: (delayMs: number, undo: () => void) => void) {
    this.#world = world;
    this.#random = random;
    this.#undo = undo;
  }

  /**
   * Pauses the leader while another coordinator may take over. Then the old leader resumes, and
   * does not know yet that it was replaced.
   */
  rival(): void {
    const world = this.#world;
    const { leader } = world;
    if (!leader) return;
    const other = COORDINATORS.find((address) => address !== leader.process.name) ?? COORDINATORS[0];
    world.trace(`coordinator ${leader.process.name} is paused`);
    leader.process.pause();
    if (world.coordinators.get(other)?.process.up !== true) world.startCoordinator(other);
    this.#undo(between(this.#random, 10, 6_000), () => {
      world.trace(`coordinator ${leader.process.name} resumes`);
      leader.process.resume();
    });
  }

  /** Pauses the leader for so long that another one takes over. Half of its connections break. */
  freeze(): void {
    const { leader, network } = this.#world;
    const random = this.#random;
    if (!leader) return;
    this.#world.trace(`coordinator ${leader.process.name} stalls`);
    leader.process.pause();
    for (const connection of network.connectionsOf(leader.process.name)) if (chance(random, 0.5)) connection.break();
    this.#undo(between(random, 2_000, FREEZE_MS_MAX), () => leader.process.resume());
  }

  /** Cuts the leader off from one node, which others can still reach. */
  part(address: string): void {
    const { leader } = this.#world;
    if (!leader) return;
    this.#separate(leader.process.name, address);
    this.#healLater();
  }

  /**
   * Cuts the leader and one node off from all others. The others soon have another leader. The old
   * one may not notice that.
   */
  strand(companion: string): void {
    const { leader, nodes } = this.#world;
    if (!leader) return;
    const { name } = leader.process;
    for (const address of [...nodes.keys(), ...COORDINATORS]) {
      if (address === companion || address === name) continue;
      this.#separate(name, address);
      this.#separate(companion, address);
    }
    this.#healLater();
  }

  /**
   * For a moment the leader reaches one node alone. Then it dies, and the node hangs until another
   * coordinator leads. Then the node comes back with writes that no other replica has.
   */
  orphan(address: string): void {
    const { leader, nodes, network } = this.#world;
    const random = this.#random;
    const holder = nodes.get(address)?.process;
    if (!leader || holder?.up !== true || holder.paused) return;
    const { name } = leader.process;
    this.#world.trace(`writes of ${name} reach ${address} alone`);
    for (const other of nodes.keys()) if (other !== address) network.block(name, other);
    this.#undo(between(random, 50, ORPHANING_MS_MAX), () => {
      this.#world.crashCoordinator(name);
      holder.pause();
    });
    this.#undo(between(random, ORPHANED_MS_MIN, ORPHANED_MS_MAX), () => {
      network.heal();
      holder.resume();
      if (!leader.process.up) this.#world.startCoordinator(name);
    });
  }

  /**
   * The leader dies, after most of its last writes, their acknowledgements, or its answers were
   * lost.
   */
  loseLast(what: "writes" | "answers" | "acknowledgements"): void {
    const world = this.#world;
    const { leader, network, nodes } = world;
    const random = this.#random;
    if (!leader) return;
    const { name } = leader.process;
    const clients = network.connectionsOf(name).map(({ client }) => client.process.name);
    world.trace(`most of the last ${what} of ${name} are lost`);
    for (const other of what === "answers" ? clients : nodes.keys()) {
      if (!chance(random, 0.7)) continue;
      if (what === "acknowledgements") network.block(other, name);
      else network.block(name, other);
    }
    const diesAfterMs = what === "acknowledgements" ? ACKNOWLEDGING_MS_MAX : ORPHANING_MS_MAX;
    this.#undo(between(random, 10, diesAfterMs), () => world.crashCoordinator(name));
    this.#undo(between(random, diesAfterMs + 200, diesAfterMs + 700), () => {
      network.heal();
      if (!leader.process.up) world.startCoordinator(name);
    });
  }

  /** By `stepdown`, or by SIGTERM and a restart. */
  handOver(): void {
    const { leader } = this.#world;
    if (!leader) return;
    if (chance(this.#random, 0.3)) leader.retire(() => this.stop(leader));
    else this.#world.request({ op: "stepdown" }, () => undefined, leader.process.name);
  }

  /** The leader hands over while its last writes reach only some nodes. */
  handOverHalfWritten(): void {
    const { leader, nodes, network } = this.#world;
    if (!leader) return;
    for (const node of nodes.keys()) if (chance(this.#random, 0.5)) network.block(leader.process.name, node);
    this.#world.trace(`${leader.process.name} reaches only some nodes, and hands over`);
    this.handOver();
    this.#undo(between(this.#random, 100, 1_500), () => network.heal());
  }

  /** The standby that is asked to take over stalls, so that the leader may resume first. */
  stallSuccessor(): void {
    const { network, coordinators } = this.#world;
    network.intercept = ({ to, message }) => {
      if (message["takeover"] !== true) return undefined;
      const successor = coordinators.get(to)?.process;
      network.intercept = undefined;
      this.#undo(0, () => {
        this.#world.trace(`successor ${to} stalls`);
        successor?.pause();
      });
      this.#undo(between(this.#random, 500, 2_500), () => successor?.resume());
      return undefined;
    };
    this.handOver();
  }

  /** The leader restarts without a handover. Its last answers arrive. */
  stop(leader = this.#world.leader): void {
    const world = this.#world;
    if (!leader) return;
    const { name } = leader.process;
    world.trace(`coordinator ${name} stops`);
    leader.stop();
    // Also after the faults have ended: a stopped coordinator never leads again.
    leader.process.after(between(this.#random, 50, 250), () => {
      world.crashCoordinator(name);
      world.startCoordinator(name);
    });
  }

  /** Answers of the leader arrive late at most of its clients. */
  delayAnswers(): void {
    const { leader, network } = this.#world;
    const random = this.#random;
    if (!leader) return;
    const { name } = leader.process;
    this.#world.trace(`most clients get the answers of ${name} late`);
    for (const { client } of network.connectionsOf(name))
      if (client.process.name.startsWith("client") && chance(random, 0.7)) network.block(name, client.process.name);
    this.#healLater();
  }

  /**
   * The leader reaches no storage node, or gets no answers from them, for a long time. Its standbys
   * still reach it. This happens to one leader at a time.
   */
  seclude(): void {
    const { leader, nodes, network } = this.#world;
    const random = this.#random;
    if (!leader || this.#isSecluded) return;
    const { name } = leader.process;
    const isDeaf = chance(random, 0.5);
    this.#world.trace(`${name} ${isDeaf ? "gets no answer from any" : "reaches no"} storage node`);
    for (const node of nodes.keys())
      if (isDeaf) network.block(node, name);
      else this.#separate(name, node);
    this.#isSecluded = true;
    this.#undo(SECLUDED_MS, () => {
      network.heal();
      this.#isSecluded = false;
    });
  }

  /**
   * The leader keeps some nodes, and the other coordinators get the others. So for a moment, two
   * leaders may each have a quorum of some slots.
   */
  split(): void {
    const { leader, nodes } = this.#world;
    const random = this.#random;
    if (!leader) return;
    const { name } = leader.process;
    const others = COORDINATORS.filter((address) => address !== name);
    for (const other of others) this.#separate(name, other);
    for (const node of nodes.keys())
      if (chance(random, 0.5)) this.#separate(name, node);
      else for (const other of others) this.#separate(other, node);
    this.#healLater();
  }

  #separate(a: string, b: string): void {
    const { network } = this.#world;
    this.#world.trace(`nothing passes between ${a} and ${b}`);
    network.block(a, b);
    network.block(b, a);
    for (const connection of network.connectionsOf(a)) {
      const { client, server } = connection;
      if (client.process.name === b || server.process.name === b) connection.break();
    }
  }

  #healLater(): void {
    const { network } = this.#world;
    const random = this.#random;
    this.#undo(between(random, 1_000, PART_MS_MAX), () => network.heal());
  }
}
