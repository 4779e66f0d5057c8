// What a queue stores. All keys of the queue `mail` begin with `bull:mail~`, so they are in one
// slot, in the order of the rest:
//
//   job/ID                    the job, and its place: where it waits, or who works on it
//   wait/PRIORITY/ORDER/ID    waits for a worker
//   delayed/TIME/ORDER/ID     waits for its time
//   active/PROCESS            jobs that a process works on, each with its lock. If they are many,
//                             `active/PROCESS-1` and so on have the later ones
//   children/TIME/ORDER/ID    waits until its children are finished
//   completed/TIME/ORDER/ID
//   failed/TIME/ORDER/ID
//   event/ORDER/PROCESS       what one transaction did; expires
//   meta                      settings of the queue
//
// A job is in exactly one place. Whatever moves it writes `job/ID` and both places in one
// transaction.
// `child/…`, `log/…`, `large/…`, `scheduler/…`, `unique/…`, `next/…`, `metrics/…` and `limit` are
// described where they are used. `bullmq~bull:mail` says that the queue exists, for the console.

/** BullMQ's own form of a job. Fields that are not named here are stored as they are. */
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

/** A job as BullMQ reads it. Its types say that all of these are there. */
export type WholeJob = JobJson &
  Required<
    Pick<
      JobJson,
      "id" | "progress" | "attemptsMade" | "attemptsStarted" | "stalledCounter" | "returnvalue" | "failedReason"
    >
  >;

/** Whatever JSON can hold */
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
  /** Its other key, without the beginning that all keys of the queue share. */
  readonly place: string;
  /** Unfinished children. The keys `child/ID/…` name all children. */
  readonly pending?: number;
  /** Children that have failed, and let this job fail. */
  readonly broken?: number;
  readonly hasChildren?: true;
  /** More children are being added. */
  readonly isHeld?: true;
  readonly hasLogs?: true;
  /** Lines in `log/ID/…`. Undefined: they have to be counted. */
  readonly logs?: number;
  /** `large/…` has the data, or the result. */
  readonly largeData?: string;
  readonly largeResult?: string;
}

/** `child/PARENT/NODE` */
export interface Child {
  readonly state: "unprocessed" | "processed" | "ignored" | "failed";
  /** The result as JSON, or why it has failed */
  readonly value?: string;
  /** `large/…` in the parent's queue has the result. */
  readonly largeResult?: string;
}

/** `active/PROCESS`: the locks, by job. */
export type Locks = Readonly<Record<string, Lock>>;
export interface Lock {
  readonly token: string;
  /** By the clock of the process. */
  readonly until: number;
}

/** `meta`, with BullMQ's own names. */
export type Meta = Readonly<Record<string, string | number>>;

/** How long events are kept. */
export const EVENT_TTL_MS = 3_600_000;

/** `event/ORDER/PROCESS` */
export interface EventRecord {
  readonly events: readonly Fields[];
  /** Keys that were written or deleted, if workers have to know. */
  readonly put?: readonly string[];
  readonly gone?: readonly string[];
  /** The job, if it is a small one and `put` has no other. An idle worker then need not read it. */
  readonly job?: JobRecord;
}
/** An event as BullMQ reads it: `event` is its name. */
export type Fields = Readonly<Record<string, string>>;

export type State = "wait" | "prioritized" | "delayed" | "active" | "waiting-children" | "completed" | "failed";

const DIGITS = 16;
/** In the year 2255 */
const ORDER_MAX = 9e15;
const PRIORITY_DIGITS = 7;

let lastOrder = 0;
/** Microseconds since 1970. Each is larger than the one before. */
export function nextOrder(): string {
  lastOrder = Math.max(lastOrder + 1, Date.now() * 1_000);
  return String(lastOrder).padStart(DIGITS, "0");
}

/** Where `nextOrder` was at this time, in ms since 1970. */
export function orderAt(timeMs: number): string {
  return String(timeMs * 1_000).padStart(DIGITS, "0");
}

/** @param isFirst It overtakes all others with this priority. */
export function waitPlace(id: string, priority = 0, isFirst = false): string {
  const order = nextOrder();
  const ordered = isFirst ? `0${String(ORDER_MAX - Number(order)).padStart(DIGITS, "0")}` : `1${order}`;
  return `${waitPrefix(priority)}${ordered}/${id}`;
}

export function waitPrefix(priority: number): string {
  return `wait/${String(priority).padStart(PRIORITY_DIGITS, "0")}/`;
}

/** @param timeMs Since 1970 */
export function timePlace(list: "delayed" | "children" | "completed" | "failed", id: string, timeMs: number): string {
  return `${list}/${timeText(timeMs)}/${nextOrder()}/${id}`;
}

export function timeText(timeMs: number): string {
  return String(Math.max(0, Math.floor(timeMs))).padStart(DIGITS, "0");
}

/** When a job in `delayed/…`, `completed/…` and the like is due, or was finished. */
export function timeOf(place: string): number {
  return Number(place.split("/")[1]);
}

/** The id in a place. Ids may have slashes. */
export function idOf(place: string): string {
  return place.split("/").slice(3).join("/");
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

/** BullMQ's states, and the beginning of the keys of each. */
export const PLACES: Readonly<Record<string, ListedPlaces>> = {
  wait: { prefix: waitPrefix(0) },
  waiting: { prefix: waitPrefix(0) },
  prioritized: { prefix: "wait/", from: waitPrefix(1).slice("wait/".length) },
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

/** A name that no other large value has. */
export function largeName(process: string): string {
  return `${nextOrder()}-${process}`;
}

/** `large/NAME`: data or a result that is too large for `job/ID`. */
export function largeKey(name: string): string {
  return `large/${name}`;
}

/** What keys of the queue `bull:mail` begin with. */
export function beginning(queueKey: string): string {
  return `${queueKey}~`;
}

/** These keys are in one slot, too, so that one scan lists all queues. */
export function listingKey(queueKey: string): string {
  return `bullmq~${queueKey}`;
}
