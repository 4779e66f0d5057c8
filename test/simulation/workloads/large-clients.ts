// Clients that load a simulated cluster with large values. They come in two kinds.
//
// - Greedy clients keep several large puts and gets in flight, each on a key of its own.
// - Slow readers ask for large values and take a long time to read the answers.
//
// Nothing is retried. The history gets a short label in place of each value.
import { errorOf } from "./client.ts";
import { Connected } from "./connected.ts";
import type { HistoryRecorder } from "../checkers/history.ts";
import { between, chance, pick } from "../world/random.ts";
import type { World } from "../world/world.ts";

export interface LargePlan {
  readonly greedyClients: number;
  readonly slowReaders: number;
  /** Answers that one slow reader waits for at a time. */
  readonly slowReads: number;
  /** Operations that one greedy client keeps in flight. */
  readonly inFlight: number;
  /** Operations of a client, one after the other, for each that it keeps in flight. */
  readonly rounds: number;
  readonly valueBytesMax: number;
  readonly timeoutMs: number;
}

/** Part of the name of a process that reads slowly. */
export const SLOW_READER = "slow reader";
/** Numbers of greedy clients in the history start here. */
const FIRST_LARGE_CLIENT = 100;
const PAUSE_MS = 50;

export class LargeClients {
  readonly #world: World;
  readonly #plan: LargePlan;
  readonly #history: HistoryRecorder;
  readonly #padding: string;
  readonly keys: readonly string[];
  #running = 0;
  #values = 0;

  constructor(world: World, plan: LargePlan, history: HistoryRecorder) {
    this.#world = world;
    this.#plan = plan;
    this.#history = history;
    this.#padding = "x".repeat(plan.valueBytesMax);
    this.keys = Array.from({ length: plan.greedyClients * plan.inFlight }, (_, index) => `large ${index}`);
  }

  get done(): boolean {
    return this.#running === 0;
  }

  start(): void {
    const { greedyClients, slowReaders, slowReads, inFlight, rounds } = this.#plan;
    for (let index = 0; index < greedyClients; index++) {
      const client = new Connected(this.#world, `client ${FIRST_LARGE_CLIENT + index}`);
      for (const key of this.keys.slice(index * inFlight, (index + 1) * inFlight))
        this.#repeat(client, rounds, (next) => this.#ask(client, FIRST_LARGE_CLIENT + index, key, next));
    }
    for (let index = 0; index < slowReaders; index++) {
      const client = new Connected(this.#world, `client ${SLOW_READER} ${index}`);
      for (let count = 0; count < slowReads; count++)
        this.#repeat(client, rounds, (next) => this.#readSlowly(client, next));
    }
  }

  #repeat({ random }: Connected, times: number, once: (next: () => void) => void): void {
    this.#running++;
    const next = (left: number): void => {
      if (left === 0) return void this.#running--;
      this.#world.timers.after(random() * PAUSE_MS, () => once(() => next(left - 1)));
    };
    next(times);
  }

  #ask(client: Connected, number: number, key: string, next: () => void): void {
    const { random } = client;
    const reads = chance(random, 0.2);
    const label = `${key}#${++this.#values}`;
    const bytes = between(random, 0, this.#plan.valueBytesMax);
    const value = `${label}\n${this.#padding.slice(0, bytes)}`;
    const operation = `large:${this.#values}`;
    const message = reads ? { op: "get", key } : { op: "put", key, value, operation };
    const handle = this.#history.invoke({
      client: number,
      key,
      ...(reads ? { op: "get" } : { op: "put", value: label }),
    });
    client.ask({ ...message, timeoutMs: this.#plan.timeoutMs }, (answer) => {
      if (answer["status"] === "ok") {
        const shown = reads ? labelOf(String(answer["value"])) : label;
        handle.ok({ result: { value: shown, version: String(answer["version"]) } });
      } else if (answer["code"] === "NOT_FOUND") handle.ok({ result: { value: null } });
      else if (reads || errorOf(answer).outcome === "failed") handle.failed();
      else handle.unknown();
      next();
    });
  }

  #readSlowly(client: Connected, next: () => void): void {
    const key = pick(client.random, this.keys);
    client.ask({ op: "get", key, timeoutMs: this.#plan.timeoutMs }, next);
  }
}

/** What the history keeps of a value. */
export function labelOf(value: string): string {
  const end = value.indexOf("\n");
  return end < 0 ? value : value.slice(0, end);
}
