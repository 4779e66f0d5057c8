// What `open` costs a new process: the time until its first answer, and its CPU time and memory
// while it is idle. Each process is a plain script that loads nothing of the benchmark.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { KEYS, keyOf, VALUE_BYTES } from "./load/workload.ts";
import { medianOf } from "./report/average.ts";
import { type Single, withLimit } from "./report/figures.ts";
import { orderOfRound, type Plan } from "./rounds.ts";
import { urlOf } from "./systems/library.ts";
import { cpuSeconds, residentMiB } from "./systems/process-figures.ts";

/** An idle store has finished its checkpoint by then. */
export const REST_MS = 15_000;
const START_MS_MAX = 1_000;
const IDLE_PERCENT_MAX = 1;
const IDLE_MB_MAX = 40;
const MB_PER_MIB = 1.048576;

/** The time includes loading the library, and not the start of Node.js. */
const OPEN = `const began = performance.now();
  const kv = await (await import(process.argv[2])).open(process.argv[1], { timeoutMs: 60_000 });
  const entry = await kv.get(${JSON.stringify(keyOf(0))});
  ms = performance.now() - began;`;
const FILL = `${OPEN}
  let next = 0;
  const put = () => kv.put("key:" + String(next++).padStart(9, "0"), "v".repeat(${VALUE_BYTES}));
  await Promise.all(Array.from({ length: 512 }, async () => { while (next < ${KEYS}) await put(); }));`;
const REOPEN = `${OPEN} if (entry === null) throw new Error("the store has lost its keys");`;

const ENDINGS = ["closed when idle", "killed under load"] as const;
type Ending = (typeof ENDINGS)[number];

/** @param builds This one, and maybe another. */
export async function measureStarts(
  builds: readonly EmbeddedApplications[],
  { rounds, note }: Plan,
): Promise<Single[]> {
  note(`embedded · opening ${KEYS} keys …`);
  await Promise.all(builds.map((build) => build.prepare()));
  const singles: Single[] = [];
  for (const ending of ENDINGS) {
    for (const build of builds) await build.startMs(ending); // warms the page cache
    const times = new Map(builds.map((build) => [build, [] as number[]]));
    for (let round = 1; round <= rounds; round++)
      for (const build of orderOfRound(builds, round)) times.get(build)?.push(await build.startMs(ending));
    const [ours = [], other] = times.values();
    const name = `embedded: open of ${KEYS} keys until the first answer, ${ending}`;
    singles.push(withLimit({ name, value: medianOf(ours), unit: "ms" }, START_MS_MAX));
    const ratios = other?.map((ms, round) => (ours[round] as number) / ms);
    if (ratios) singles.push({ name: `${name}, times the other build`, value: medianOf(ratios), unit: "×" });
  }
  return singles;
}

interface Application {
  readonly child: ChildProcess;
  /** Until the first answer. */
  readonly ms: number;
}

export class EmbeddedApplications implements AsyncDisposable {
  readonly #folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-bench-open-"));
  readonly #children: ChildProcess[] = [];
  readonly #library: string;
  readonly #remove = (): void => fs.rmSync(this.#folder, { recursive: true, force: true });

  /** @param build Folder of another build to run instead of this one. */
  constructor(build?: string) {
    this.#library = urlOf("./embedded", build);
    process.once("exit", this.#remove); // after Ctrl-C
  }

  /** Fills a store, and leaves it in each of the `ENDINGS`. */
  async prepare(): Promise<void> {
    await kill(await this.#start(FILL, "killed under load"));
    this.#copy("killed under load", "closed when idle");
    const rest = `await new Promise((resolve) => setTimeout(resolve, ${REST_MS}));`;
    await kill(await this.#start(`${REOPEN} ${rest} await kv.close();`, "closed when idle"));
  }

  /** After a kill, `open` replays the log. So each start gets a new copy. */
  async startMs(ending: Ending): Promise<number> {
    this.#copy(ending, "copy");
    const application = await this.#start(REOPEN, "copy");
    await kill(application);
    return application.ms;
  }

  /** Starts idle processes, after `prepare`. Call `begin` when they have settled. */
  async leaveIdle(): Promise<{ begin(): void; end(): Single[] }> {
    const pidOf = async (script: string, store: string): Promise<number> =>
      (await this.#start(script, store)).child.pid ?? 0;
    const bare = await pidOf("", "none");
    const stores = [
      { name: "empty", pid: await pidOf(OPEN, "empty") },
      { name: `${KEYS} keys`, pid: await pidOf(REOPEN, "closed when idle") },
    ];
    let began = { atMs: 0, seconds: [0] };
    const figures = ({ name, pid }: (typeof stores)[number], index: number): Single[] => {
      const percent = (1e5 * (cpuSeconds(pid) - (began.seconds[index] ?? 0))) / (performance.now() - began.atMs);
      const megabytes = (residentMiB(pid) - residentMiB(bare)) * MB_PER_MIB;
      const idle = `embedded: idle, ${name}`;
      return [
        withLimit({ name: idle, value: percent, unit: "% of a core" }, IDLE_PERCENT_MAX),
        withLimit({ name: `${idle}, more than an empty Node.js`, value: megabytes, unit: "MB" }, IDLE_MB_MAX),
      ];
    };
    return {
      begin: () => (began = { atMs: performance.now(), seconds: stores.map(({ pid }) => cpuSeconds(pid)) }),
      end: () => stores.flatMap(figures),
    };
  }

  /** Resolves when the script has run. The process then lives until its input closes. */
  async #start(script: string, store: string): Promise<Application> {
    const text = `let ms = 0; ${script} process.stdout.write(String(ms)); process.stdin.resume();`;
    const words = ["--input-type=module", "--eval", text, path.join(this.#folder, store), this.#library];
    const child = spawn(process.execPath, words, { stdio: ["pipe", "pipe", "inherit"] });
    this.#children.push(child);
    return await new Promise((resolve, reject) => {
      child.stdout.once("data", (ms) => resolve({ child, ms: Number(ms) }));
      child.once("close", () => reject(new Error(`the application on the store "${store}" has ended`)));
    });
  }

  #copy(from: string, to: string): void {
    const target = path.join(this.#folder, to);
    fs.rmSync(target, { recursive: true, force: true });
    fs.cpSync(path.join(this.#folder, from), target, { recursive: true, filter: (file) => !file.endsWith(".sock") });
    // Otherwise the first sync of `open` would write the whole copy.
    for (const entry of fs.readdirSync(target, { recursive: true, withFileTypes: true }))
      if (entry.isFile()) fs.appendFileSync(path.join(entry.parentPath, entry.name), "", { flush: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#children.map((child) => kill({ child })));
    process.off("exit", this.#remove);
    this.#remove();
  }
}

async function kill({ child }: Pick<Application, "child">): Promise<void> {
  if (child.kill("SIGKILL")) await once(child, "exit");
}
