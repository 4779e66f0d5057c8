// The key layout and record formats of a queue. All keys of the queue `mail` have the partition key
// `bull:mail`, so they are in one slot, ordered by these sort keys:
//
//   job/ID                    the job, and its place
//   wait/PRIORITY/ORDER/ID    waiting or prioritized
//   delayed/TIME/ORDER/ID     delayed until TIME
//   active/PROCESS            the locks of a process's active jobs; overflows into
//                             `active/PROCESS-1` and so on
//   children/TIME/ORDER/ID    waiting for its children
//   completed/TIME/ORDER/ID
//   failed/TIME/ORDER/ID
//   event/ORDER/PROCESS       the events of one transaction; expires
//   meta                      the queue's metadata
//
// A job's place is the key that indexes it by state, and it has exactly one. A state change updates
// `job/ID` and both places atomically. `child/…`, `log/…`, `large/…`, `scheduler/…`, `unique/…`,
// `next/…`, `metrics/…`, `flow/…`, `clients/…`, `id`, `ids/…`, `stalled` and `limit` are described
// where they are used. `bullmq~bull:mail` lists the queue for the console.

import { nextMicros } from "./clock.ts";

/** BullMQ's serialized job. Fields that are not named here are stored unchanged. */
export interface JobJson {
  id?: string;
  name: string;
  data: string;
  opts: JobOptions;
  progress?: Progress;
  attemptsMade?: number;
  attemptsStarted?: number;
  stalledCounter?: number;
  timestamp: number;
  delay?: number;
  priority?: number;
  processedOn?: number;
  processedBy?: string;
  finishedOn?: number;
  returnvalue?: string;
  failedReason?: string;
  stacktrace?: string;
  deferredFailure?: string;
  parentKey?: string;
  parent?: Parent;
  repeatJobKey?: string;
  deduplicationId?: string;
}

/** A job as BullMQ reads it, with the fields that its types require. */
export type WholeJob = JobJson &
  Required<
    Pick<
      JobJson,
      "id" | "progress" | "attemptsMade" | "attemptsStarted" | "stalledCounter" | "returnvalue" | "failedReason"
    >
  >;

export type Progress = string | boolean | object | number;

export interface JobOptions {
  readonly delay?: number;
  readonly priority?: number;
  readonly lifo?: boolean;
  readonly attempts?: number;
  readonly deduplication?: Deduplication;
  readonly repeat?: { readonly every?: number; readonly offset?: number };
}

export interface Deduplication {
  readonly id: string;
  readonly ttl?: number;
  readonly extend?: boolean;
  readonly replace?: boolean;
  readonly reschedule?: boolean;
  readonly keepLastIfActive?: boolean;
}

/** The parent of a job in a flow, and what the parent does if the job fails. */
export interface Parent {
  readonly id?: string;
  /** Such as `bull:mail` */
  readonly queueKey: string;
  readonly fpof?: boolean;
  readonly cpof?: boolean;
  readonly idof?: boolean;
  readonly rdof?: boolean;
}

/** `job/ID` */
export interface JobRecord {
  readonly job: JobJson;
  /** The job's index key, without the queue's prefix. */
  readonly place: string;
  /** Unfinished children. The keys `child/ID/…` name all children. */
  readonly pending?: number;
  /** Failed children with `failParentOnFailure`. */
  readonly broken?: number;
  readonly hasChildren?: true;
  /** Children are still being added, so the job must not start yet. */
  readonly isHeld?: true;
  readonly hasLogs?: true;
  /** Lines in `log/ID/…`. Undefined: they have to be counted. */
  readonly logs?: number;
  /** Names under `large/`, if the data or the result is not inline. */
  readonly largeData?: string;
  readonly largeResult?: string;
}

/** `child/PARENT/NODE` */
export interface Child extends Outcome {
  /** A child that is added again keeps its other outcomes, at most one per state. */
  readonly earlier?: readonly Outcome[];
}

export interface Outcome {
  readonly state: "unprocessed" | "processed" | "ignored" | "failed";
  /** The result as JSON, or the failure reason */
  readonly value?: string;
  /** `large/…` in the parent's queue has the result. */
  readonly largeResult?: string;
}

/** `active/PROCESS`: the locks, by job. */
export type Locks = Readonly<Record<string, Lock>>;
export interface Lock {
  readonly token: string;
  /** The expiry, by the cluster's clock. */
  readonly until: number;
}

/** `meta`, with BullMQ's own names. */
export type Meta = Readonly<Record<string, string | number>>;

export const EVENT_TTL_MS = 3_600_000;

/** `event/ORDER/PROCESS`. Release 0.3.0 has stored null there for an aborted transaction. */
export interface EventRecord {
  readonly events: readonly Fields[];
  /** Written and deleted keys that other processes cache. */
  readonly put?: readonly string[];
  readonly gone?: readonly string[];
  /** The job, if it is small and the only entry of `put`. It saves an idle worker a read. */
  readonly job?: JobRecord;
}
/** An event as BullMQ reads it: `event` is its name. */
export type Fields = Readonly<Record<string, string>>;

export type State = "wait" | "prioritized" | "delayed" | "active" | "waiting-children" | "completed" | "failed";

const DIGITS = 16;
/** In the year 2255 */
const ORDER_MAX = 9e15;
const PRIORITY_DIGITS = 7;
const PRIORITY_MAX = 10 ** PRIORITY_DIGITS - 1;
/** Sorts between the priorities 0 and 1. */
const PRIORITIZED_FROM = "0".repeat(PRIORITY_DIGITS + 1);

/** A sequence number: microseconds since 1970, strictly increasing within this process. */
export function nextOrder(): string {
  return String(nextMicros()).padStart(DIGITS, "0");
}

/** The sequence number for a time in ms since 1970. */
export function orderAt(timeMs: number): string {
  return String(timeMs * 1_000).padStart(DIGITS, "0");
}

/** @param isFirst LIFO: the job goes ahead of all others with its priority. */
export function waitPlace(id: string, priority = 0, isFirst = false): string {
  const order = nextOrder();
  const ordered = isFirst ? `0${String(ORDER_MAX - Number(order)).padStart(DIGITS, "0")}` : `1${order}`;
  return `${waitPrefix(priority)}${ordered}/${id}`;
}

/** As on Redis, a negative priority ranks between 0 and 1. */
export function waitPrefix(priority: number): string {
  // Records of release 0.3.0 can have text or null.
  const rank = Math.max(-PRIORITY_MAX, Math.min(Math.trunc(priority) || 0, PRIORITY_MAX));
  const digits = String(rank < 0 ? PRIORITY_MAX + rank : rank).padStart(PRIORITY_DIGITS, "0");
  return rank < 0 ? `wait/${PRIORITIZED_FROM}${digits}/` : `wait/${digits}/`;
}

/** @param timeMs Since 1970 */
export function timePlace(list: "delayed" | "children" | "completed" | "failed", id: string, timeMs: number): string {
  return `${list}/${timeText(timeMs)}/${nextOrder()}/${id}`;
}

export function timeText(timeMs: number): string {
  return String(Math.max(0, Math.min(Math.floor(timeMs), Number.MAX_SAFE_INTEGER))).padStart(DIGITS, "0");
}

/** When a job in `delayed/…`, `completed/…` and the like is due, or was finished. */
export function timeOf(place: string): number {
  return Number(place.split("/")[1]);
}

/** The id in a place. Ids may have slashes. */
export function idOf(place: string): string {
  let start = 0;
  for (let part = 0; part < 3; part++) {
    start = place.indexOf("/", start) + 1;
    if (start === 0) return "";
  }
  return place.slice(start);
}

export function stateOf(place: string): State {
  if (place.startsWith("wait/")) return place.startsWith(waitPrefix(0)) ? "wait" : "prioritized";
  const list = place.slice(0, place.indexOf("/"));
  return list === "children" ? "waiting-children" : (list as State);
}

export interface ListedPlaces {
  readonly prefix: string;
  readonly from?: string;
}

/** The key range of each of BullMQ's states. */
export const PLACES: Readonly<Record<string, ListedPlaces>> = {
  wait: { prefix: waitPrefix(0) },
  waiting: { prefix: waitPrefix(0) },
  prioritized: { prefix: "wait/", from: PRIORITIZED_FROM },
  delayed: { prefix: "delayed/" },
  "waiting-children": { prefix: "children/" },
  completed: { prefix: "completed/" },
  failed: { prefix: "failed/" },
};

/** `log/ID/NUMBER`: the lines that a job has logged. */
export function logPrefix(id: string): string {
  return `log/${encodeURIComponent(id)}/`;
}

/** `child/PARENT/NODE`: the children of a job (flows.ts). */
export function childrenPrefix(id: string): string {
  return `child/${encodeURIComponent(id)}/`;
}

/** `unique/ID`: the job that holds a deduplication id (deduplication.ts). */
export function holderName(id: string): string {
  return `unique/${id}`;
}

let largeCount = 0;
export function largeName(process: string): string {
  // The sequence restarts when the process first learns the cluster's time.
  return `${nextOrder()}-${process}-${++largeCount}`;
}

/** `large/NAME`: data or a result that is too large for `job/ID`. */
export function largeKey(name: string): string {
  return `large/${name}`;
}

export function keyPrefix(queueKey: string): string {
  return `${queueKey}~`;
}

/** Listing keys share a partition, so one scan lists all queues. */
export function listingKey(queueKey: string): string {
  return `bullmq~${queueKey}`;
}
