// Processes that share a store count, add to a stream and work on a queue, while they are killed,
// suspended and closed at random. `FAULTS=500 PROCESSES=8` is the whole run.
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { recordedPid } from "../../../shared/process/data-lock.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { killProcess, type NodeProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

useOwnFolders();

const FAULTS = Number(process.env["FAULTS"] ?? (LONG ? 30 : 4));
const PROCESSES = Number(process.env["PROCESSES"] ?? (LONG ? 8 : 3));
const SIGNALS = ["SIGKILL", "SIGSTOP", "SIGTERM", "SIGINT"] as const;
const SUSPENDED_MS_MAX = 3_000;

interface Write {
  readonly kind: "count" | "message" | "job";
  readonly id: string;
  readonly outcome: "started" | "confirmed" | "failed" | "unknown";
  readonly value?: number;
  readonly at: number;
  readonly startedAt: number;
}

class Processes {
  readonly writes = new Map<string, Write>();
  readonly live = new Map<NodeProcess, { countedFrom: number; workedAt: number }>();
  #started = 0;

  start(): void {
    const words = [path.join(folder, "data"), String(++this.#started)];
    const started = startProgram("shared-worker.mjs", words, folder, [], import.meta.dirname);
    const progress = { countedFrom: 0, workedAt: 0 };
    this.live.set(started, progress);
    createInterface({ input: started.child.stdout }).on("line", (text) => {
      const line = JSON.parse(text) as Write | { kind: "work"; at: number };
      if (line.kind === "work") return void (progress.workedAt = line.at);
      const startedAt = this.writes.get(line.id)?.at ?? line.at;
      this.writes.set(line.id, { ...line, startedAt });
      if (line.kind === "count" && line.outcome === "confirmed") progress.countedFrom = startedAt;
    });
  }

  async end(one: NodeProcess, signal: NodeJS.Signals): Promise<void> {
    this.live.delete(one);
    expect(await killProcess(one, signal)).toMatchObject({ code: signal === "SIGKILL" ? null : 0, stderr: "" });
  }

  /** @returns how long it took until each had confirmed a new write, and taken a job */
  async resumed(): Promise<number> {
    const from = Date.now();
    const hasResumed = (): true | undefined => {
      for (const { child, said } of this.live.keys()) expect(child.exitCode, said()).toBeNull();
      return (
        [...this.live.values()].every(({ countedFrom, workedAt }) => Math.min(countedFrom, workedAt) >= from) ||
        undefined
      );
    };
    await until("every process to confirm a write and to take a job", hasResumed, 60_000);
    return Date.now() - from;
  }
}

test(
  "every confirmed write is there once, and a close leaves none unknown",
  { timeout: 120_000 + FAULTS * 20_000 },
  async () => {
    const random = seededRandom(SEED);
    const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)] as Item;
    const processes = new Processes();
    const outages: { from: number; to: number }[] = [];
    let slowestMs = 0;
    for (let fault = 0; fault < FAULTS; fault++) {
      while (processes.live.size < PROCESSES) processes.start();
      await processes.resumed();
      const live = [...processes.live.keys()];
      const holder = live.find(({ child }) => String(child.pid) === recordedPid(path.join(folder, "data/up")));
      // Whatever the seed, the holder gets each signal once.
      const victim = (fault < SIGNALS.length || random() < 0.75 ? holder : undefined) ?? pick(live);
      const [signal, from] = [SIGNALS[fault] ?? pick(SIGNALS), Date.now()];
      if (signal === "SIGSTOP") {
        victim.child.kill(signal);
        await sleep(random() * SUSPENDED_MS_MAX);
        victim.child.kill("SIGCONT");
      } else await processes.end(victim, signal);
      slowestMs = Math.max(slowestMs, await processes.resumed());
      if (signal === "SIGKILL" || signal === "SIGSTOP") outages.push({ from, to: Date.now() });
    }

    const writes = (kind: Write["kind"], ...outcomes: Write["outcome"][]): Write[] =>
      [...processes.writes.values()].filter((write) => write.kind === kind && outcomes.includes(write.outcome));
    await using kv = await open(path.join(folder, "data"), { ...PATIENT, shared: true });
    const jobs = writes("job", "confirmed").map(({ id }) => `done:${id}`);
    expect(jobs).not.toEqual([]);
    await until(
      "the jobs to be done",
      async () =>
        (await kv.getMany(jobs)).every((result) => result.status === "fulfilled" && result.value !== null) || undefined,
      60_000,
    );
    await Promise.all([...processes.live.keys()].map((one) => processes.end(one, "SIGTERM")));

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
      all.filter(({ kind, id, outcome }) => kind !== "count" && !ALLOWED[outcome].includes(times.get(id) ?? 0)),
    ).toEqual([]);

    const unknown = all.filter(({ outcome }) => outcome === "unknown");
    expect(
      unknown.filter(({ startedAt, at }) => !outages.some(({ from, to }) => startedAt <= to && at >= from)),
    ).toEqual([]);
    if (LONG)
      console.log(`${all.length} writes, ${unknown.length} unknown; all resumed within ${slowestMs} ms of a fault`);
  },
);
