// One process of an application that uses every layer: it adds and runs jobs, writes and reads a
// stream, takes a lock, keeps a live copy, and has collections at the Redis port.
//
// It handles errors as the manual says, and knows nothing of the operator. Each job, message and
// item has a unique label, and the process records the labels that it receives.
import { type Job, type JobsOptions, withBackend } from "bullmq";
import { expect } from "vitest";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import type { KvClient, KvError, LiveMap } from "../../shared/client/client.ts";
import type { BullMq } from "../clients/bullmq.ts";
import { Peer } from "../coordinator/redis/pubsub/peer.ts";
import type { Consumers, JobKind, Work } from "./program.ts";

const STALLED_MS = 400;
const RARELY_MS = 600_000;
const LOCK_MS = 1_000;
/** A forced close does not end BullMQ's pause after a connection error, by default 15 s. */
const RETRY_MS = 2_000;
const LOCK_WAIT_MS = 60_000;
const PUSH = "return redis.call('RPUSH', KEYS[1], ARGV[1])";

const JOB_OPTIONS: Readonly<Record<JobKind, JobsOptions>> = {
  plain: {},
  removed: { removeOnComplete: true },
  delayed: { delay: 30 },
  prioritized: { priority: 3 },
  retried: { attempts: 2, backoff: 10 },
  failing: {},
  large: { removeOnComplete: { count: 3 } },
  deduplicated: { deduplication: { id: "only" } },
  named: { jobId: "only", removeOnComplete: true, removeOnFail: true },
};

/** How a process reaches the store. */
export interface Access {
  readonly kv: KvClient;
  readonly redisPort: number;
  readonly token: string | undefined;
  /** What the process itself puts before each name. */
  readonly prefix: string;
}

/** What all processes have in common. */
export class Ledger {
  /** The labels of jobs that have run, and of items that were popped from the list. */
  readonly consumed = new Set<string>();
  #labels = 0;

  label(kind: string): string {
    return `${kind} ${++this.#labels}`;
  }
}

export class Application {
  readonly queue: InstanceType<BullMq["Queue"]>;
  /** The labels of the messages that its reader has received. */
  readonly messages = new Set<string>();
  /** Why its reader has ended. */
  readerError: unknown;
  readonly settings: LiveMap;
  readonly #access: Access;
  readonly #ledger: Ledger;
  readonly #bull: BullMq;
  readonly #options: { readonly connection: object; readonly prefix: string };
  readonly #flows: InstanceType<BullMq["FlowProducer"]>;
  readonly #closing = new AbortController();
  readonly #reading: Promise<void>;
  #worker: InstanceType<BullMq["Worker"]> | undefined;
  #busy: { readonly until: Promise<void>; readonly end: () => void } | undefined;

  static async start(access: Access, ledger: Ledger): Promise<Application> {
    return new Application(access, ledger, await access.kv.live({ prefix: `${access.prefix}setting:` }));
  }

  private constructor(access: Access, ledger: Ledger, settings: LiveMap) {
    this.#access = access;
    this.#ledger = ledger;
    this.settings = settings;
    this.#bull = withBackend(bullmqBackend(access.kv));
    this.#options = { connection: {}, prefix: `${access.prefix}bull` };
    this.queue = new this.#bull.Queue("mail", this.#options).on("error", () => {});
    this.#flows = new this.#bull.FlowProducer(this.#options).on("error", () => {});
    this.#reading = this.#read().catch((error: unknown) => void (this.readerError = error));
  }

  async setConsumers(state: Consumers): Promise<void> {
    if (state === "running") {
      this.#busy?.end();
      this.#busy = undefined;
    } else if (!this.#busy) {
      let end = (): void => {};
      this.#busy = { until: new Promise((resolve) => (end = resolve)), end };
    }
    if (state === "stopped") {
      const worker = this.#worker;
      this.#worker = undefined;
      await worker?.close(true);
      return;
    }
    const timing = { stalledInterval: STALLED_MS, lockDuration: LOCK_MS, maxStalledCount: 1_000 };
    const options = { ...this.#options, ...timing, runRetryDelay: RETRY_MS, concurrency: 20 };
    this.#worker ??= new this.#bull.Worker("mail", (job) => this.#process(job), options).on("error", () => {});
  }

  /** The worker's periodic check is the only request that an idle process may send. */
  checkRarely(): void {
    if (this.#worker) this.#worker.opts.stalledInterval = RARELY_MS;
  }

  /** @returns the labels that were confirmed */
  async do({ kind, count }: Omit<Work, "process">): Promise<string[]> {
    const labels = Array.from({ length: count }, () => this.#ledger.label(kind));
    if (kind === "flow") await this.#addFlow(labels);
    else if (kind === "scheduler") await this.#schedule(labels[0] as string, count);
    else if (kind === "messages") await Promise.all(labels.map((label) => this.addMessage("chat", label)));
    else if (kind === "lock") await this.withLock(async () => {});
    else if (kind === "settings") await this.#changeSettings(labels);
    else if (kind === "collections") await this.#collect(labels);
    else await this.queue.addBulk(labels.map((label) => jobOf(kind, label)));
    return labels;
  }

  async addMessage(stream: string, label: string): Promise<void> {
    await this.#access.kv.stream(this.#access.prefix + stream).add(label);
  }

  async withLock(work: (fencingToken: bigint) => Promise<void>): Promise<void> {
    await using lock = await this.#access.kv.lock(`${this.#access.prefix}lock`, {
      ttlMs: LOCK_MS,
      waitMs: LOCK_WAIT_MS,
    });
    await work(lock.fencingToken);
  }

  /** Pops items from the list, up to the one with this label. */
  async popUntil(label: string): Promise<void> {
    using redis = await this.#redis();
    while (!this.#ledger.consumed.has(label)) {
      const [reply] = await redis.ask(["BLPOP", this.#redisKey("list"), "0"]);
      expect(reply).toEqual([this.#redisKey("list"), expect.any(String)]);
      this.#ledger.consumed.add((reply as string[])[1] as string);
    }
  }

  /** The labels in the hash, in the set and in the sorted set. */
  async collections(): Promise<unknown[]> {
    using redis = await this.#redis();
    const [hash, set, sorted] = [this.#redisKey("hash"), this.#redisKey("set"), this.#redisKey("sorted")];
    return await redis.ask(["HKEYS", hash], ["SMEMBERS", set], ["ZRANGE", sorted, "0", "-1"]);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.setConsumers("stopped");
    this.#busy?.end();
    this.settings.close();
    await Promise.all([this.queue.close(), this.#flows.close(), this.#reading]);
  }

  async #process({ name, data, attemptsMade }: Job): Promise<void> {
    await this.#busy?.until;
    if (name === "retried" && attemptsMade === 0) throw new Error("the first attempt fails");
    const { label } = data as { readonly label: string };
    this.#ledger.consumed.add(label);
    if (name === "failing") throw new Error("every attempt fails");
  }

  /** When it cannot continue, it reads anew, and reloads its state from the stream's keys. */
  async #read(): Promise<void> {
    const { kv, prefix } = this.#access;
    const { signal } = this.#closing;
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      try {
        using reader = kv.stream<string>(`${prefix}chat`).read({ signal, ...(isFirst && { after: 0 }) });
        await reader.ready;
        if (!isFirst) await this.#reloadMessages();
        for await (const { value } of reader) {
          this.messages.add(value);
          await this.#busy?.until;
        }
      } catch (error) {
        if ((error as KvError).code !== "CURSOR_EXPIRED") throw error;
      }
    }
  }

  async #reloadMessages(): Promise<void> {
    const { kv, prefix } = this.#access;
    for await (const chunk of kv.scan({ prefix: `${prefix}chat~msg:`, values: true }))
      for (const label of chunk.json<{ values: string[] }>().values) this.messages.add(label);
  }

  /** The first label is the parent's. */
  async #addFlow(labels: readonly string[]): Promise<void> {
    const [parent, ...children] = labels.map((label) => ({ name: "plain", queueName: "mail", data: { label } }));
    await this.#flows.add({ ...(parent as NonNullable<typeof parent>), children });
  }

  async #schedule(label: string, limit: number): Promise<void> {
    await this.queue.upsertJobScheduler(label, { every: 50, limit }, { name: "plain", data: { label } });
  }

  async #changeSettings(labels: readonly string[]): Promise<void> {
    const { kv, prefix } = this.#access;
    const changes = kv.atomic();
    for (const [index, label] of labels.entries()) changes.put(`${prefix}setting:${index}`, label);
    await changes.commit();
  }

  async #collect(labels: readonly string[]): Promise<void> {
    using redis = await this.#redis();
    const [sha] = await redis.ask(["SCRIPT", "LOAD", PUSH]);
    for (const label of labels) {
      const replies = await redis.ask(
        "MULTI",
        ["HSET", this.#redisKey("hash"), label, "1"],
        ["SADD", this.#redisKey("set"), label],
        ["ZADD", this.#redisKey("sorted"), "1", label],
        "EXEC",
        ["EVALSHA", String(sha), "1", this.#redisKey("list"), label],
      );
      expect(replies.slice(-2)).toEqual([[1, 1, 1], expect.any(Number)]);
    }
  }

  #redisKey(name: string): string {
    return `${this.#access.prefix}redis:${name}`;
  }

  async #redis(): Promise<Peer> {
    const { redisPort, token } = this.#access;
    const peer = await Peer.open(redisPort);
    const [reply] = token === undefined ? ["+OK"] : await peer.ask(["AUTH", token]);
    if (reply === "+OK") return peer;
    peer.socket.destroy();
    throw new Error(`AUTH has answered ${String(reply)}`);
  }
}

function jobOf(kind: JobKind, label: string): { name: string; data: object; opts: JobsOptions } {
  const data = kind === "large" ? { label, text: "x".repeat(20_000) } : { label };
  return { name: kind, data, opts: JOB_OPTIONS[kind] };
}
