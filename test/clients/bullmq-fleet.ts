// Starts BullMQ processes (bullmq-process.mjs), and checks their log against the stored jobs.
import { type ChildProcess, fork } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import type { JobRecord } from "../../shared/adapters/bullmq/store/schema.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { until } from "../support/polling.ts";
import { type ClusterProcess } from "../support/processes/cluster-process.ts";

const PROGRAM = new URL("bullmq-process.mjs", import.meta.url);
const TODAY = new URL("../../", import.meta.url).href;
export const PATIENCE_MS = 240_000;

export interface Plan {
  readonly role: "producer" | "worker" | "listener";
  /** The URL of a built release. Default: this clone. */
  readonly build?: string;
  /** How far its clock is ahead */
  readonly skewMs?: number;
  /** After this time, the skew changes its sign. */
  readonly stepAfterMs?: number | undefined;
  /** It kills itself at this point. There is one before and one after each write. */
  readonly diesAt?: number | undefined;
  /** It kills itself after this many transactions have committed, or within this job. */
  readonly diesAfterCommit?: number;
  readonly diesInJob?: number;
  /** For a producer: the kinds of jobs to add, in order. */
  readonly adds?: readonly string[];
  /** For a worker: how long it works. Default: until `close`. */
  readonly lifeMs?: number;
  /** Its lifetime begins at once, not when it is connected. */
  readonly isImpatient?: boolean;
  readonly stalledInterval?: number;
}

export interface Member {
  readonly name: string;
  readonly child: ChildProcess;
}

interface Line {
  readonly what: string;
  readonly by: string;
  readonly tag: string;
  readonly kind: string;
  readonly size: number;
  readonly run: string;
  readonly message: string;
}

interface Stored {
  readonly tag: string;
  readonly state: string;
  readonly result: string | undefined;
  readonly children?: number;
  readonly isDistant?: true;
  readonly isUnique?: true;
}

export class Fleet {
  readonly #cluster: ClusterProcess;
  readonly #kv: KvClient;
  readonly #distantMs: number;
  readonly #log: string;
  readonly #members: Member[] = [];

  /** @param distantMs A delay and a deduplication TTL that outlast the test */
  constructor(cluster: ClusterProcess, kv: KvClient, distantMs: number) {
    this.#cluster = cluster;
    this.#kv = kv;
    this.#distantMs = distantMs;
    this.#log = path.join(cluster.folder, "bullmq.log");
    fs.writeFileSync(this.#log, "");
  }

  start(plan: Plan): Member {
    const name = `${plan.role}${this.#members.length}`;
    const shared = { addresses: this.#cluster.addresses, log: this.#log, distantMs: this.#distantMs };
    const whole = { build: TODAY, stalledInterval: 500, name, ...shared, ...plan };
    const member = { name, child: fork(PROGRAM, [JSON.stringify(whole)], { execArgv: [], env: {} }) };
    this.#members.push(member);
    return member;
  }

  /** Waits until the process has logged this. */
  async logged({ name, child }: Member, what: string): Promise<void> {
    const line = JSON.stringify({ what, by: name }).slice(0, -1);
    const isThere = async (): Promise<true | undefined> => {
      const isOver = hasEnded(child);
      return fs.readFileSync(this.#log).includes(line) || (isOver && child.signalCode === "SIGKILL") || undefined;
    };
    await until(`${name} to log "${what}"`, isThere, PATIENCE_MS);
  }

  /** Waits until each process has been killed, or has returned from `close()`. */
  async ended(...members: readonly Member[]): Promise<void> {
    for (const { name, child } of members) {
      await until(`${name} to end`, async () => hasEnded(child) || undefined, PATIENCE_MS);
      expect(child.signalCode ?? child.exitCode, name).toBeOneOf([0, "SIGKILL"]);
    }
  }

  async close(...members: readonly Member[]): Promise<void> {
    for (const member of members) {
      await this.logged(member, "created");
      member.child.send("close");
    }
    await this.ended(...members);
  }

  killAll(): void {
    for (const { child } of this.#members) child.kill("SIGKILL");
  }

  /** The jobs that should have finished and have not, and flows that are still being added. */
  async unfinished(): Promise<string[]> {
    const open: string[] = [];
    for await (const key of this.#kv.scan({ prefix: "bull:~flow/" })) if (key.endsWith("/next")) open.push(key);
    for (const { tag, state, isDistant } of await this.#stored())
      if (!isDistant && state !== "completed" && state !== "failed") open.push(`${tag} is in ${state}`);
    return open;
  }

  /** @returns figures about the run */
  async check(): Promise<Record<string, number>> {
    const lines = fs.readFileSync(this.#log, "utf8").split("\n").slice(0, -1);
    const log = lines.map((line) => JSON.parse(line) as Line);
    const linesOf = (wanted: string): Line[] => log.filter(({ what }) => what === wanted);
    const stored = await this.#stored();
    const sizes = new Map<string, number>();
    for (const { tag } of stored) sizes.set(rootOf(tag), (sizes.get(rootOf(tag)) ?? 0) + 1);
    const accepted = new Set(linesOf("accepted").map(({ tag }) => tag));
    const refusals = new Map(linesOf("refused").map(({ tag, message }) => [tag, message]));

    const wrong: string[] = [];
    for (const { tag, kind, size } of linesOf("adding").filter((line) => line.kind !== "unique")) {
      const [found, refusal] = [sizes.get(tag) ?? 0, refusals.get(tag)];
      const mayBePartial = kind === "bulk" && !accepted.has(tag);
      const isWhole = found === size || (found === 0 && !accepted.has(tag));
      if (!isWhole && !mayBePartial) wrong.push(`${found} of the ${size} jobs of ${kind} ${tag} exist`);
      if (refusal === undefined) continue;
      if (!refusal.includes("ECONNREFUSED")) wrong.push(`${kind} ${tag} was refused: ${refusal}`);
      if (found > 0 && !mayBePartial && /nothing was/.test(refusal) && !/retry failed/.test(refusal))
        wrong.push(`${kind} ${tag} exists, although: ${refusal}`);
    }
    for (const { tag, state, result, children, isDistant } of stored) {
      if (state !== (isDistant ? "delayed" : "completed")) wrong.push(`${tag} is in ${state}: ${result}`);
      if (children !== undefined && result !== String(children))
        wrong.push(`${tag} started after ${result} of its ${children} children`);
    }
    wrong.push(...repeated(stored.map(({ tag }) => tag)).map((tag) => `${tag} was added twice`));
    // A run is named by the job's failed attempts and its stalls.
    const runs = linesOf("started").map(({ tag, run }) => `${tag} ${run}`);
    wrong.push(...repeated(runs).map((run) => `${run} ran twice`));
    const started = new Set(linesOf("started").map(({ tag }) => tag));
    for (const { tag, isDistant = false } of stored)
      if (started.has(tag) === isDistant) wrong.push(`${tag} has ${isDistant ? "run early" : "not run"}`);
    expect(wrong.slice(0, 20)).toEqual([]);
    expect(stored.filter(({ isUnique }) => isUnique)).toHaveLength(1);

    return {
      processes: this.#members.length,
      killed: this.#members.filter(({ child }) => child.signalCode === "SIGKILL").length,
      closed: linesOf("closed").length,
      jobs: stored.length,
      flows: stored.filter(({ children }) => children !== undefined).length,
      flowsOfDeadProducers: stored.filter(({ tag, children }) => children !== undefined && !accepted.has(tag)).length,
      refusedAdds: refusals.size,
      runsAfterStall: runs.filter((run) => !run.endsWith("/0")).length,
    };
  }

  async #stored(): Promise<Stored[]> {
    const jobs: Stored[] = [];
    for (const queue of ["bull:mail", "bull:page"])
      for await (const entry of this.#kv.scan({ prefix: `${queue}~job/`, values: true, pageKeys: 1_000 })) {
        const { job, place, largeData } = entry.json<JobRecord>();
        const data = largeData === undefined ? job.data : (await this.#kv.get(`${queue}~large/${largeData}`))?.text();
        const { text: _, ...fields } = JSON.parse(data as string) as Stored & { readonly text?: string };
        jobs.push({ ...fields, state: place.split("/")[0] as string, result: job.returnvalue ?? job.failedReason });
      }
    return jobs;
  }
}

function hasEnded({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null;
}

/** The jobs of a flow or a bulk have the tags `TAG/0`, `TAG/1` and so on. */
function rootOf(tag: string): string {
  return tag.split("/")[0] as string;
}

function repeated(items: readonly string[]): string[] {
  const seen = new Set<string>();
  return items.filter((item) => seen.has(item) || !seen.add(item));
}
