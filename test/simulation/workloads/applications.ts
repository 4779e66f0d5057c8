// Runs applications on top of the real client library. Each of their clients repeats one task while
// the cluster has faults.
import { type Application, type ApplicationContext, sleep } from "./application.ts";
import { Bookings } from "./bookings.ts";
import { BusyCounter } from "./busy-counter.ts";
import { CollectionUsers } from "./collections/collections.ts";
import { CutPipelines } from "./pipelines/cut-pipelines.ts";
import { EndsAndStarts } from "./ends-and-starts.ts";
import { ErasedStream } from "./erased-stream.ts";
import { Invoices } from "./invoices.ts";
import { LateWriters } from "./late-writers.ts";
import { libraryClient } from "./library-client.ts";
import { LiveQueries } from "./live-queries/live-queries.ts";
import { Locks } from "./locks.ts";
import { Neighbours } from "./neighbours.ts";
import { Pipelines } from "./pipelines/pipelines.ts";
import { Process } from "../world/process.ts";
import { chance } from "../world/random.ts";
import { RefilledStream } from "./refilled-stream.ts";
import { StreamUsers } from "./streams.ts";
import { Tokens } from "./tokens.ts";
import { Transfers } from "./transfers.ts";
import type { World } from "../world/world.ts";

export interface ApplicationPlan {
  readonly does: keyof typeof APPLICATIONS;
  readonly clients: number;
  /** How often each client does it. */
  readonly rounds: number;
  /** Longest pause before each round. */
  readonly pauseMsMax: number;
  /** How long an operation takes at most, with its retries. Some clients have the default instead. */
  readonly timeoutMs: number;
}

const APPLICATIONS = {
  locks: Locks,
  pipelines: Pipelines,
  cutPipelines: CutPipelines,
  transfers: Transfers,
  lateWrites: LateWriters,
  tokens: Tokens,
  streams: StreamUsers,
  refills: RefilledStream,
  erases: ErasedStream,
  bookings: Bookings,
  invoices: Invoices,
  endsAndStarts: EndsAndStarts,
  neighbours: Neighbours,
  busyCounter: BusyCounter,
  liveQueries: LiveQueries,
  collections: CollectionUsers,
} as const;
/** Numbers of their clients in the history start here. */
const CLIENT_FIRST = 500;
/** This share of the clients has no `timeoutMs`, so a takeover postpones their deadlines (C22). */
const DEFAULT_TIMEOUT_SHARE = 0.25;

/** The clients of one application. */
export class ApplicationClients {
  readonly application: Application;
  readonly #world: World;
  readonly #plan: ApplicationPlan;
  #running = 0;
  #crash: string | undefined;

  constructor(context: ApplicationContext, plan: ApplicationPlan) {
    this.#world = context.world;
    this.#plan = plan;
    this.application = new APPLICATIONS[plan.does](context);
  }

  get done(): boolean {
    return this.#running === 0;
  }

  violation(valueOf: (key: string) => unknown): string | undefined {
    return this.#crash ?? this.application.violation ?? this.application.judge?.(valueOf);
  }

  start(): void {
    for (let number = CLIENT_FIRST; number < CLIENT_FIRST + this.#plan.clients; number++) {
      this.#running++;
      void this.#work(number)
        .catch((error: unknown) => (this.#crash ??= error instanceof Error ? error.stack : String(error)))
        .finally(() => this.#running--);
    }
  }

  async #work(number: number): Promise<void> {
    const { rounds, pauseMsMax } = this.#plan;
    const hasDefault = chance(this.#world.stream(`timeout of client ${number}`), DEFAULT_TIMEOUT_SHARE);
    const timeoutMs = hasDefault ? undefined : this.#plan.timeoutMs;
    await using kv = libraryClient(this.#world, new Process(`client ${number}`, this.#world.timers), timeoutMs);
    const random = this.#world.stream(`client ${number}`);
    const round = this.application.begin(kv, number, random);
    for (let left = rounds; left > 0; left--) {
      await sleep(random() * pauseMsMax);
      await round();
    }
  }
}
