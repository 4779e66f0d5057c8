// What must hold after the operator's last step: whatever is confirmed from then on is delivered,
// every call ends, and the processes become idle.
//
// Nothing is promised of earlier jobs and messages, because the operator may have deleted them.
// But no part of one may stay behind and count as a job.
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "vitest";
import { idOf, type JobRecord, type Locks } from "../../shared/adapters/bullmq/store/schema.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { soon } from "../support/polling.ts";
import type { Application, Ledger } from "./application.ts";
import { JOB_KINDS, UNIQUE_KINDS } from "./program.ts";
import type { Site } from "./site.ts";

const POLL_MS = 50;
const WORKERS_POLLS = 3;
/** More than most programs have added before, so a new stream grows past its old readers. */
const MESSAGES = 6;
const HELLOS_PER_S = 2;
const INDEX_KEY = /^(?:wait|delayed|children|completed|failed)\//;

export class Oracle {
  readonly #site: Site;
  readonly #ledger: Ledger;
  readonly #prefix: string;
  readonly #waitMs: number;

  /** @param prefix Of the application's keys in the cluster. */
  constructor(site: Site, ledger: Ledger, prefix: string, waitMs: number) {
    this.#site = site;
    this.#ledger = ledger;
    this.#prefix = prefix;
    this.#waitMs = waitMs;
  }

  async ends<Result>(what: string, call: Promise<Result>): Promise<Result> {
    const ended = new AbortController();
    const overdue = sleep(this.#waitMs, undefined, ended).then(() => expect.unreachable(`${what} does not end`));
    return await Promise.race([call, overdue]).finally(() => ended.abort());
  }

  /** Lets the queue move on from its backup. Either result is a valid history. */
  async giveWorkersTime({ queue }: Application): Promise<void> {
    for (let poll = 0; poll < WORKERS_POLLS && (await queue.count()) > 0; poll++) await sleep(POLL_MS);
  }

  /** @param processes The first one has started after the operator's last step. */
  async judge(processes: readonly Application[]): Promise<void> {
    const kv = await this.#site.connect();
    // Consumers that are busy or stopped only continue when everything is added.
    const [jobs, messages] = await Promise.all([this.#addJobs(processes), this.#addMessages(processes)]);
    await Promise.all(processes.map((process) => process.setConsumers("running")));
    await Promise.all([
      this.#checkJobs(processes, jobs),
      this.#checkMessages(processes, messages),
      this.#checkLock(processes),
      this.#checkSettings(processes, kv),
      this.#checkCollections(processes),
    ]);
    await this.#soon(async () => expect(await this.#leftovers(kv), "leftovers in the queue").toEqual([]));
  }

  /** A worker whose token is revoked keeps trying to connect, with pauses. */
  async checkIdle(processes: readonly Application[], revoked: readonly Application[]): Promise<void> {
    for (const process of revoked) await process.setConsumers("running");
    for (const process of [...processes, ...revoked]) process.checkRarely();
    await this.#soon(async () => {
      const startedAtMs = performance.now();
      const requests = await this.#site.sampleRequests();
      const allowed = Math.floor((HELLOS_PER_S * revoked.length * (performance.now() - startedAtMs)) / 1_000);
      const others = requests.filter((op) => op !== "hello");
      expect(others.length === 0 && requests.length <= allowed, `idle, but asks for ${requests.join()}`).toBe(true);
    });
  }

  async #addJobs(processes: readonly Application[]): Promise<string[]> {
    const labels: string[] = [];
    for (const process of processes) {
      const calls = [
        ...JOB_KINDS.map((kind) => process.do({ kind, count: 1 })),
        process.do({ kind: "flow", count: 2 }),
        process.do({ kind: "scheduler", count: 1 }),
      ];
      labels.push(...(await this.ends("adding jobs", Promise.all(calls))).flat());
    }
    return labels;
  }

  async #checkJobs(processes: readonly Application[], labels: readonly string[]): Promise<void> {
    const { consumed } = this.#ledger;
    await this.#soon(() => expect(without(labels, consumed), "jobs that have not run").toEqual([]));
    const process = processes.at(-1) as Application;
    // Such a job is dropped while an earlier one is unfinished, which must not last for ever.
    for (const kind of UNIQUE_KINDS) {
      const added: string[] = [];
      await this.#soon(async () => {
        if (without(added, consumed).length < added.length) return;
        added.push(...(await process.do({ kind, count: 1 })));
        expect.unreachable(`no ${kind} job runs`);
      });
    }
  }

  async #addMessages(processes: readonly Application[]): Promise<string[]> {
    const labels: string[] = [];
    for (const process of processes.toReversed())
      labels.push(...(await this.ends("adding messages", process.do({ kind: "messages", count: MESSAGES }))));
    // The operator may have taken a key of this stream, so the add may be refused.
    await this.ends("adding news", Promise.allSettled(processes.map((process) => process.addMessage("news", "any"))));
    return labels;
  }

  async #checkMessages(processes: readonly Application[], labels: readonly string[]): Promise<void> {
    for (const process of processes)
      await this.#soon(() => {
        expect(process.readerError).toBeUndefined();
        expect(without(labels, process.messages), "messages that a reader has missed").toEqual([]);
      });
  }

  async #checkLock(processes: readonly Application[]): Promise<void> {
    const tokens: bigint[] = [];
    const hold = async (token: bigint): Promise<void> => void tokens.push(token);
    for (const process of processes) await this.ends("taking the lock", process.withLock(hold));
    expect(tokens).toEqual([...new Set(tokens)].toSorted((one, other) => Number(one - other)));
  }

  async #checkSettings(processes: readonly Application[], kv: KvClient): Promise<void> {
    await this.ends("a setting", (processes[1] as Application).do({ kind: "settings", count: 1 }));
    const stored = new Set<string>();
    for await (const entry of kv.scan({ prefix: `${this.#prefix}setting:`, values: true })) stored.add(entry.text());
    for (const { settings } of processes)
      await this.#soon(() => expect(new Set([...settings.values()].map((entry) => entry.text()))).toEqual(stored));
  }

  async #checkCollections([consumer, producer]: readonly Application[]): Promise<void> {
    const labels = await this.ends("collecting", (producer as Application).do({ kind: "collections", count: 2 }));
    await this.ends("BLPOP", (consumer as Application).popUntil(labels.at(-1) as string));
    expect(without(labels, this.#ledger.consumed), "items that were not popped").toEqual([]);
    expect(await consumer?.collections()).toEqual(Array(3).fill(expect.arrayContaining(labels)));
  }

  /**
   * Jobs that are unfinished, index keys and locks without their job, and jobs without theirs. A
   * parent waits for ever if the operator has deleted a child, as it would on Redis.
   */
  async #leftovers(kv: KvClient): Promise<string[]> {
    const prefix = `${this.#prefix}bull:mail~`;
    const [placed, indexed] = [new Set<string>(), new Set<string>()];
    for await (const entry of kv.scan({ prefix, values: true })) {
      const key = entry.key.slice(prefix.length);
      if (key.startsWith("job/")) placed.add(`${entry.json<JobRecord>().place} of ${key.slice("job/".length)}`);
      else if (key.startsWith("active/")) for (const id in entry.json<Locks>()) indexed.add(`${key} of ${id}`);
      else if (INDEX_KEY.test(key)) indexed.add(`${key} of ${idOf(key)}`);
    }
    return [
      ...without([...indexed], placed).map((place) => `${place}, whose record is missing or elsewhere`),
      ...without([...placed], indexed).map((place) => `${place}, which is not indexed`),
      ...[...placed].filter((place) => /^(?:wait|delayed|active)\//.test(place)),
    ].slice(0, 10);
  }

  async #soon(check: () => unknown): Promise<void> {
    await soon(check, this.#waitMs);
  }
}

function without(labels: readonly string[], known: ReadonlySet<string>): string[] {
  return labels.filter((label) => !known.has(label));
}
