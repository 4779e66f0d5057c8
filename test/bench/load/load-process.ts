// Controls the load process: sends orders, receives figures, and measures the CPU time of every
// process of a store meanwhile.
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { type Counters, type Counts, perOperation } from "../systems/counters.ts";
import { cpuByRole, cpuMicros, type Roles } from "../systems/process-figures.ts";
import type { Target } from "../systems/driver.ts";
import type { Store } from "../systems/store.ts";
import type { Workload } from "./workload.ts";

export type ToLoad =
  | ({ readonly type: "jobs" } & JobOrder)
  | ({ readonly type: "messages" } & MessageOrder)
  | ({ readonly type: "stream" } & StreamOrder)
  | ({ readonly type: "everyday" } & EverydayOrder)
  | ({ readonly type: "collection" } & CollectionOrder)
  | { readonly type: "fill"; readonly target: Target; readonly keys: number; readonly valueBytes: number }
  | {
      readonly type: "measure";
      readonly target: Target;
      readonly workload: Workload;
      readonly seed: number;
      readonly warmMs: number;
      readonly measureMs: number;
      /**
       * With a rate, operations are sent on schedule (open loop). Without it, each caller sends its
       * next operation when the last one is answered (closed loop).
       */
      readonly ratePerSecond?: number;
    };

export interface JobOrder {
  readonly target: Target;
  /**
   * `start`: how long it takes until an idle worker starts a new job. `count`: one count of the
   * waiting jobs, which is checked against the `jobs` that were added. `share`: finishes jobs for
   * `ms`, beside other processes.
   */
  readonly work: "add" | "finish" | "share" | "start" | "count";
  readonly atOnce: number;
  /** It ends after so many jobs, or after this time. */
  readonly jobs?: number;
  readonly ms?: number;
}

export interface MessageOrder {
  /** Of a server that speaks the Redis protocol, on this machine. */
  readonly port: number;
  readonly publishers: number;
  readonly subscribers: number;
  readonly ms: number;
  /** `flood`: each publisher waits for its reply. `single`: also for all subscribers. */
  readonly pace: "flood" | "single" | { readonly perSecond: number };
}

export interface StreamOrder {
  readonly target: Target;
  readonly name: string;
  /**
   * `commit`: adds each message atomically with an order and a job, on Holdfast. `deliver`: how
   * long it takes until an idle reader has a new message. `read`: old messages.
   */
  readonly work: "add" | "commit" | "deliver" | "read";
  readonly inFlight?: number;
  /** A writer pauses for a random time up to this after each add. It counts in the rate only. */
  readonly pauseMsMax?: number;
  /** It ends after so many messages, or after this time. */
  readonly messages?: number;
  readonly ms?: number;
}

export interface EverydayOrder {
  readonly target: Target;
  /** One of `CALLS`. */
  readonly call: string;
  readonly ms: number;
}

export interface CollectionOrder extends EverydayOrder {
  /** How many the store is filled with. */
  readonly records: number;
  readonly inFlight: number;
  /** Further callers, which insert meanwhile and are not measured. */
  readonly writers?: number;
  /** Of another collection than the usual one. */
  readonly name?: string;
}

export type FromLoad =
  | { readonly type: "filled" | "measuring" | "measuredUntil" }
  | ({ readonly type: "measured" } & Measured)
  | { readonly type: "failed"; readonly message: string };

export interface Measured {
  readonly operations: number;
  readonly seconds: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
  /** How often each error occurred. Failed operations are not in `operations`. */
  readonly errors: Readonly<Record<string, number>>;
  /** Operations of each connection. Absent in an open loop. */
  readonly byConnection?: readonly number[];
  /** By how much the machine code of the load process has changed in size. */
  readonly compiledBytes?: number;
  /** The transactions of a `share` on Holdfast. */
  readonly commits?: { readonly all: number; readonly refused: number };
}

/** Figures of one run. `cpu` is in microseconds per operation, by role, including the load. */
export interface RunFigures extends Measured {
  readonly cpu: Readonly<Record<string, number>>;
  /** Per operation, of the store and its clients. Only if the load process has counters. */
  readonly counts?: Counts;
}

/** Merges the runs of concurrent load processes. The latencies are those of the slowest. */
export function together(runs: readonly RunFigures[]): RunFigures {
  const operations = runs.reduce((sum, run) => sum + run.operations, 0);
  const total = (pick: (run: RunFigures) => number | undefined): number =>
    runs.reduce((sum, run) => sum + (pick(run) ?? 0) * run.operations, 0) / Math.max(1, operations);
  const slowest = runs.reduce((worst, run) => (run.p99Ms > worst.p99Ms ? run : worst));
  // Each process has measured its own CPU time, all that of the servers, and the counts of all.
  const shared = (pick: (run: RunFigures) => number | undefined): number => total(pick) / runs.length;
  const micros = (role: string): number => (role === "load" ? total : shared)(({ cpu }) => cpu[role]);
  const counts = { messages: shared((run) => run.counts?.messages), syncs: shared((run) => run.counts?.syncs) };
  return {
    ...slowest,
    operations,
    seconds: Math.max(...runs.map((run) => run.seconds)),
    cpu: Object.fromEntries(Object.keys(slowest.cpu).map((role) => [role, micros(role)])),
    ...(slowest.counts && { counts }),
  };
}

export class LoadProcess {
  readonly #counters: Counters | undefined;
  readonly #child: ChildProcess;
  /** Received, but not yet read by `#answer`: two messages can arrive at once. */
  readonly #messages: FromLoad[] = [];
  #taker: ((message: FromLoad) => void) | undefined;

  /** @param counters Are read at both ends of each measurement. */
  constructor(counters?: Counters) {
    this.#counters = counters;
    this.#child = fork(fileURLToPath(new URL("load-main.js", import.meta.url)), { stdio: ["ignore", 2, 2, "ipc"] });
    this.#child.on("message", (message) => this.#received(message as FromLoad));
    this.#child.on("exit", () => this.#received({ type: "failed", message: "the load process ended" }));
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  async fill(target: Target, keys: number, valueBytes: number): Promise<void> {
    this.#order({ type: "fill", target, keys, valueBytes });
    await this.#answer("filled");
  }

  async measure(order: Omit<Extract<ToLoad, { type: "measure" }>, "type">, roles: Roles): Promise<RunFigures> {
    return await this.#measure({ type: "measure", ...order }, { roles });
  }

  async measureJobs(order: JobOrder, store: Pick<Store, "roles">): Promise<RunFigures> {
    return await this.#measure({ type: "jobs", ...order }, store);
  }

  async measureMessages(order: MessageOrder, roles: Roles): Promise<RunFigures> {
    return await this.#measure({ type: "messages", ...order }, { roles });
  }

  async measureStream(order: StreamOrder, store: Pick<Store, "roles">): Promise<RunFigures> {
    return await this.#measure({ type: "stream", ...order }, store);
  }

  async measureCall(order: EverydayOrder, store: Pick<Store, "roles">): Promise<RunFigures> {
    return await this.#measure({ type: "everyday", ...order }, store);
  }

  async measureCollection(order: CollectionOrder, store: Pick<Store, "roles">): Promise<RunFigures> {
    return await this.#measure({ type: "collection", ...order }, store);
  }

  /** @param store Is asked twice, because PostgreSQL starts a process for each connection. */
  async #measure(order: ToLoad, store: Pick<Store, "roles">): Promise<RunFigures> {
    // A store that runs inside the load process must not count twice.
    const own = store.roles.some(({ pid }) => pid === this.pid) ? [] : [{ role: "load", pid: this.pid }];
    const read = async () => ({ cpu: cpuByRole([...store.roles, ...own]), counts: await this.#counters?.read() });
    this.#order(order);
    await this.#answer("measuring");
    const before = await read();
    await this.#answer("measuredUntil");
    const after = await read();
    const { type: _, ...measured } = await this.#answer("measured");
    const counts = before.counts && after.counts && perOperation(before.counts, after.counts, measured.operations);
    return { ...measured, cpu: cpuMicros(before.cpu, after.cpu, measured.operations), ...(counts && { counts }) };
  }

  async stop(): Promise<void> {
    if (this.#child.kill("SIGKILL")) await once(this.#child, "exit");
  }

  #order(order: ToLoad): void {
    this.#child.send(order);
  }

  #received(message: FromLoad): void {
    this.#messages.push(message);
    const taker = this.#taker;
    this.#taker = undefined;
    const first = taker && this.#messages.shift();
    if (first) taker(first);
  }

  /** @throws Error if the load failed or its process ended */
  async #answer<Type extends FromLoad["type"]>(type: Type): Promise<Extract<FromLoad, { type: Type }>> {
    const message = this.#messages.shift() ?? (await new Promise<FromLoad>((resolve) => (this.#taker = resolve)));
    if (message.type === "failed") throw new Error(`load: ${message.message}`);
    if (message.type !== type) throw new Error(`load: expected ${type}, got ${message.type}`);
    return message as Extract<FromLoad, { type: Type }>;
  }
}
