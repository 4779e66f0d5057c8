// What an application on top of the client library has to tell the simulator.
import type { KvClient } from "../../../shared/client/client.ts";
import { pause } from "../../../shared/client/requests/retry.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import type { HistoryRecorder } from "../checkers/history.ts";
import type { World } from "../world/world.ts";

export interface ApplicationContext {
  readonly world: World;
  /** That of all clients. */
  readonly history: HistoryRecorder;
  /** Keys that all clients use. */
  readonly sharedKeys: readonly string[];
}

export interface Application {
  /** Keys that only this application writes. */
  readonly keys: readonly string[];
  /** What its clients saw that may not happen, in words. */
  readonly violation: string | undefined;
  /** Looks at its keys when everything has ended. @returns what is wrong, in words */
  judge?(valueOf: (key: string) => unknown): string | undefined;
  /** A new client. Returns what it does in each turn. */
  begin(kv: KvClient, number: number): () => Promise<void>;
}

/** Waits on the virtual clock. Ends sooner if the signal aborts. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await pause({ deadlineAtMs: monotonicMs() + ms, signal }, ms);
}
