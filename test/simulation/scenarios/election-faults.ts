// Faults of elections: bare majorities, candidates that sleep, and coordinators whose files are
// moved, copied or restored.
import { votesNeeded } from "../../../shared/model/cluster-state.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { SimulatedCoordinator } from "../world/simulated-coordinator.ts";
import type { World } from "../world/world.ts";
import { isPresent } from "./replaced-disks.ts";

const OUTAGE_MS_MAX = 2_500;
const SLEEP_MS_MAX = 8_000;

export class ElectionFaults {
  readonly #world: World;
  readonly #random: Random;
  readonly #undo: (delayMs: number, undo: () => void) => void;
  #outages = 0;
  #copy: SimulatedCoordinator | undefined;

  /** @param undo Undoes a fault after a while, unless the end of all faults comes first. */
  constructor(world: World, random: Random, undo: (delayMs: number, undo: () => void) => void) {
    this.#world = world;
    this.#random = random;
    this.#undo = undo;
  }

  /** Whether a copy has yet to find the cluster. The manual excludes other faults until then. */
  get isCopyStarting(): boolean {
    if (this.#copy?.core?.role !== "waiting") this.#copy = undefined;
    return this.#copy !== undefined;
  }

  /**
   * One coordinator restarts, while the others and up to half of the members are down. This ends
   * the previous outage, so consecutive majorities overlap in as little as one voter.
   */
  leaveBareMajority(): void {
    const world = this.#world;
    const random = this.#random;
    const members = world.lineage?.candidates[0]?.members.map(({ address }) => address) ?? [];
    const down = Array.from({ length: members.length / 2 }, () => pick(random, members));
    for (const [address, { process }] of world.nodes) {
      if (down.includes(address)) world.crashNode(address);
      else if (!process.up) world.startNode(address);
    }
    const awake = [...world.coordinators].filter(([, { process }]) => !process.paused).map(([address]) => address);
    for (const address of awake) world.crashCoordinator(address);
    if (awake.length > 0) world.startCoordinator(pick(random, awake));
    const outage = ++this.#outages;
    this.#undo(between(random, 100, OUTAGE_MS_MAX), () => {
      if (outage === this.#outages) this.#startAll();
    });
  }

  /** The machine of the next candidate sleeps while its requests for votes are in flight. */
  sleepInCampaign(): void {
    const world = this.#world;
    const step = pick(this.#random, ["prepare", "prepare", "accept"]);
    const afterMs = this.#random() * 2 * world.network.faults.delayMsMax;
    const sleepMs = between(this.#random, 1_000, SLEEP_MS_MAX);
    world.onRequest = ({ process }, { op }) => {
      if (op !== step) return;
      world.onRequest = undefined;
      const { life } = process;
      this.#undo(afterMs, () => {
        if (process.life !== life || process.paused) return;
        world.trace(`coordinator ${process.name} sleeps for ${sleepMs} ms after ${step}`);
        process.pause();
        this.#undo(sleepMs, () => {
          if (process.life === life && process.paused) process.wakeUp(sleepMs);
        });
      });
    };
  }

  /** Two coordinators restart at each other's addresses, as containers do. */
  moveCoordinator(): void {
    const world = this.#world;
    const [one, other] = this.#twoCoordinators();
    if (!one || !other) return;
    world.trace(`coordinators ${one.process.name} and ${other.process.name} swap their addresses`);
    for (const { process } of [one, other]) world.crashCoordinator(process.name);
    [one.clusterFile, other.clusterFile] = [other.clusterFile, one.clusterFile];
    [one.voterFile, other.voterFile] = [other.voterFile, one.voterFile];
    for (const { process } of [one, other]) world.startCoordinator(process.name);
  }

  /** A coordinator starts on a copy of another one's directory. The original runs, or is down. */
  copyCoordinator(): void {
    const world = this.#world;
    const [original, copy] = this.#twoCoordinators();
    if (!original || !copy) return;
    const isComplete = world.lineage?.candidates.every((state) =>
      state.voters.every(({ id }) => isPresent(world, state, id) && id !== copy.voterFile?.seat),
    );
    // The manual excludes a copy at the address that the cluster has for the original.
    const looksLikeRestart = world.lineage?.candidates.some(({ voters }) =>
      voters.some(({ id, address }) => id === original.voterFile?.seat && address === copy.process.name),
    );
    if (isComplete !== true || looksLikeRestart === true) return;
    world.trace(`${copy.process.name} gets a copy of the files of ${original.process.name}`);
    world.crashCoordinator(copy.process.name);
    copy.clusterFile = original.clusterFile;
    copy.voterFile = original.voterFile;
    world.network.heal();
    this.#startAll();
    const isVoteChanging = world.lineage?.candidates.some(({ voters }) => voters.length % 2 === 0) === true;
    if (!isVoteChanging && chance(this.#random, 0.3)) world.crashCoordinator(original.process.name);
    this.#copy = copy;
  }

  /** A coordinator is restored from a backup. As the manual says, its voter file is deleted. */
  restoreCoordinator(): void {
    const world = this.#world;
    const coordinator = pick(this.#random, [...world.coordinators.values()]);
    const keepsMajority = world.lineage?.candidates.every(
      ({ voters }) => voters.filter(({ kind }) => kind === "node").length >= votesNeeded(voters),
    );
    if (!coordinator || keepsMajority !== true) return;
    world.trace(`coordinator ${coordinator.process.name} loses its vote`);
    world.crashCoordinator(coordinator.process.name);
    coordinator.voterFile = undefined;
    world.startCoordinator(coordinator.process.name);
  }

  #twoCoordinators(): (SimulatedCoordinator | undefined)[] {
    const all = [...this.#world.coordinators.values()];
    const first = pick(this.#random, all);
    const others = all.filter((other) => other !== first);
    return [first, pick(this.#random, others)];
  }

  #startAll(): void {
    const world = this.#world;
    for (const [address, { process }] of world.nodes) if (!process.up) world.startNode(address);
    for (const [address, { process }] of world.coordinators) if (!process.up) world.startCoordinator(address);
  }
}
