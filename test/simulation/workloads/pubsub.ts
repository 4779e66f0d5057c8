// Redis ports that publish, subscribe, unsubscribe and restart while the cluster has faults.
// A restarted port searches for the leader anew, so ports often sit on different leaders.
import { LOST_WITHIN_MS, type PubSubHistory, violationOfPubSub } from "../checkers/pubsub.ts";
import type { Scenario } from "../scenarios/scenario.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import { sleep } from "./application.ts";
import { PubSubPort, type Subscription } from "./pubsub-port.ts";

const PORTS = 3;
const CHANNELS = ["chat:1", "chat:2", "news"];
const NAMES = [...CHANNELS, "chat:*", "*"];
const SUBSCRIPTIONS_MAX = 3;
const PAUSE_MS_MAX = 300;
/** The share of the runs with leader faults that have pub/sub. Asynchronous runs are slower. */
const RUNS_SHARE = 0.3;
const LEADER_FAULT = /coordinator|leader|hand over|partition|split|orphan|^lose (?!machine)|power cut|sleep/;

/** Whether a run has this workload. */
export function hasPubSub({ pubsub, faults }: Scenario, random: Random): boolean {
  return pubsub ?? (faults.some((fault) => LEADER_FAULT.test(fault)) && chance(random, RUNS_SHARE));
}

export class PubSub {
  readonly #world: World;
  readonly #history: PubSubHistory = { published: [], subscribed: [] };
  readonly #ports: PubSubPort[] = [];
  #started = 0;
  #running = 0;
  #isStopping = false;
  #crash: string | undefined;

  constructor(world: World) {
    this.#world = world;
  }

  start(): void {
    for (let index = 0; index < PORTS; index++) this.#spawn(this.#work(index));
  }

  /** Call it after the faults. @returns the violation */
  async finish(): Promise<string | undefined> {
    const world = this.#world;
    this.#isStopping = true;
    await world.runAsyncUntil(() => this.#running === 0);
    // Machines that are lost for good may have had the majority.
    if (world.lost.size === 0) this.#spawn(this.#reachEveryPort());
    await world.runAsyncUntil(() => this.#running === 0, 120_000);
    // Only a subscriber that lacks a message needs the time to be lost.
    const endAt = world.timers.now + LOST_WITHIN_MS + 1;
    while (world.timers.now < endAt && violationOfPubSub(this.#history, endAt) !== undefined) {
      const until = world.timers.now + 500;
      await world.runAsyncUntil(() => world.timers.now >= until);
    }
    const violation = violationOfPubSub(this.#history, endAt);
    for (const port of this.#ports) this.#spawn(port.close());
    await world.runAsyncUntil(() => this.#running === 0);
    return this.#crash ?? violation;
  }

  #spawn(task: Promise<unknown>): void {
    this.#running++;
    void task
      .catch((error: unknown) => (this.#crash ??= error instanceof Error ? error.stack : String(error)))
      .finally(() => this.#running--);
  }

  async #work(index: number): Promise<void> {
    const random = this.#world.stream(`pub/sub ${index}`);
    let port = this.#startPort(index);
    let subscriptions: Subscription[] = [];
    let subscribing = 0;
    const subscribe = async (): Promise<void> => {
      subscribing++;
      const subscription = await port.subscribe(pick(random, NAMES) ?? "");
      subscriptions.push(subscription);
      subscribing--;
    };
    while (!this.#isStopping) {
      subscriptions = subscriptions.filter(({ record }) => record.endedAt === Infinity);
      if (subscriptions.length + subscribing < SUBSCRIPTIONS_MAX) this.#spawn(subscribe());
      for (let left = between(random, 0, 3); left > 0; left--) this.#spawn(port.publish(pick(random, CHANNELS) ?? ""));
      const leaving = chance(random, 0.1) ? subscriptions.pop() : undefined;
      if (leaving && chance(random, 0.5)) this.#spawn(leaving.unsubscribe());
      else leaving?.leave();
      if (chance(random, 0.02)) {
        await port.close();
        port = this.#startPort(index);
      }
      await sleep(random() * PAUSE_MS_MAX);
    }
  }

  #startPort(index: number): PubSubPort {
    const port = new PubSubPort(this.#world, this.#history, `client port ${++this.#started}`);
    this.#ports[index] = port;
    return port;
  }

  /** Liveness: without faults, every port soon subscribes and publishes again. */
  async #reachEveryPort(): Promise<void> {
    for (const port of this.#ports) {
      while ((await port.subscribe("last")).record.confirmedAt === Infinity) await sleep(PAUSE_MS_MAX);
      while ((await port.publish("last")).outcome !== "ok") await sleep(PAUSE_MS_MAX);
    }
  }
}
