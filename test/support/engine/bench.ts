// Measures two builds of the disk engine in alternating rounds, and prints the medians:
//
//   npm run build && node dist/test/support/engine/bench.js ../before . [rounds] [figure]
//
// The folders hold a build each (`dist`). Figures are CPU time, because other processes disturb it
// less. Only the wait for a checkpoint is elapsed time.

import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setImmediate as nextIteration } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { SLOTS } from "../../../shared/limits.ts";
import type { openDiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import type { WalRecord } from "../../../storage-node/engine/engine.ts";
import { Reports } from "./harness.ts";

const SLOT = 7;
const KEYS = 100_000;
const BATCH = 500;
const PAGE = 20;

type Disk = Awaited<ReturnType<typeof openDiskEngine>>;

/** An engine, and the version of the next write. */
class Subject {
  readonly engine: Disk;
  readonly #reports: Reports;
  n = 0;

  constructor(engine: Disk, reports: Reports) {
    this.engine = engine;
    this.#reports = reports;
  }

  write(key: string, slot = SLOT, value: string | null = "a value of 24 characters", expiresAt = 0): WalRecord {
    const version = [1, ++this.n] as const;
    return { type: "write", slot, key, record: { version, origin: version, value, operation: "", expiresAt } };
  }

  settle(records: readonly WalRecord[]): Promise<void> {
    return this.#reports.settled(this.engine.append(records));
  }

  /** Writes one record for each number below `count`, in an order that is not that of the keys. */
  async fill(count: number, make: (n: number) => WalRecord): Promise<void> {
    for (let start = 0; start < count; start += BATCH) {
      const numbers = Array.from({ length: Math.min(BATCH, count - start) }, (_, n) => start + n);
      await this.settle(numbers.map((n) => make((n * 7_919) % count)));
    }
  }
}

const keyOf = (n: number): string => `orders:ann~${String(n).padStart(8, "0")}`;

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

async function timed(work: () => unknown): Promise<number> {
  const startedAt = cpuMs();
  await work();
  return cpuMs() - startedAt;
}

function timedStep(work: () => unknown): number {
  const startedAt = cpuMs();
  work();
  return cpuMs() - startedAt;
}

function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
}

/** The longest iteration of the event loop. */
async function longestStepMs(work: Promise<unknown>): Promise<number> {
  let isOver = false as boolean;
  void work.finally(() => (isOver = true));
  let longest = 0;
  for (let last = cpuMs(); !isOver;) {
    await nextIteration();
    const now = cpuMs();
    longest = Math.max(longest, now - last);
    last = now;
  }
  return longest;
}

type Figures = Record<string, number>;

const FIGURES: Readonly<Record<string, (subject: Subject) => Promise<Figures>>> = {
  async insert(subject) {
    await subject.fill(KEYS, (n) => subject.write(keyOf(n)));
    subject.engine.list(SLOT, undefined, PAGE);
    const times: number[] = [];
    for (let n = 0; n < 50; n++) {
      await subject.settle([subject.write(`${keyOf((n * 7_919) % KEYS)}x`)]);
      times.push(timedStep(() => subject.engine.list(SLOT, undefined, PAGE)));
    }
    return { "first page after a new key, ms": median(times) };
  },

  async queue(subject) {
    const { engine } = subject;
    await subject.fill(KEYS + 1_000, (n) => subject.write(keyOf(n)));
    await subject.fill(KEYS / 2, (n) => subject.write(keyOf(n), SLOT, null));
    await engine.checkpoint();
    await subject.fill(KEYS / 2, (n) => subject.write(keyOf(n + KEYS / 2), SLOT, null));
    await engine.counted(60_000);
    engine.summary(SLOT);
    const purged = subject.settle([{ type: "purge", slot: SLOT, upTo: [1, subject.n] }]);
    const purge = await longestStepMs(purged.then(() => engine.purged(60_000)));
    const summary = timedStep(() => engine.summary(SLOT));
    const pages = Array.from({ length: 9 }, () => timedStep(() => engine.list(SLOT, undefined, PAGE)));
    return {
      "longest step of a purge, ms": purge,
      "digest after a purge, ms": summary,
      "first page after a purge, ms": pages[0] as number,
      "the same again, ms": median(pages),
    };
  },

  async expiry(subject) {
    await subject.fill(KEYS, (n) => subject.write(keyOf(n), SLOT, "v", 1_000 + n));
    const times: number[] = [];
    for (let n = 0; n < 50; n++) {
      times.push(timedStep(() => subject.engine.expired(SLOT, 1_000 + n, 100)));
      await subject.settle([subject.write(keyOf(n), SLOT, null)]);
    }
    return { "expired keys of one round, ms": median(times) };
  },

  async checkpoint(subject) {
    let refusedSince: number | undefined;
    let longest = 0;
    for (let start = 0; start < 12 * KEYS; start += BATCH) {
      const records = Array.from({ length: BATCH }, (_, n) => subject.write(keyOf(((start + n) * 7_919) % 10_000_019)));
      while (!subject.engine.accepts(BATCH * 200)) {
        refusedSince ??= performance.now();
        await nextIteration();
      }
      if (refusedSince !== undefined) longest = Math.max(longest, performance.now() - refusedSince);
      refusedSince = undefined;
      await subject.settle(records);
    }
    return { "writes wait for a checkpoint, ms": longest };
  },

  async ordinary(subject) {
    const { engine } = subject;
    const put = (n: number): WalRecord => subject.write(keyOf(n), n % SLOTS);
    const fresh = await timed(() => subject.fill(KEYS, put));
    const again = await timed(async () => {
      for (let round = 0; round < 5; round++) await subject.fill(KEYS, put);
    });
    const get = await timed(() => {
      for (let n = 0; n < 3 * KEYS; n++) engine.read((n % KEYS) % SLOTS, keyOf(n % KEYS));
    });
    const list = await timed(async () => {
      for (let round = 0; round < 10; round++) {
        for (let slot = 0; slot < SLOTS; slot++) engine.list(slot, undefined, PAGE);
        await subject.fill(SLOTS, (n) => subject.write(`${round}`, n));
      }
    });
    const checkpoint = await timed(() => engine.checkpoint());
    return {
      "ordinary: new keys, µs of CPU each": (fresh * 1_000) / KEYS,
      "ordinary: overwrites, µs of CPU each": (again * 1_000) / KEYS / 5,
      "ordinary: gets, µs of CPU each": (get * 1_000) / KEYS / 3,
      "ordinary: lists after a new key, µs of CPU each": (list * 1_000) / SLOTS / 10,
      "ordinary: a checkpoint, ms of CPU": checkpoint,
    };
  },
};

/** Runs in a process of its own, so that every build is compiled afresh. */
async function measure(folder: string, figure: string): Promise<Figures> {
  const path = pathToFileURL(resolve(folder, "dist/storage-node/engine/disk-engine.js")).href;
  const build = (await import(path)) as { readonly openDiskEngine: typeof openDiskEngine };
  const directory = mkdtempSync(join(tmpdir(), "holdfast-engine-bench-"));
  const reports = new Reports();
  const engine = await build.openDiskEngine({ directory, events: reports.events });
  try {
    return (await FIGURES[figure]?.(new Subject(engine, reports))) ?? {};
  } finally {
    await engine.crash();
    rmSync(directory, { recursive: true });
  }
}

function compare(folders: readonly string[], rounds: number, figures: readonly string[]): void {
  for (const figure of figures) {
    const found = new Map<string, number[][]>();
    for (let round = 0; round < rounds; round++) {
      for (const [index, folder] of folders.entries()) {
        const args = [process.argv[1] as string, "--measure", folder, figure];
        const { stdout, stderr, status } = spawnSync(process.execPath, args, { encoding: "utf8" });
        if (status !== 0) throw new Error(stderr);
        for (const [name, value] of Object.entries(JSON.parse(stdout) as Figures)) {
          const values = found.get(name) ?? folders.map(() => []);
          values[index]?.push(value);
          found.set(name, values);
        }
      }
    }
    for (const [name, values] of found)
      console.log(`${name}: ${values.map((each) => median(each).toPrecision(3)).join(" → ")}`);
  }
}

const [first, second, rounds, ...figures] = process.argv.slice(2);
if (first === "--measure") console.log(JSON.stringify(await measure(second as string, rounds as string)));
else if (first !== undefined && second !== undefined)
  compare([first, second], Number(rounds ?? 5), figures.length > 0 ? figures : Object.keys(FIGURES));
else console.log("usage: engine-bench.js <folder of a build> <folder of another build> [rounds] [figure]");
