// Two busy callers for each everyday call, on real processes. It counts their errors, and checks
// that every call was applied at most once, and every confirmed one exactly once.
import type { KvClient, LockOptions } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { type Caller, EVERYDAY_CALLS } from "../../simulation/workloads/everyday-calls.ts";
import { until } from "../polling.ts";

interface Kind {
  readonly name: string;
  readonly callers: readonly Caller[];
  readonly results: unknown[];
  readonly errors: Error[];
  begun: number;
}

interface Failure {
  readonly text: string;
  /** Since the start of its call. */
  readonly afterMs: number;
}

export interface Verdict {
  readonly calls: number;
  readonly errors: readonly string[];
  /** The errors that have reached a caller. */
  readonly failures: readonly Failure[];
  readonly miscounted: readonly string[];
}

export class BusyCallers implements AsyncDisposable {
  readonly #kinds: readonly Kind[];
  readonly #running: Promise<unknown>;
  readonly #failures: Failure[] = [];
  #isStopped = false;

  private constructor(kinds: readonly Kind[]) {
    this.#kinds = kinds;
    this.#running = Promise.all(kinds.flatMap((kind) => kind.callers.map((caller) => this.#call(kind, caller))));
  }

  /** @param clients Those of the two callers, who share their keys. They may be the same. */
  static async start(clients: readonly [KvClient, KvClient], lockTimes?: LockOptions): Promise<BusyCallers> {
    const kinds: Kind[] = [];
    for (const [name, callerOf] of Object.entries(EVERYDAY_CALLS)) {
      const callers: Caller[] = [];
      for (const [index, kv] of clients.entries())
        callers.push(await callerOf(kv.prefix(`${name}:`), index, lockTimes));
      kinds.push({ name, callers, results: [], errors: [], begun: 0 });
    }
    return new BusyCallers(kinds);
  }

  /** Waits until some further calls of each kind have succeeded. */
  async progress(): Promise<void> {
    const before = this.#kinds.map(({ results }) => results.length);
    await until("calls of each kind", () => this.#kinds.every(({ results }, at) => results.length > before[at]! + 4));
  }

  async stop(): Promise<Verdict> {
    this.#isStopped = true;
    await this.#running;
    for (const { callers, errors } of this.#kinds)
      errors.push(
        ...callers.flatMap(({ hiddenErrors = [] }) => hiddenErrors).filter((error) => !errors.includes(error)),
      );
    return {
      calls: this.#kinds.reduce((sum, { begun }) => sum + begun, 0),
      errors: this.#kinds.flatMap(({ name, errors }) => errors.map(({ message }) => `${name}: ${message}`)),
      failures: this.#failures,
      miscounted: (await Promise.all(this.#kinds.map(miscountOf))).flat(),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    for (const { callers } of this.#kinds) for (const caller of callers) await caller.close?.();
  }

  async #call(kind: Kind, caller: Caller): Promise<void> {
    while (!this.#isStopped) {
      const startMs = performance.now();
      await caller.call(kind.begun++).then(
        (result) => kind.results.push(result),
        (error: Error) => {
          kind.errors.push(error);
          this.#failures.push({ text: `${kind.name}: ${error.message}`, afterMs: performance.now() - startMs });
        },
      );
    }
  }
}

async function miscountOf({ name, callers: [first], results, errors }: Kind): Promise<string[]> {
  if (first?.isDistinct && new Set(results).size < results.length) return [`${name}: two calls have the same result`];
  if (!first?.applied) return [];
  const applied = (await first.applied()) ?? 0;
  const unknown = errors.filter((error) => error instanceof KvError && error.outcome === "unknown").length;
  const isRight = applied >= results.length && applied <= results.length + unknown;
  return isRight ? [] : [`${name}: ${applied} applied, ${results.length} confirmed, ${unknown} unknown`];
}
