// Lets BullMQ 6 keep its queues in Holdfast:
//
//   setDefaultBackendFactory(bullmqBackend(await connect()));
//
// `Queue`, `Worker`, `QueueEvents` and `FlowProducer` then work as they do with Redis. How the
// queues are stored is in store/schema.ts.

import { randomUUID } from "node:crypto";
import { KvError } from "../../errors.ts";
import type { Atomic } from "../atomic.ts";
import type { KvClient } from "../client.ts";
import { retryTransient } from "../requests/retry-transient.ts";
import type { Transaction } from "../transaction.ts";
import { BullmqBackend } from "./bullmq/backend.ts";
import { newJobKeys } from "./bullmq/operations/jobs.ts";
import type { JobOptions } from "./bullmq/store/schema.ts";
import type { BackendNeeds } from "./bullmq/options.ts";
import { Site } from "./bullmq/store/queue-state.ts";
import { checkAdapter } from "./common.ts";

const sites = new WeakMap<object, Site>();

/**
 * Returns what BullMQ's `setDefaultBackendFactory` and `withBackend` take. All queues share the
 * client. Close it yourself, after the queues and workers.
 * @param client Modules that cannot wait pass a function that connects. It is called for the first
 *   queue, and again until there is a leader.
 * @throws KvError BAD_REQUEST
 */
export function bullmqBackend(
  client: KvClient | (() => Promise<KvClient>),
): (name: string, options: object, needs?: BackendNeeds) => BullmqBackend {
  if (typeof client !== "function") checkAdapter(client, {}, []);
  return (name, options, needs = {}) => {
    const site =
      sites.get(client) ?? new Site(typeof client === "function" ? connected(client) : Promise.resolve(client));
    sites.set(client, site);
    return new BullmqBackend(site, name, options, needs);
  };
}

async function connected(connect: () => Promise<KvClient>): Promise<KvClient> {
  return await retryTransient(() => connect(), {
    pauseMs: 0,
    shouldRetry: (error) => error instanceof KvError && error.retryable,
  });
}

/** What `addJob` uses of BullMQ's `Queue`. */
export interface JobQueue {
  /** Such as `bull:mail` */
  readonly qualifiedName: string;
  readonly defaultJobOptions?: object;
}

/** They need a look at what the queue has, which a list of changes cannot take. */
const REFUSED = ["jobId", "deduplication", "parent", "repeat"] as const;

/**
 * Adds a job to `kv.atomic()` or to a transaction: it is in the queue if all other changes are
 * made, too.
 * @param options BullMQ's job options, except for `jobId`, `deduplication`, `parent` and `repeat`
 * @returns the id of the job
 * @throws KvError BAD_REQUEST
 */
export function addJob(
  changes: Pick<Atomic, "putJson"> | Pick<Transaction, "putJson">,
  queue: JobQueue,
  name: string,
  data: unknown,
  options: object = {},
): string {
  const opts: JobOptions = { attempts: 0, ...queue.defaultJobOptions, ...options };
  const refused = REFUSED.find((option) => option in opts);
  if (refused !== undefined)
    throw new KvError(
      "BAD_REQUEST",
      `addJob does not take ${refused}: add such a job with queue.add; nothing was sent`,
    );
  const id = randomUUID();
  const job = { name, data: JSON.stringify(data ?? {}), opts, timestamp: Date.now() };
  for (const [key, value, ttlMs] of newJobKeys(queue.qualifiedName, id, job)) changes.putJson(key, value, { ttlMs });
  return id;
}
