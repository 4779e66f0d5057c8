// Says how each of BullMQ's methods is ordered against the other calls of its `Queue` or `Worker`.
//
// The table is applied to the backend's class, so a method needs no code of its own for that, and a
// method without a row does not compile. call-order.ts does the waiting.

import { outside } from "../../client/context/function-run.ts";
import { checkIsOutside, type PublicCall } from "../../client/context/missing-tx.ts";
import type { CallOrder } from "./call-order.ts";
import type { MinimalJob } from "./options.ts";

/** Decides when a call starts. It gets the arguments of the method. */
type Order = (calls: CallOrder, call: () => Promise<unknown>, ...args: unknown[]) => Promise<unknown>;

const afterWrites: Order = (calls, call) => calls.afterWrites(undefined, call);
const afterWritesOfJob: Order = (calls, call, id) => calls.afterWrites(id as string, call);
const exclusive: Order = (calls, call, id) => calls.exclusive(id as string, call);
const shared: Order = (calls, call, id) => calls.shared(id as string, call);
const ordered: Order = (calls, call) => calls.ordered([], async () => {}, call);
const barrier: Order = (calls, call) => calls.barrier(call);
const unordered: Order = (_calls, call) => call();

const exclusiveOnJobObject: Order = (calls, call, job) => exclusive(calls, call, (job as MinimalJob).id ?? "");
const exclusiveOnScheduler: Order = (calls, call, id) => exclusive(calls, call, `repeat:${String(id)}`);
/** Cleaning finished jobs is routine, takes long, and meets no new job. It delays no producer. */
const barrierUnlessFinished: Order = (calls, call, state) =>
  (state === "completed" || state === "failed" ? afterWrites : barrier)(calls, call);
/** Neither `close` nor a getter waits for the version. */
const orderedUnlessVersion: Order = (calls, call, values) => (isVersion(values) ? unordered : ordered)(calls, call);

/** These methods call `CallOrder` themselves, because one of their steps must not wait. */
const exclusiveInPart = unordered;
const orderedInPart = unordered;

const READS = {
  ...row(afterWritesOfJob, "getJobData", "getState", "isJobInState", "isFinished", "getJobLogs", "getDependencies"),
  ...row(afterWritesOfJob, "getDependencyCounts", "getProcessedChildrenValues", "getIgnoredChildrenFailures"),
  ...row(afterWrites, "getCounts", "getCountsPerPriority", "getRanges", "getMetrics", "paginate"),
  ...row(afterWrites, "getJobScheduler", "isJobScheduler", "getJobSchedulerData"),
  ...row(afterWrites, "getJobSchedulersRange", "getJobSchedulersCount"),
  ...row(afterWrites, "getQueueMeta", "getQueueMetaField", "getQueueMetaFields", "hasQueueMetaField"),
  ...row(afterWrites, "isMaxed", "getRateLimitTtl", "getDeduplicationJobId"),
};

const METHOD_ORDER = {
  // Writes
  ...row(orderedInPart, "addJob", "addJobs", "addFlow"),
  ...row(ordered, "pause", "removeQueueMetaFields", "setRateLimit", "removeRateLimitKey"),
  ...row(ordered, "removeDeduplicationKey", "deleteDeduplicationKey"),
  ...row(orderedUnlessVersion, "setQueueMeta"),
  ...row(exclusiveInPart, "moveToCompleted", "moveToFailed", "moveToDelayed", "retryJob", "updateData"),
  ...row(exclusive, "moveToWaitingChildren", "moveJobFromActiveToWait", "promote", "changeDelay", "changePriority"),
  ...row(exclusive, "remove", "removeUnprocessedChildren", "removeChildDependency", "clearLogs"),
  ...row(exclusiveOnJobObject, "retryFinishedJob"),
  ...row(exclusiveOnScheduler, "addJobScheduler", "removeJobScheduler"),
  ...row(shared, "updateProgress", "addLog"),
  ...row(barrier, "promoteJobs", "drain", "obliterate"),
  ...row(barrierUnlessFinished, "cleanJobsByState"),
  ...row(afterWrites, "retryFinishedJobs"),
  ...READS,
  // A worker's own loop, maintenance, events and the connection
  ...row(unordered, "moveToActive", "waitForJob", "extendLock", "extendLocks", "updateJobSchedulerNextMillis"),
  ...row(unordered, "moveStalledJobsToWait", "removeOrphanedJobs", "removeDeprecatedPriorityKey"),
  ...row(unordered, "publishEvent", "readEvents", "trimEvents", "setName", "getClientList"),
  ...row(unordered, "waitUntilReady", "close", "disconnect", "disconnectBlocking", "reconnectBlocking"),
};

const A_CHANGE: PublicCall = "a change of a queue";

/**
 * A job could run or be gone before the transaction commits, or although it fails. That holds
 * whichever client the queue has, and that client is unknown while the backend connects. A worker's
 * own calls, and a job's progress and log, are never part of a transaction.
 */
const CHANGES: Partial<Record<Listed, PublicCall>> = {
  ...row(A_CHANGE, "remove", "removeUnprocessedChildren", "removeChildDependency", "removeJobScheduler"),
  ...row(A_CHANGE, "updateData", "changeDelay", "changePriority", "promote", "promoteJobs"),
  ...row(A_CHANGE, "retryFinishedJob", "retryFinishedJobs", "removeDeduplicationKey", "deleteDeduplicationKey"),
  ...row(A_CHANGE, "pause", "drain", "obliterate", "cleanJobsByState"),
  ...row(A_CHANGE, "setQueueMeta", "removeQueueMetaFields", "removeRateLimitKey"),
  addJob: "queue.add",
  addJobs: "queue.addBulk",
  addFlow: "flowProducer.add",
  addJobScheduler: "queue.upsertJobScheduler",
};

/** Each new `Queue` stores BullMQ's version, also one that a transaction's function creates. */
function isVersion(meta: unknown): boolean {
  return "version" in (meta as object);
}

function row<Value, Name extends string>(value: Value, ...names: Name[]): Record<Name, Value> {
  return Object.fromEntries(names.map((name) => [name, value])) as Record<Name, Value>;
}

type Method = (...args: never[]) => Promise<unknown>;
type Listed = keyof typeof METHOD_ORDER;
type NeedRows<Backend> = { [Name in keyof Backend as Backend[Name] extends Method ? Name : never]: "needs a row" };

/** Wraps the methods of a class. The compiler names a method without a row, and the reverse. */
export function applyMethodOrder<Backend extends Record<Listed, Method>>(
  prototype: Backend & Omit<NeedRows<Backend>, Listed>,
  callsOf: (backend: Backend) => CallOrder,
): void {
  for (const [name, order] of Object.entries(METHOD_ORDER)) {
    const method: Method = prototype[name as Listed];
    async function inOrder(this: Backend, ...args: never[]): Promise<unknown> {
      return await order(callsOf(this), () => method.apply(this, args), ...args);
    }
    const call = order === unordered ? method : inOrder;
    const publicCall = name in READS ? "a getter of BullMQ" : CHANGES[name as Listed];
    function asOwnWork(this: Backend, ...args: never[]): Promise<unknown> {
      if (publicCall && !(name === "setQueueMeta" && isVersion(args[0]))) checkIsOutside(undefined, publicCall);
      return outside(() => call.apply(this, args));
    }
    Object.defineProperty(prototype, name, { value: asOwnWork, writable: true, configurable: true });
  }
}
