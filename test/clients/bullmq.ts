// Short names for BullMQ's types, for tests and benchmarks.
import type { Job, withBackend } from "bullmq";

/** The classes that work with one backend. */
export type BullMq = ReturnType<typeof withBackend>;
export type Work = (job: Job) => Promise<unknown>;

export interface Closable {
  waitUntilReady(): Promise<unknown>;
  close(force?: boolean): Promise<void>;
}
