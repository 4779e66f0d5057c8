// Loses whole zones: while other faults happen, and one after the other at the end (M8).
import { effectiveCopies } from "../../../shared/model/cluster-state.ts";
import { type Random, between } from "../world/random.ts";
import type { World } from "../world/world.ts";

const ZONES = ["eu-1a", "eu-1b", "eu-1c"] as const;
/** One of so many seeds has zones, unless its shape says something else. */
const SEEDS_WITH_ZONES = 7;
const LOST_EVERY_MS = 4_000;
const LOST_MS_MAX = 3_000;
/** A leader checks for new zones every two seconds, and then it moves copies and votes. */
const SPREAD_MS = 10_000;
const SPREAD_MS_MAX = 60_000;
/** The longest acceptable failover after the loss of a zone. */
const FAILOVER_MS_MAX = 4_000;
const KEYS = 8;

export function hasZones(seed: number): boolean {
  return seed % SEEDS_WITH_ZONES === 2;
}

export function zoneAt(index: number): string {
  return ZONES[index % ZONES.length] as string;
}

export class Zones {
  readonly #world: World;
  readonly #random: Random;
  #on = true;

  constructor(world: World) {
    this.#world = world;
    this.#random = world.stream("zones");
  }

  /** Kills a whole zone from time to time, until `end`. */
  loseSome(): void {
    const world = this.#world;
    world.timers.after(this.#random() * 2 * LOST_EVERY_MS, () => {
      if (!this.#on) return;
      const lost = this.#kill(zoneAt(between(this.#random, 0, ZONES.length - 1)));
      world.timers.after(between(this.#random, 10, LOST_MS_MAX), () => this.#on && this.#restart(lost));
      this.loseSome();
    });
  }

  /** From now on, others restart what is down. */
  end(): void {
    this.#on = false;
  }

  /**
   * Without other faults, each zone is killed in turn. Then every key must soon take a write.
   * @returns the violation
   */
  loseEach(): string | undefined {
    const world = this.#world;
    world.runFor(SPREAD_MS);
    world.runUntil(() => world.leader?.core?.state?.operations.length === 0, SPREAD_MS_MAX);
    if (!this.#canLoseAny()) return undefined;
    for (const zone of ZONES) {
      const lost = this.#kill(zone);
      for (let key = 0; key < KEYS; key++) {
        if (!this.#isWritten(`zone ${key}`))
          return `M8: without ${zone}, "zone ${key}" took no write for ${FAILOVER_MS_MAX} ms`;
      }
      this.#restart(lost);
      world.runFor(SPREAD_MS);
    }
    return undefined;
  }

  /** Whether there are three copies of everything, and three zones for them. */
  #canLoseAny(): boolean {
    const { leader, nodes, lost } = this.#world;
    const state = leader?.core?.state;
    if (!state || lost.size > 0 || effectiveCopies(state.rf, state.members.length) !== 3) return false;
    // A cancelled `setreplica 2` leaves slots with two.
    if (state.slots.some(({ members }) => members.length !== 3)) return false;
    return new Set(state.members.map(({ address }) => nodes.get(address)?.zone)).size === ZONES.length;
  }

  #isWritten(key: string): boolean {
    const { timers } = this.#world;
    const until = timers.now + FAILOVER_MS_MAX;
    while (timers.now < until) {
      const message = { op: "put", key, value: "1", timeoutMs: 500 };
      const answer = this.#world.ask(message, 2 * FAILOVER_MS_MAX, this.#world.leader?.process.name);
      if (answer["status"] === "ok") return true;
      this.#world.trace(`${key}: ${JSON.stringify(answer)}`);
      this.#world.runFor(50);
    }
    return false;
  }

  #kill(zone: string): string[] {
    const there = [...this.#world.nodes].filter(([, node]) => node.zone === zone && node.process.up);
    this.#world.trace(`zone ${zone} is lost`);
    for (const [address] of there) this.#world.crashNode(address);
    return there.map(([address]) => address);
  }

  #restart(addresses: readonly string[]): void {
    const { nodes, lost } = this.#world;
    for (const address of addresses)
      if (nodes.get(address)?.process.up === false && !lost.has(address)) this.#world.startNode(address);
  }
}
