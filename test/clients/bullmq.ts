// The part of BullMQ that tests and benchmarks use. The package is not among ours, so its types
// are not at hand.
import type { JobQueue } from "../../shared/client/adapters/bullmq.ts";
import { load } from "./packages.ts";

export interface Job {
  readonly id: string;
  readonly name: string;
  readonly data: { readonly to?: string };
  waitUntilFinished(events: Closable, timeoutMs: number): Promise<unknown>;
  getChildrenValues(): Promise<Record<string, string>>;
}
export interface Closable {
  waitUntilReady(): Promise<unknown>;
  close(force?: boolean): Promise<void>;
}
export interface Queue extends Closable, JobQueue {
  add(name: string, data: object, options?: object): Promise<Job>;
  addBulk(jobs: readonly { name: string; data: object; opts?: object }[]): Promise<readonly Job[]>;
  getJob(id: string): Promise<{ readonly failedReason: string; readonly stacktrace: readonly string[] }>;
  setGlobalRateLimit(max: number, durationMs: number): Promise<number>;
  getRateLimitTtl(): Promise<number>;
  getJobCounts(...states: string[]): Promise<Readonly<Record<string, number>>>;
}
interface Worker extends Closable {
  on(event: "completed", heard: (job: Job) => void): void;
  run(): Promise<void>;
}
interface Flows extends Closable {
  add(flow: object): Promise<{ readonly job: Job }>;
}
export type Work = (job: Job) => Promise<unknown>;

export interface BullMq {
  readonly Queue: new (name: string, options: object) => Queue;
  readonly Worker: new (name: string, work: Work, options: object) => Worker;
  readonly QueueEvents: new (name: string, options: object) => Closable;
  readonly FlowProducer: new (options: object) => Flows;
}

interface Package extends BullMq {
  withBackend(factory: unknown): BullMq;
  readonly createPostgresBackend: unknown;
}

export function loadBullMq(): Package {
  return load<Package>("bullmq");
}
