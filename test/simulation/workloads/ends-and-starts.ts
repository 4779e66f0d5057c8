// One of two copies ends and starts several times, and then stays down (M11). Its last end may meet
// any step of an earlier drop or refill, or of a change to three copies. Every key must be served
// within the manual's time after it.
import type { KvClient } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { MOVE_KEYS_MAX } from "../../../shared/limits.ts";
import type { ClusterState } from "../../../shared/model/cluster-state.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import { type Application, type ApplicationContext, sleep } from "./application.ts";

const KEYS = Array.from({ length: 40 }, (_, index) => `order ${index}`);
/** docs/performance.md: "about a second" for a node with little data, and otherwise 8 to 11 s. */
const EARLY_DROP_MS_MAX = 1_500;
const LATE_DROP_MS_MAX = 11_000;
const STEP_MS_MAX = 9_000;
const REFILL_MS_MAX = 30_000;

export class EndsAndStarts implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #world: World;

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, _number: number, random: Random): () => Promise<void> {
    return async () => {
      const world = this.#world;
      await kv.putMany(KEYS.map((key) => [key, "placed"]));
      const { id, address } = pick(random, this.#state.members)!;
      const traffic = new AbortController();
      const calling = chance(random, 0.8) && this.#callUntil(kv, random, traffic.signal);
      // On slow disks, a drop outlasts a restart.
      const { syncMsMax } = world.disks;
      world.disks.syncMsMax = pick(random, [3, 30, 100, 100]);
      for (let restarts = pick(random, [0, 1, 1, 1, 2, 3]); restarts > 0; restarts--) {
        world.crashNode(address);
        await this.#gap(random, id);
        world.startNode(address);
        await this.#gap(random, id);
      }
      world.disks.syncMsMax = syncMsMax;
      const isGrowing = chance(random, 0.25);
      if (isGrowing) {
        world.request({ op: "setreplica", rf: 3 }, () => undefined);
        await sleep(random() * pick(random, [0, 20, 100]));
      }
      world.crashNode(address);
      await this.#expectServed(kv, id);
      if (isGrowing) await new Promise((resolve) => world.request({ op: "setreplica", rf: 2 }, resolve));
      traffic.abort();
      await calling;
      world.startNode(address);
      await this.#until(() => this.#isWhole, REFILL_MS_MAX);
      if (!this.#isWhole) this.violation ??= `M11: ${id} has not got its slots back: ${this.#stepOf(id)}`;
    };
  }

  get #state(): ClusterState {
    return this.#world.leader!.core!.state!;
  }

  get #isWhole(): boolean {
    const { operations, members, slots } = this.#state;
    const areUp = members.every(({ state }) => state === "up");
    return operations.length === 0 && areUp && slots.every((slot) => slot.members.length === 2);
  }

  /** Changes with each step of a drop or a refill, of which all batches but the first are one. */
  #stepOf(node: string): string {
    const { operations, members, slots } = this.#state;
    const state = members.find(({ id }) => id === node)?.state;
    const copies = new Set(slots.map((slot) => slot.members.length));
    return JSON.stringify({ state, copies: [...copies].sort((a, b) => a - b), operations });
  }

  /** Ends after any time, or around one of the next steps. */
  async #gap(random: Random, node: string): Promise<void> {
    if (chance(random, 0.4)) return await sleep(random() * pick(random, [300, 2_000, 2_000, 8_000]));
    for (let steps = between(random, 1, 4); steps > 0; steps--) {
      const before = this.#stepOf(node);
      if (!(await this.#until(() => this.#stepOf(node) !== before, pick(random, [2_000, STEP_MS_MAX])))) break;
    }
    await sleep(random() * pick(random, [0, 30, 500]));
  }

  /** @returns false on timeout */
  async #until(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    const { timers } = this.#world;
    const deadline = timers.now + timeoutMs;
    while (!condition() && timers.now < deadline) await sleep(20);
    return condition();
  }

  async #callUntil(kv: KvClient, random: Random, signal: AbortSignal): Promise<void> {
    const calls: Promise<unknown>[] = [];
    const pauseMsMax = pick(random, [200, 2_000]);
    while (!signal.aborted) {
      calls.push(kv.put(`note ${between(random, 0, 7)}`, "new").catch(ignore));
      await sleep(random() * pauseMsMax, signal);
    }
    await Promise.all(calls);
  }

  async #expectServed(kv: KvClient, node: string): Promise<void> {
    const { timers } = this.#world;
    const endedAt = timers.now;
    const limitMs = MOVE_KEYS_MAX < KEYS.length ? LATE_DROP_MS_MAX : EARLY_DROP_MS_MAX;
    const results = await Promise.allSettled(KEYS.map((key) => kv.put(key, "shipped", { timeoutMs: 15_000 })));
    const tookMs = Math.round(timers.now - endedAt);
    const failed = results.filter(({ status }) => status === "rejected").length;
    this.#world.trace(`${failed} of ${KEYS.length} calls have failed, ${tookMs} ms after the last end of ${node}`);
    if (failed > 0 || tookMs > limitMs)
      this.violation ??= `M11: after the last end of ${node}, calls took ${tookMs} ms, and ${failed} failed: ${this.#stepOf(node)}`;
  }
}

function ignore(error: unknown): void {
  if (!(error instanceof KvError)) throw error;
}
