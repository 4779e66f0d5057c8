// Says how each of BullMQ's methods is ordered against the other calls of its `Queue` or `Worker`.
//
// The table is applied to the backend's class, so a method needs no code of its own for that, and a
// method without a row does not compile. call-order.ts does the waiting.

import type { CallOrder } from "./call-order.ts";
import type { MinimalJob } from "./options.ts";

/** Decides when a call starts. It gets the arguments of the method. */
type Order = (calls: CallOrder, call: () => Promise<unknown>, ...args: unknown[]) => Promise<unknown>;

const afterWrites: Order = (calls, call) => calls.afterWrites(undefined, call);
const afterWritesOfJob: Order = (calls, call, id) => calls.afterWrites(id as string, call);
const alone: Order = (calls, call, id) => calls.alone(id as string, call);
const together: Order = (calls, call, id) => calls.together(id as string, call);
const inTurn: Order = (calls, call) => calls.inTurn([], async () => {}, call);
const exclusive: Order = (calls, call) => calls.exclusive(call);
const unordered: Order = (_calls, call) => call();

const aloneOnJobObject: Order = (calls, call, job) => alone(calls, call, (job as MinimalJob).id ?? "");
const aloneOnScheduler: Order = (calls, call, id) => alone(calls, call, `repeat:${String(id)}`);
/** Cleaning finished jobs is routine, can take long, and meets no new job. It delays no producer. */
const exclusiveUnlessFinished: Order = (calls, call, state) =>
  (state === "completed" || state === "failed" ? afterWrites : exclusive)(calls, call);
/** Each new `Queue` stores BullMQ's version by itself. Neither `close` nor a getter waits for that. */
const inTurnUnlessVersion: Order = (calls, call, values) =>
  ("version" in (values as object) ? unordered : inTurn)(calls, call);

/** These methods call `CallOrder` themselves, because one of their steps must not wait. */
const aloneInPart = unordered;
const inTurnInPart = unordered;

const METHOD_ORDER = {
  // Writes
  ...row(inTurnInPart, "addJob", "addJobs", "addFlow"),
  ...row(inTurn, "pause", "removeQueueMetaFields", "setRateLimit", "removeRateLimitKey"),
  ...row(inTurn, "removeDeduplicationKey", "deleteDeduplicationKey"),
  ...row(inTurnUnlessVersion, "setQueueMeta"),
  ...row(aloneInPart, "moveToCompleted", "moveToFailed", "moveToDelayed", "retryJob", "updateData"),
  ...row(alone, "moveToWaitingChildren", "moveJobFromActiveToWait", "promote", "changeDelay", "changePriority"),
  ...row(alone, "remove", "removeUnprocessedChildren", "removeChildDependency", "clearLogs"),
  ...row(aloneOnJobObject, "retryFinishedJob"),
  ...row(aloneOnScheduler, "addJobScheduler", "removeJobScheduler"),
  ...row(together, "updateProgress", "addLog"),
  ...row(exclusive, "promoteJobs", "drain", "obliterate"),
  ...row(exclusiveUnlessFinished, "cleanJobsByState"),
  ...row(afterWrites, "retryFinishedJobs"),
  // Reads
  ...row(afterWritesOfJob, "getJobData", "getState", "isJobInState", "isFinished", "getJobLogs", "getDependencies"),
  ...row(afterWritesOfJob, "getDependencyCounts", "getProcessedChildrenValues", "getIgnoredChildrenFailures"),
  ...row(afterWrites, "getCounts", "getCountsPerPriority", "getRanges", "getMetrics", "paginate"),
  ...row(afterWrites, "getJobScheduler", "isJobScheduler", "getJobSchedulerData"),
  ...row(afterWrites, "getJobSchedulersRange", "getJobSchedulersCount"),
  ...row(afterWrites, "getQueueMeta", "getQueueMetaField", "getQueueMetaFields", "hasQueueMetaField"),
  ...row(afterWrites, "isMaxed", "getRateLimitTtl", "getDeduplicationJobId"),
  // A worker's own loop, maintenance, events and the connection
  ...row(unordered, "moveToActive", "waitForJob", "extendLock", "extendLocks", "updateJobSchedulerNextMillis"),
  ...row(unordered, "moveStalledJobsToWait", "removeOrphanedJobs", "removeDeprecatedPriorityKey"),
  ...row(unordered, "publishEvent", "readEvents", "trimEvents", "setName", "getClientList"),
  ...row(unordered, "waitUntilReady", "close", "disconnect", "disconnectBlocking", "reconnectBlocking"),
};

function row<Name extends string>(order: Order, ...names: Name[]): Record<Name, Order> {
  return Object.fromEntries(names.map((name) => [name, order])) as Record<Name, Order>;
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
    if (order === unordered) continue;
    const method: Method = prototype[name as Listed];
    async function inOrder(this: Backend, ...args: never[]): Promise<unknown> {
      return await order(callsOf(this), () => method.apply(this, args), ...args);
    }
    Object.defineProperty(prototype, name, { value: inOrder, writable: true, configurable: true });
  }
}
