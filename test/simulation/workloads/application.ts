// The interface between the simulator and an application that runs on the real client library.
import type { KvClient } from "../../../shared/client/client.ts";
import { pause } from "../../../shared/client/waits/deadline.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import type { Clients } from "./clients.ts";
import type { Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

export interface ApplicationContext {
  readonly world: World;
  /** Generates and records operations on the shared keys. */
  readonly clients: Pick<Clients, "draw" | "record" | "history">;
  /** Keys that all clients use. */
  readonly sharedKeys: readonly string[];
  /** The run counts the calls that are served, so each needs a timeout that can be met. */
  readonly countsServed: boolean;
  /** The cluster's time may jump, so keys may expire at any time, or outlive the run. */
  readonly wrongClocks: boolean;
}

export interface Application {
  /** Keys that only this application writes. */
  readonly keys: readonly string[];
  /** A description of the first anomaly that its clients observed. */
  readonly violation: string | undefined;
  /** Does what takes real time, before the virtual clock starts. */
  load?(): Promise<unknown>;
  /** Checks its keys at the end of the run. @returns the violation */
  judge?(valueOf: (key: string) => unknown): string | undefined;
  /** A new client. Returns what it does in each round. */
  begin(kv: KvClient, number: number, random: Random): () => Promise<void>;
}

/** Waits on the virtual clock. Ends sooner if the signal aborts. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await pause({ deadlineAtMs: monotonicMs() + ms, signal }, ms);
}
