// Changes the definition, one deploy at a time: builds that are killed or compete, prunes, and both
// at once. What the releases may expect follows from the calls that have ended, and never from the
// stored definition.
import type { KvError } from "../../../../shared/errors.ts";
import { Process } from "../../world/process.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import type { World } from "../../world/world.ts";
import { sleep } from "../application.ts";
import { libraryClient } from "../library-client.ts";
import { asResult, insist, isDuplicate, isMishap, type Limits } from "./library-calls.ts";
import { type Instance, instanceOf, type Release, RELEASES } from "./releases.ts";
import { stall } from "./stalls.ts";

/** Of the indexes that only one release declares. `unsure` may be either, or half built. */
type Status = "ready" | "absent" | "unsure";

export interface Expectations extends Readonly<Record<Release, Status>> {
  /** Whether the old release may not prune, and is locked out once its indexes are absent. */
  readonly outdates: boolean;
}

export interface Deploy {
  /** Holds from its start to its end. */
  readonly during: Expectations;
  readonly prunes: boolean;
  /** With the errors of the builds that a duplicate has stopped. */
  readonly ended: Promise<KvError[]>;
}

/** Lets some calls begin first, and stall through the whole deploy. */
const DELAY_MS_MAX = 60;

export class Deploys {
  readonly #world: World;
  readonly #random: Random;
  readonly #instances: readonly Instance[];
  readonly #version: number;
  #now: Expectations;
  #kills = 0;

  /** The old release has been prepared. @param version Of the new one. */
  constructor(world: World, instances: readonly Instance[], version: number) {
    this.#world = world;
    this.#random = world.stream("deploys");
    this.#instances = instances;
    this.#version = version;
    this.#now = { old: "ready", new: "absent", outdates: version > 0 };
  }

  /** The releases that need a build, and may run one. */
  get unprepared(): Release[] {
    return RELEASES.filter((release) => this.#now[release] !== "ready" && (release === "new" || !this.#now.outdates));
  }

  /** A time without a change. */
  none(): Deploy {
    return { during: this.#now, prunes: false, ended: Promise.resolve([]) };
  }

  begin(mayPrune: boolean): Deploy {
    const random = this.#random;
    const unprepared = pick(random, this.unprepared);
    const prunes = mayPrune && chance(random, unprepared ? 0.1 : 0.9);
    const dropped = this.#now.outdates ? "old" : pick(random, RELEASES);
    const changed = prunes ? dropped : unprepared;
    if (!changed) return this.none();
    this.#world.trace(`a deploy ${prunes ? "drops" : "builds"} the indexes of the ${changed} release`);
    this.#set(changed, "unsure");
    const ended = sleep(random() * DELAY_MS_MAX).then(() => (prunes ? this.#drop(changed) : this.#build(changed)));
    return { during: this.#now, prunes, ended };
  }

  async #build(release: Release): Promise<KvError[]> {
    if (chance(this.#random, 0.3)) await this.#killBuild(release);
    const builders = this.#instances.slice(chance(this.#random, 0.3) ? 0 : -1);
    const refusals = (await Promise.all(builders.map((instance) => this.#prepare(instance, release)))).flat();
    if (refusals.length < builders.length) this.#set(release, "ready");
    return refusals;
  }

  /** At times the release builds its indexes again, and one call stalls through the other. */
  async #drop(release: Release): Promise<KvError[]> {
    const random = this.#random;
    const pruner = pick(random, this.#instances)![release === "old" ? "new" : "old"];
    const prune = (): Promise<void> => insist(() => pruner.prune());
    const builder = pick(random, this.#instances)!;
    if (!this.unprepared.includes(release) || chance(random, 0.5)) {
      await prune();
      this.#set(release, "absent");
      return [];
    }
    const limits = chance(random, 0.5) ? stall("after scanPage", prune) : {};
    let refusals: KvError[] = [];
    const throughBuild = stall(
      "before scanPage",
      async () => (refusals = await this.#prepare(builder, release, limits)),
    );
    try {
      await pruner.prune(throughBuild);
      if (refusals.length === 0) this.#set(release, "ready");
    } catch (error) {
      if (!isMishap(error)) throw error;
      await prune();
      this.#set(release, "absent");
    }
    return refusals;
  }

  async #prepare(instance: Instance, release: Release, limits: Limits = {}): Promise<KvError[]> {
    try {
      await insist(() => instance[release].prepare(limits));
      return [];
    } catch (error) {
      if (!isDuplicate(error)) throw error;
      return [error];
    }
  }

  /** The last requests of the process may arrive much later. */
  async #killBuild(release: Release): Promise<void> {
    const world = this.#world;
    const process = new Process(`client that builds ${++this.#kills}`, world.timers);
    const kv = libraryClient(world, process, 1_000);
    const ending = new AbortController();
    const build = instanceOf(kv, this.#version)[release].prepare({ signal: ending.signal }).catch(asResult);
    await sleep(between(this.#random, 5, 60) * (world.network.faults.delayMsMax + 1));
    world.trace(`${process.name} dies`);
    process.die();
    world.network.breakAll(process);
    ending.abort();
    void kv.close(); // stops its timers, and waits for ever for the dead connections
    await build;
  }

  #set(release: Release, status: Status): void {
    this.#now = { ...this.#now, [release]: status };
  }
}
