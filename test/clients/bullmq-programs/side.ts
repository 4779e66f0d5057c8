// One side of the comparison: BullMQ's classes on one backend, for the queues of one program.
import { createHash } from "node:crypto";
import type * as Bull from "bullmq";
import { addJob } from "../../../shared/adapters/bullmq.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import type { BullMq, Closable } from "../bullmq.ts";
import type { Options } from "./values.ts";

/** Where the counters of a program's queues start, so that their ids stand out in any text. */
export const FIRST_IDS = [770_000_000, 880_000_000] as const;
const NUMBERED = /\b(?:77|88)00\d{5}\b/g;
/** A longer text is compared by its hash. */
const TEXT_CHARS_MAX = 200;
const STATES = ["waiting", "prioritized", "delayed", "active", "waiting-children", "completed", "failed"] as const;
export type State = (typeof STATES)[number];

export interface Backend {
  /** The classes of each client */
  readonly clients: readonly BullMq[];
  /** What each client stores in. Redis has none. */
  readonly kvs?: readonly KvClient[];
  readonly connection: object;
  /** Where a listener starts. */
  readonly lastEventId: string;
}

/** The ids in each state of a queue, in order. */
export type Lists = Readonly<Record<State, readonly string[]>>;

export type QueueEvent = Readonly<Record<string, unknown>>;

export class Side {
  readonly names: readonly string[];
  readonly #backend: Backend;
  readonly #workerOptions: Options;
  readonly #parts = new Map<string, Closable>();
  /** Counters differ between backends, so `#1`, `#2`, … stand for the ids in order of appearance. */
  readonly #labels = new Map<string, string>();
  readonly #listeners: { readonly queue: number; events: QueueEvent[]; onMark?: () => void }[] = [];

  constructor(backend: Backend, names: readonly string[], workerOptions: Options) {
    this.#backend = backend;
    this.names = names;
    this.#workerOptions = workerOptions;
  }

  async open(): Promise<void> {
    const { clients, connection, lastEventId } = this.#backend;
    for (const [queue, name] of this.names.entries())
      for (const [client, { QueueEvents }] of clients.entries()) {
        const listener: { queue: number; events: QueueEvent[]; onMark?: () => void } = { queue, events: [] };
        const events = this.#part(
          `events ${client} ${queue}`,
          () => new QueueEvents(name, { connection, lastEventId }),
        );
        events.emit = (event: string, ...[fields]: unknown[]): boolean => {
          if (event === "mark") listener.onMark?.();
          else if (!event.includes(":")) listener.events.push({ event, ...(typeof fields === "object" && fields) });
          return true;
        };
        this.#listeners.push(listener);
        await Promise.all([events.waitUntilReady(), this.queue(client, queue).getVersion()]);
      }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#parts.values()].map((part) => part.close(true)));
  }

  queue(client: number, queue: number): Bull.Queue {
    const { connection, clients } = this.#backend;
    const index = client % clients.length;
    const { Queue } = clients[index] as BullMq;
    return this.#part(`queue ${index} ${queue}`, () => new Queue(this.nameOf(queue), { connection }) as Bull.Queue);
  }

  /** Adds the jobs in one transaction, or on Redis one after another. @returns their ids */
  async addTogether(
    client: number,
    queue: Bull.Queue,
    jobs: readonly Parameters<Bull.Queue["add"]>[],
  ): Promise<unknown> {
    const { kvs, clients } = this.#backend;
    const kv = kvs?.[client % clients.length];
    if (kv) return await kv.transaction((tx) => jobs.map((job) => addJob(tx, queue, ...job)));
    const ids: unknown[] = [];
    for (const job of jobs) ids.push((await queue.add(...job)).id);
    return ids;
  }

  worker(client: number, queue: number): Bull.Worker {
    const options = { ...this.#workerOptions, connection: this.#backend.connection };
    const { Worker } = this.#classes(client);
    return this.#part(`worker ${client} ${queue}`, () => new Worker(this.nameOf(queue), null, options) as Bull.Worker);
  }

  flows(client: number): Bull.FlowProducer {
    const { FlowProducer } = this.#classes(client);
    const { connection } = this.#backend;
    return this.#part(`flows ${client}`, () => new FlowProducer({ connection }) as Bull.FlowProducer);
  }

  nameOf(queue: number): string {
    return this.names[queue % this.names.length] as string;
  }

  /** Waits until every client has received the events so far. @returns the new ones, by queue */
  async takeEvents(client: number): Promise<QueueEvent[][][]> {
    const marks = this.#listeners.map((listener) => new Promise<void>((resolve) => (listener.onMark = resolve)));
    const backends = this.names.map((_, queue) => this.queue(client, queue).getBackend());
    await Promise.all([...backends.map((backend) => backend.publishEvent({ event: "mark" }, 10_000)), ...marks]);
    return this.names.map((_, queue) =>
      this.#listeners.filter((listener) => listener.queue === queue).map(({ events }) => events.splice(0)),
    );
  }

  async lists(client: number, index: number): Promise<Lists> {
    const queue = this.queue(client, index);
    const lists = await Promise.all(STATES.map((state) => queue.getRanges([state], 0, -1, true)));
    return this.comparable(
      Object.fromEntries(STATES.map((state, at) => [state, lists[at]])) as Record<State, string[]>,
    );
  }

  /** All fields of these jobs, and their children. */
  async jobs(client: number, queue: number, labels: readonly string[]): Promise<unknown> {
    const read = async (label: string): Promise<unknown> => {
      const job = await this.queue(client, queue).getJob(this.idOf(label));
      return job?.name === "parent" ? { ...job.toJSON(), children: await childrenOf(job) } : job;
    };
    return this.comparable(await Promise.all(labels.map(read)));
  }

  /** Plain JSON, with labels for numbered ids and hashes for long texts. */
  comparable<Value>(value: Value): Value {
    const json = JSON.stringify(value ?? null, (_, field: unknown) =>
      typeof field === "string" && field.length > TEXT_CHARS_MAX
        ? `${field.slice(0, 20)}… ${field.length} ${createHash("sha1").update(field).digest("base64")}`
        : field,
    );
    return JSON.parse(json.replaceAll(NUMBERED, (id) => this.#labelOf(id))) as Value;
  }

  /** Reverses `comparable` for an id. */
  idOf(label: string): string {
    return [...this.#labels].find(([, known]) => known === label)?.[0] ?? label;
  }

  #labelOf(id: string): string {
    if (!this.#labels.has(id)) this.#labels.set(id, `#${this.#labels.size + 1}`);
    return this.#labels.get(id) as string;
  }

  #classes(client: number): BullMq {
    return this.#backend.clients[client % this.#backend.clients.length] as BullMq;
  }

  #part<Part extends Closable>(name: string, create: () => Part): Part {
    if (!this.#parts.has(name)) this.#parts.set(name, create());
    return this.#parts.get(name) as Part;
  }
}

/** Redis keeps children in sets, which have no order. */
export async function childrenOf(job: Bull.Job): Promise<object> {
  const { unprocessed = [], failed = [], ...withValues } = await job.getDependencies();
  return { ...withValues, unprocessed: asSet(unprocessed), failed: asSet(failed) };
}

export function asSet(members: readonly string[]): Record<string, true> {
  return Object.fromEntries(members.map((member) => [member, true]));
}
