// Processes, threads and a script of `connect` share a store, while they are killed, terminated,
// suspended and closed at random. They count, add to a stream, take a lock and work on a queue, and
// `follow` writes a backup. `FAULTS=500 PROCESSES=8` is the whole run.
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import "../../../coordinator/embedded/stores.ts"; // `open` would load it during the workload
import type { KvClient } from "../../../shared/client/client.ts";
import { recordedPid } from "../../../shared/process/data-lock.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { killProcess, type NodeProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

useOwnFolders();

const FAULTS = Number(process.env["FAULTS"] ?? (LONG ? 30 : 5));
const PROCESSES = Number(process.env["PROCESSES"] ?? (LONG ? 8 : 3));
/** SIGUSR2 terminates a thread. */
const SIGNALS = ["SIGUSR2", "SIGKILL", "SIGSTOP", "SIGTERM", "SIGINT"] as const;
const SUSPENDED_MS_MAX = 3_000;
const FAULTS_PER_REPORT = 25;

type Form = "process" | "thread" | "script";

/** One holding of the lock. It has drawn `from` and `to` from a counter. */
interface Turn {
  readonly token: string;
  readonly from: number;
  readonly to: number;
}

interface Write {
  readonly kind: "count" | "message" | "job" | "lock";
  readonly id: string;
  readonly outcome: "started" | "confirmed" | "failed" | "unknown";
  readonly value?: number | Turn;
  readonly at: number;
  readonly startedAt: number;
}

/** A time is 0 until the process has done that for the first time. */
interface Progress {
  readonly form: Form;
  countedFrom: number;
  workedAt: number;
}

class Processes {
  readonly writes = new Map<string, Write>();
  readonly live = new Map<NodeProcess, Progress>();
  #started = 0;
  #terminated = 0;
  #lockedFrom = 0;

  start(form: Form): void {
    const words = [path.join(folder, "data"), String(++this.#started), form];
    const program = form === "thread" ? "shared-threads.mjs" : "shared-worker.mjs";
    const started = startProgram(program, words, folder, [], import.meta.dirname);
    const progress = { form, countedFrom: 0, workedAt: 0 };
    this.live.set(started, progress);
    createInterface({ input: started.child.stdout }).on("line", (text) => {
      const line = JSON.parse(text) as Write | { kind: "work"; at: number } | { kind: "terminated" };
      if (line.kind === "terminated") return void this.#terminated++;
      if (line.kind === "work") return void (progress.workedAt = line.at);
      const startedAt = this.writes.get(line.id)?.at ?? line.at;
      this.writes.set(line.id, { ...line, startedAt });
      if (line.kind === "count" && line.outcome === "confirmed") progress.countedFrom = startedAt;
      if (line.kind === "lock" && line.outcome === "confirmed") this.#lockedFrom = startedAt;
    });
  }

  /** Starts those that are missing. The script does not count towards `PROCESSES`. */
  fill(): void {
    if (![...this.live.values()].some(({ form }) => form === "script")) this.start("script");
    while (this.live.size <= PROCESSES) this.start(this.#started % 2 === 0 ? "process" : "thread");
  }

  async terminateThread(one: NodeProcess): Promise<void> {
    const before = this.#terminated;
    one.child.kill("SIGUSR2");
    await this.#until("a thread to be terminated", () => this.#terminated > before);
  }

  async end(one: NodeProcess, signal: NodeJS.Signals): Promise<void> {
    this.live.delete(one);
    expect(await killProcess(one, signal)).toMatchObject({ code: signal === "SIGKILL" ? null : 0, stderr: "" });
  }

  /** @returns how long it took until each had confirmed a new write, and taken a job */
  async resumed(): Promise<number> {
    const from = Date.now();
    const behind = (): Progress[] =>
      [...this.live.values()].filter(({ countedFrom, workedAt }) => Math.min(countedFrom, workedAt) <= from);
    await this.#until("every process to confirm a write and to take a job", () => behind().length === 0).catch(
      (error: Error) => {
        throw new Error(`${error.message}. Since ${from}, these have not: ${JSON.stringify(behind())}`);
      },
    );
    const resumedMs = Date.now() - from;
    await this.#until("a process to take the lock", () => this.#lockedFrom > from);
    return resumedMs;
  }

  async #until(what: string, isDone: () => boolean): Promise<void> {
    await until(what, () => {
      for (const { child, said } of this.live.keys())
        if ((child.exitCode ?? child.signalCode) !== null) throw new Error(`a process has ended: ${said()}`);
      return isDone();
    });
  }
}

/** Each turn has to begin after the one before it has ended, and with a higher fencing token. */
function expectOneAtATime(turns: readonly Turn[]): void {
  const sorted = turns.toSorted((a, b) => a.from - b.from);
  const isWrong = ({ from, token }: Turn, index: number): boolean => {
    const before = sorted[index - 1];
    return before !== undefined && (before.to >= from || BigInt(before.token) >= BigInt(token));
  };
  expect(sorted.filter(isWrong)).toEqual([]);
}

/** Waits for one at a time, because a slow machine can have a backlog of minutes. */
async function expectDone(kv: KvClient, jobs: readonly Write[]): Promise<void> {
  expect(jobs).not.toEqual([]);
  const keys = jobs.map(({ id }) => `done:${id}`);
  const results = await kv.getMany(keys);
  for (const [place, key] of keys.entries())
    if (results[place]?.status !== "fulfilled" || results[place].value === null)
      await until(key, async () => (await kv.get(key)) !== null);
}

async function expectCompleteBackup(): Promise<void> {
  const words = ["restore", "backups", "--at", "now", "--dry-run", "--json"];
  const { code, stdout, stderr } = await startProgram("runtime", words, folder).ended;
  expect(code, stderr + stdout).toBe(0);
  expect(JSON.parse(stdout)).toMatchObject({ restored: 0, deleted: 0 });
}

test(
  "every confirmed write is there once, and a close leaves none unknown",
  { timeout: 320_000 + FAULTS * 20_000 },
  async () => {
    const random = seededRandom(SEED);
    const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)] as Item;
    const processes = new Processes();
    const outages: { from: number; to: number }[] = [];
    let slowestMs = 0;
    processes.start("thread");
    await processes.resumed();
    const follower = startProgram("runtime", ["follow", "backups"], folder);
    await follower.ready;
    processes.fill();
    await processes.resumed();
    for (let fault = 0; fault < FAULTS; fault++) {
      const live = [...processes.live];
      const holder = live.find(([{ child }]) => String(child.pid) === recordedPid(path.join(folder, "data/up")));
      expect(holder?.[1].form).not.toBe("script");
      // Whatever the seed, the holder gets each signal once.
      const isScripted = fault < SIGNALS.length;
      const [victim, { form }] = (isScripted || random() < 0.75 ? holder : undefined) ?? pick(live);
      const [signal, from] = [SIGNALS[fault] ?? pick(SIGNALS.slice(form === "thread" ? 0 : 1)), Date.now()];
      if (signal === "SIGSTOP") {
        victim.child.kill(signal);
        await sleep(random() * SUSPENDED_MS_MAX);
        victim.child.kill("SIGCONT");
      } else if (signal === "SIGUSR2") await processes.terminateThread(victim);
      else await processes.end(victim, signal);
      // The survivors need no new process. After later faults, it starts during their takeover.
      if (isScripted) await processes.resumed();
      processes.fill();
      slowestMs = Math.max(slowestMs, await processes.resumed());
      if (signal !== "SIGTERM" && signal !== "SIGINT") outages.push({ from, to: Date.now() });
      if ((fault + 1) % FAULTS_PER_REPORT === 0) console.log(`${fault + 1} faults, ${processes.writes.size} writes`);
    }

    const writes = (kind: Write["kind"], ...outcomes: Write["outcome"][]): Write[] =>
      [...processes.writes.values()].filter((write) => write.kind === kind && outcomes.includes(write.outcome));
    await using kv = await open(path.join(folder, "data"), { ...PATIENT, shared: true });
    await expectDone(kv, writes("job", "confirmed"));
    await Promise.all([...processes.live.keys()].map((one) => processes.end(one, "SIGTERM")));

    expectOneAtATime(writes("lock", "confirmed").map(({ value }) => value as Turn));
    expect(follower.child.exitCode, follower.said()).toBeNull();
    await soon(expectCompleteBackup);

    const counts = writes("count", "confirmed").map(({ value }) => value);
    expect(new Set(counts).size).toBe(counts.length);
    const unconfirmed = Number((await kv.get("count"))?.text()) - counts.length;
    expect(unconfirmed).toBeGreaterThanOrEqual(0);
    expect(unconfirmed).toBeLessThanOrEqual(writes("count", "started", "unknown").length);

    const times = new Map<unknown, number>();
    for await (const { value } of kv.stream("feed").read({ after: 0, wait: false }))
      times.set(value, (times.get(value) ?? 0) + 1);
    for await (const key of kv.scan({ prefix: "added:" })) times.set(key.slice(6), Number((await kv.get(key))?.text()));
    const ALLOWED = { confirmed: [1], failed: [0], started: [0, 1], unknown: [0, 1] };
    const all = [...processes.writes.values()];
    expect(
      all.filter(
        ({ kind, id, outcome }) => ["message", "job"].includes(kind) && !ALLOWED[outcome].includes(times.get(id) ?? 0),
      ),
    ).toEqual([]);

    const unknown = all.filter(({ outcome }) => outcome === "unknown");
    expect(
      unknown.filter(({ startedAt, at }) => !outages.some(({ from, to }) => startedAt <= to && at >= from)),
    ).toEqual([]);
    if (LONG)
      console.log(`${all.length} writes, ${unknown.length} unknown; all resumed within ${slowestMs} ms of a fault`);
  },
);
