// A backend for BullMQ 6 that stores its queues in Holdfast:
//
//   setDefaultBackendFactory(bullmqBackend(await connect()));
//
// `Queue`, `Worker`, `QueueEvents` and `FlowProducer` then work as they do with Redis.
// bullmq/backend.ts is the entry point of every call, and bullmq/store/schema.ts has the key
// layout.

import { randomUUID } from "node:crypto";
import { badRequest, KvError } from "../errors.ts";
import { jsonTextOf } from "../json.ts";
import { utf8Bytes } from "../model/record.ts";
import { Atomic } from "../client/transactions/atomic.ts";
import type { CommitOptions, KvClient } from "../client/client.ts";
import { CLIENT_INTERNALS, mismatchOf } from "../client/requests/client-internals.ts";
import { waitFor } from "../client/waits/deadline.ts";
import { retryTransient } from "../client/requests/retries/retry-transient.ts";
import { Transaction, WRITE_BY_PRESENCE } from "../client/transactions/transaction.ts";
import { BullmqBackend } from "./bullmq/backend.ts";
import { duplicateKeys, type JobWrite, newJobKeys } from "./bullmq/operations/jobs.ts";
import { advancedMsOf, processNowMs } from "./bullmq/store/clock.ts";
import { checkJobId } from "./bullmq/store/limits.ts";
import { type JobJson, type JobOptions, keyPrefix } from "./bullmq/store/schema.ts";
import { type BackendNeeds, checkRanges, customIdOf, numberOf } from "./bullmq/options.ts";
import { QueueRegistry } from "./bullmq/store/queue-state.ts";
import { checkAdapter } from "./common.ts";
import { CallDeadline } from "../client/connection/takeover-signs.ts";

export type { BackendNeeds, BullmqBackend };

const RECONNECT_PAUSE_MS = 50;

const registries = new WeakMap<object, QueueRegistry>();
/** Brands our backends, also for another copy of this module, such as the CommonJS one. */
const CLIENT = Symbol.for("holdfast.bullmq.client");
const CONNECT = Symbol.for("holdfast.bullmq.connect");

interface Branded {
  /** The backend's client, once that is known */
  readonly [CLIENT]?: () => KvClient | undefined;
  readonly [CONNECT]?: () => Promise<KvClient>;
}

/**
 * Returns the factory for BullMQ's `setDefaultBackendFactory` and `withBackend`. All queues share
 * the client. Close it yourself, after the queues and workers.
 *
 * BullMQ up to 6.0.9 does not load without `ioredis`. Before 6.3.9, which has `withBackend`, pass
 * the backend as a constructor's last argument. The backend also writes keys below `bull:~flow/`.
 *
 * Besides the differences from Redis in docs/adapters.md#what-is-different, it has these:
 *
 * - Locks and delays follow the cluster's clock. Only a scheduler's `pattern` and `endDate` follow
 *   the local one.
 * - Each process takes ids from a block of its own, so processes can swap neighbouring jobs. In a
 *   backlog of over 128 jobs, a worker reserves up to six times its `concurrency`.
 * - A flow takes several commits if it has over 25 jobs, or is too large for a transaction.
 * - All calls of a queue wait for its `drain`, `obliterate`, `promoteJobs`, and a `clean` of
 *   unfinished jobs. Getters and `close` wait up to 5 s for earlier writes.
 * - After a delete or a restore of a queue's keys, counts can be wrong until it has repaired its
 *   indexes.
 * - `remove` reports a parent before its children, and without a `waiting` event.
 * - Retention by `count` keeps up to a tenth more jobs while the queue is busy.
 * - `obliterate` leaves the queue's counter of ids, and no parents.
 * - A scheduler never overwrites a running or finished job.
 * - `addBulk` throws if a parent is missing, and `clean` includes jobs with a negative priority.
 * - A worker whose lock has expired can still finish its job, until that counts as stalled.
 * - A `ttl` or `count` may be text, the `prevTS` of metrics is a whole minute, and
 *   `getDependencies` has other cursors.
 * - If a job has a log or children, each byte that URL-encoding escapes in its id counts three
 *   times towards the limit.
 * @param client A client, or a function that connects, for modules without top-level await. The
 *   function is called for the first queue, and again after each failure.
 * @throws KvError BAD_REQUEST
 */
export function bullmqBackend(
  client: KvClient | (() => Promise<KvClient>),
): (name: string, options: object, needs?: BackendNeeds) => BullmqBackend {
  if (typeof client !== "function") checkAdapter(client, {}, []);
  return (name, options, needs = {}) => {
    const registry =
      registries.get(client) ?? new QueueRegistry(typeof client === "function" ? client : Promise.resolve(client));
    registries.set(client, registry);
    const brand: Branded = {
      [CLIENT]: () => (typeof client === "function" ? registry.connection.client : client),
      [CONNECT]: () => registry.connection.connectOnce(),
    };
    return Object.assign(new BullmqBackend(registry, name, options, needs), brand);
  };
}

/** The part of BullMQ's `Queue` that `addJob` uses. */
export interface JobQueue {
  /** Such as `bull:mail` */
  readonly qualifiedName: string;
  readonly defaultJobOptions?: object;
}

/** These options change other keys of the queue, which only its backend can do. */
const REFUSED = ["deduplication", "parent", "repeat"] as const;
const ID_NEEDS_TRANSACTION =
  "kv.atomic() cannot read whether a jobId is taken: pass the tx of kv.transaction to addJob; nothing was sent";

/** The options that `addJob` reads itself. It stores all of them. */
interface AddOptions extends JobOptions {
  readonly jobId?: unknown;
  readonly timestamp?: unknown;
  readonly sizeLimit?: number;
}

/**
 * Adds a job to a transaction or to `kv.atomic()`, so that it commits with the other changes.
 *
 * If the queue has a job with its `jobId`, the commit leaves out this job, emits `duplicated`, and
 * applies the other changes. That takes a read, so `kv.atomic()` refuses `jobId`.
 *
 * A running job with that id can cause a conflict in every run, if it calls `updateProgress` or
 * `log` without a pause.
 * @param changes Of a client with the same cluster and prefix as the queue's
 * @param job The name, data and options of `queue.add`, without `deduplication`, `parent` and `repeat`
 * @returns the id of the job
 * @throws KvError BAD_REQUEST, or TOO_LARGE beyond `sizeLimit`
 */
export function addJob<Queue extends JobQueue>(
  changes: Pick<Atomic, "putJson"> | Pick<Transaction, "putJson">,
  queue: Queue,
  ...job: Queue extends { add(name: infer Name, data: infer Data, options?: infer Options): unknown }
    ? [name: Name, data: Data, options?: Omit<Options, "deduplication" | "parent" | "repeat">]
    : [name: string, data: unknown, options?: object]
): string {
  const [name, data, options] = job as [string, unknown, AddOptions?];
  const client = clientOf(queue);
  const atomic = Transaction.atomicOf(changes) ?? changes;
  const committing = Atomic.clientOf(atomic);
  checkMatch(committing, client);
  const key = queue.qualifiedName;
  const customId = customIdOf(options?.jobId);
  const id = customId ?? randomUUID();
  const added = newJobKeys(key, id, jobOf(queue, client, name, data, options));
  if (customId === undefined) putAll(changes, added);
  else if (isTransaction(changes)) {
    checkJobId({ key, clientPrefix: CLIENT_INTERNALS.get(committing ?? {})?.prefix ?? "" }, id);
    const duplicated = duplicateKeys(key, id);
    changes[WRITE_BY_PRESENCE](`${keyPrefix(key)}job/${id}`, (exists) => putAll(changes, exists ? duplicated : added));
  } else throw badRequest(ID_NEEDS_TRANSACTION);
  if (!client && committing)
    Atomic.require(atomic as Atomic, (limits) => checkOnceConnected(committing, queue, limits));
  return id;
}

/** Also one of another copy of the library. */
function isTransaction(changes: object): changes is Transaction {
  return WRITE_BY_PRESENCE in changes;
}

/** The job that `queue.add` would pass to the backend. @throws KvError BAD_REQUEST, TOO_LARGE */
function jobOf(
  queue: JobQueue,
  client: KvClient | undefined,
  name: string,
  data: unknown,
  given?: AddOptions,
): JobJson {
  // As in BullMQ, `jobId` has no default.
  const opts: AddOptions = { attempts: 0, ...queue.defaultJobOptions, ...given, jobId: given?.jobId };
  const refused = REFUSED.find((option) => option in opts);
  if (refused !== undefined)
    throw badRequest(
      `addJob does not take ${refused}: add such a job with queue.add, after the commit; nothing was sent`,
    );
  checkRanges(opts);
  const text = jsonTextOf(data ?? {}) ?? "{}";
  // With BullMQ's own message, which programs may match.
  if (opts.sizeLimit && utf8Bytes(text) > opts.sizeLimit)
    throw new KvError("TOO_LARGE", `The size of job ${name} exceeds the limit ${opts.sizeLimit} bytes`);
  return { name, data: text, opts, timestamp: (numberOf(opts.timestamp) || processNowMs()) + advancedMsOf(client) };
}

function putAll(changes: Pick<Atomic, "putJson"> | Pick<Transaction, "putJson">, writes: readonly JobWrite[]): void {
  for (const [key, value, ttlMs] of writes) changes.putJson(key, value, { ttlMs });
}

/**
 * Undefined while the backend connects, and for a plain object that only names a queue.
 * @throws KvError BAD_REQUEST
 */
function clientOf(queue: JobQueue): KvClient | undefined {
  const { backend } = queue as { readonly backend?: Branded };
  if (backend && !backend[CLIENT])
    throw badRequest(
      "addJob needs a queue that uses bullmqBackend: set the backend before you make the queue; nothing was sent",
    );
  return (backend ?? (queue as Branded))[CLIENT]?.();
}

/** @throws KvError BAD_REQUEST if the job would be stored where no worker of its queue looks */
function checkMatch(committing: object | undefined, ofQueue: KvClient | undefined): void {
  const mismatch = mismatchOf(committing, ofQueue);
  const advice = "begin the transaction on the client that bullmqBackend got; nothing was sent";
  if (mismatch === "cluster") throw badRequest(`the queue is in another cluster: ${advice}`);
  if (mismatch === "prefix") throw badRequest(`the queue's client has another prefix: ${advice}`);
}

/**
 * `checkMatch` for a backend that is still connecting.
 * @throws KvError also if it does not connect in time
 */
async function checkOnceConnected(committing: object, queue: JobQueue, limits: CommitOptions): Promise<void> {
  const connect = (queue as { readonly backend?: Branded }).backend?.[CONNECT];
  if (!connect) return;
  const internals = CLIENT_INTERNALS.get(committing);
  const { timeoutMs = internals?.explicitTimeoutMs, signal } = limits;
  const deadline = new CallDeadline(internals?.finder.takeover, { timeoutMs, signal });
  const connecting = retryTransient(connect, {
    deadlineAtMs: deadline.deadlineAtMs,
    signal,
    pauseMs: RECONNECT_PAUSE_MS,
  });
  const result = await waitFor(deadline, (done) => {
    connecting.finally(done).catch(() => {}); // it is awaited below
    return () => {};
  });
  if (result === "done") return checkMatch(committing, await connecting);
  if (result === "aborted")
    throw new KvError("CANCELLED", "aborted by the caller; nothing was sent", { aborted: true });
  throw new KvError("NO_LEADER", `the backend of ${queue.qualifiedName} did not connect in time; nothing was sent`);
}
