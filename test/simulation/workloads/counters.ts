// A client that counts random ranges of a partition, page by page. checkers/counts.ts judges the
// results by the history of all other clients (C16).
import { compareKeys } from "../../../shared/model/record.ts";
import type { Count } from "../checkers/counts.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import { askPage } from "./scans/ask-page.ts";

const EVERY_MS = 100;
const TIMEOUTS_MS = [20, 300, 1_000];

export class Counter {
  readonly counts: Count[] = [];
  readonly #world: World;
  readonly #prefix: string;
  /** In order. */
  readonly #keys: readonly string[];
  readonly #process: Process;
  readonly #random: Random;
  #isOn = true;

  constructor(world: World, prefix: string, keys: readonly string[]) {
    this.#world = world;
    this.#prefix = prefix;
    this.#keys = keys.filter((key) => key.startsWith(prefix)).sort(compareKeys);
    this.#process = new Process("counter", world.timers);
    this.#process.start();
    this.#random = world.stream(this.#process.name);
  }

  stop(): void {
    this.#isOn = false;
  }

  /** Counts again and again. */
  start(): void {
    const random = this.#random;
    this.#world.timers.after(random() * 2 * EVERY_MS, () => {
      if (!this.#isOn) return;
      const { length } = this.#keys;
      const first = chance(random, 0.3) ? 0 : between(random, 0, length - 1);
      const end = chance(random, 0.3) ? length : Math.min(length, first + between(random, 1, 4));
      const sortKeyAt = (place: number): string | undefined => this.#keys[place]?.slice(this.#prefix.length);
      const range = { from: sortKeyAt(first), ...(end < length && { to: sortKeyAt(end) }) };
      this.#next(range, { keys: this.#keys.slice(first, end), invoked: this.#now, count: 0 });
    });
  }

  /** In the unit of the history. */
  get #now(): number {
    return Math.round(this.#world.timers.now * 1e6);
  }

  #next(options: Message, soFar: Omit<Count, "completed">): void {
    const timeoutMs = pick(this.#random, TIMEOUTS_MS);
    askPage(this.#world, this.#process, { count: true, prefix: this.#prefix, timeoutMs, ...options }, (answer) => {
      if (answer["status"] !== "ok") return this.start();
      const { count, cursor } = answer as { count: number; cursor?: string };
      const counted = { ...soFar, count: soFar.count + count };
      if (cursor !== undefined) return this.#next({ ...options, cursor }, counted);
      this.counts.push({ ...counted, completed: this.#now });
      this.start();
    });
  }
}
