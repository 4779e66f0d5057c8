// What `open` costs a new process: the time until its first answer, that of a takeover, and its CPU
// time and memory while it is idle. Each process is a plain script that loads nothing of the
// benchmark, and imports the file that the package's `exports` name.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { KEYS, keyOf, VALUE_BYTES } from "./load/workload.ts";
import { medianOf } from "./report/average.ts";
import { ratioOfRounds, type Single, withLimit } from "./report/figures.ts";
import { orderOfRound, type Plan } from "./rounds.ts";
import { urlOf } from "./systems/library.ts";
import { cpuSeconds, residentMiB } from "./systems/process-figures.ts";

/** An idle store has finished its checkpoint by then. */
export const REST_MS = 15_000;
const START_MS_MAX = 1_000;
const FIRST_START_FACTOR_MAX = 1.6;
const IN_MEMORY_MS_MAX = 50;
/** As many as a test file opens. More would measure code that V8 has optimized. */
const IN_MEMORY_STORES = 50;
const IDLE_PERCENT_MAX = 1;
const IDLE_MB_MAX = 40;
const MB_PER_MIB = 1.048576;

const OPEN = opening({});
const FILL = `${OPEN}
  let next = 0;
  const put = () => kv.put("key:" + String(next++).padStart(9, "0"), "v".repeat(${VALUE_BYTES}));
  await Promise.all(Array.from({ length: 512 }, async () => { while (next < ${KEYS}) await put(); }));`;
const REOPEN = `${OPEN} if (entry === null) throw new Error("the store has lost its keys");`;
const SHARE = opening({ shared: true });
/** V8 returns the freed pages in the background. */
const COLLECT_ON_INPUT = `process.stdin.on("data", () => { gc(); setTimeout(() => process.stdout.write("."), 500); });`;
const IN_MEMORY = `const { open } = await import(process.argv[2]);
  const cycle = async () => await (await open(":memory:")).close();
  await cycle();
  const began = performance.now();
  for (let count = 0; count < ${IN_MEMORY_STORES}; count++) await cycle();
  ms = (performance.now() - began) / ${IN_MEMORY_STORES};`;

/** The first `open` of a day checks the whole table, and so does the first `open` of a copy. */
const OPENED_SINCE = "closed when idle, and opened since";
const ENDINGS = ["closed when idle", OPENED_SINCE, "killed under load"] as const;
type Ending = (typeof ENDINGS)[number];

/** The time includes loading the library, and not the start of Node.js. */
function opening(options: { readonly shared?: true }): string {
  return `const began = performance.now();
    const { open } = await import(process.argv[2]);
    const kv = await open(process.argv[1], ${JSON.stringify({ timeoutMs: 60_000, ...options })});
    const entry = await kv.get(${JSON.stringify(keyOf(0))});
    ms = performance.now() - began;`;
}

/** The time from the kill until a write is confirmed. The one in flight can end unknown. */
function takingOver(holder: number): string {
  return `${SHARE}
    const put = () => kv.put("takeover", "v");
    await put();
    const killed = performance.now();
    process.kill(${holder}, "SIGKILL");
    await put().catch(put);
    ms = performance.now() - killed;`;
}

/** @param builds This one, and maybe another. */
export async function measureStarts(
  builds: readonly EmbeddedApplications[],
  { rounds, note }: Plan,
): Promise<Single[]> {
  note(`embedded · opening ${KEYS} keys …`);
  await Promise.all(builds.map((build) => build.prepare()));
  const starts = builds.flatMap((build) => ENDINGS.map((ending) => () => build.startMs(ending)));
  const times = await timesOf(starts, rounds);
  const [first = [], later = []] = times;
  const singles = [
    withLimit(ratioOfRounds("embedded: the day's first open, times a later one", first, later), FIRST_START_FACTOR_MAX),
  ];
  for (const [place, ending] of ENDINGS.entries()) {
    const [ours = [], other] = [times[place], times[ENDINGS.length + place]];
    const name = `embedded: open of ${KEYS} keys until the first answer, ${ending}`;
    singles.push(withLimit({ name, value: medianOf(ours), unit: "ms" }, START_MS_MAX));
    if (other) singles.push(ratioOfRounds(`${name}, times the other build`, ours, other));
  }
  return singles;
}

/** @param other Folder of another build, to compare with. */
export async function compareStarts(other: string | undefined, plan: Plan): Promise<Single[]> {
  await using ours = new EmbeddedApplications();
  await using theirs = other === undefined ? undefined : new EmbeddedApplications(other);
  return await measureStarts(theirs ? [ours, theirs] : [ours], plan);
}

export async function measureTakeovers(plan: Plan): Promise<Single[]> {
  plan.note(`shared · taking over ${KEYS} keys …`);
  await using build = new EmbeddedApplications();
  await build.prepare();
  const singles: Single[] = [];
  for (const ending of ENDINGS) {
    const timed = [() => build.takeoverMs(ending), () => build.startMs(ending)];
    const [pauses = [], starts = []] = await timesOf(timed, plan.rounds);
    const name = `shared: pause after a kill of the holder, ${KEYS} keys, last ${ending}`;
    singles.push(
      { name, value: medianOf(pauses), unit: "ms" },
      ratioOfRounds(`${name}, times an open`, pauses, starts),
    );
  }
  return singles;
}

export async function measureInMemory(): Promise<Single[]> {
  await using build = new EmbeddedApplications();
  const name = `embedded: a further open(":memory:") with its close, mean of ${IN_MEMORY_STORES}`;
  return [withLimit({ name, value: await build.inMemoryMs(), unit: "ms" }, IN_MEMORY_MS_MAX)];
}

/** @returns the times of each measurement, one for each round. */
async function timesOf(measurements: readonly (() => Promise<number>)[], rounds: number): Promise<number[][]> {
  for (const measure of measurements) await measure(); // warms the page cache
  const times = new Map(measurements.map((measure) => [measure, [] as number[]]));
  for (let round = 1; round <= rounds; round++)
    for (const measure of orderOfRound(measurements, round)) times.get(measure)?.push(await measure());
  return [...times.values()];
}

interface Application {
  readonly child: ChildProcess;
  /** What its script has timed. */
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

  /** Fills a store, and leaves it both killed and closed. */
  async prepare(): Promise<void> {
    await kill(await this.#start(FILL, "killed under load"));
    this.#copy("killed under load", "closed when idle");
    const rest = `await new Promise((resolve) => setTimeout(resolve, ${REST_MS}));`;
    await kill(await this.#start(`${REOPEN} ${rest} await kv.close();`, "closed when idle"));
  }

  async startMs(ending: Ending): Promise<number> {
    await this.#copyEnding(ending);
    const application = await this.#start(REOPEN, "copy");
    await kill(application);
    return application.ms;
  }

  /** A second process kills the holder, which has opened the same files as `startMs` does. */
  async takeoverMs(ending: Ending): Promise<number> {
    await this.#copyEnding(ending);
    const holder = await this.#start(SHARE, "copy");
    const second = await this.#start(takingOver(holder.child.pid as number), "copy");
    await kill(second);
    return second.ms;
  }

  /** The first store loads the modules, and does not count. */
  async inMemoryMs(): Promise<number> {
    return (await this.#start(IN_MEMORY, "none")).ms;
  }

  /** Starts idle processes, after `prepare`. Call `begin` when they have settled. */
  async leaveIdle(): Promise<{ begin(): void; end(): Promise<Single[]> }> {
    const children: ChildProcess[] = [];
    const pidOf = async (script: string, store: string): Promise<number> => {
      const { child } = await this.#start(`${script} ${COLLECT_ON_INPUT}`, store, ["--expose-gc"]);
      children.push(child);
      return child.pid ?? 0;
    };
    const bare = await pidOf("", "none");
    const stores = [
      { name: "empty", pid: await pidOf(OPEN, "empty") },
      { name: `${KEYS} keys`, pid: await pidOf(REOPEN, "closed when idle") },
    ];
    let began = { atMs: 0, seconds: [0] };
    const cpuOf = ({ name, pid }: (typeof stores)[number], index: number): Single => {
      const percent = (1e5 * (cpuSeconds(pid) - (began.seconds[index] ?? 0))) / (performance.now() - began.atMs);
      return withLimit({ name: `embedded: idle, ${name}`, value: percent, unit: "% of a core" }, IDLE_PERCENT_MAX);
    };
    const memoryOf = ({ name, pid }: (typeof stores)[number]): Single => {
      const value = (residentMiB(pid) - residentMiB(bare)) * MB_PER_MIB;
      return withLimit({ name: `embedded: idle, ${name}, more than an empty Node.js`, value, unit: "MB" }, IDLE_MB_MAX);
    };
    return {
      begin: () => (began = { atMs: performance.now(), seconds: stores.map(({ pid }) => cpuSeconds(pid)) }),
      end: async () => {
        const cpu = stores.map(cpuOf);
        await Promise.all(children.map(collectGarbageOf));
        return [...cpu, ...stores.map(memoryOf)];
      },
    };
  }

  /** Resolves when the script has run. The process then lives until its input closes. */
  async #start(script: string, store: string, flags: readonly string[] = []): Promise<Application> {
    const text = `let ms = 0; ${script} process.stdout.write(String(ms)); process.stdin.resume();`;
    const words = ["--input-type=module", "--eval", text, path.join(this.#folder, store), this.#library];
    const child = spawn(process.execPath, [...flags, ...words], { stdio: ["pipe", "pipe", "inherit"] });
    this.#children.push(child);
    return await new Promise((resolve, reject) => {
      child.stdout.once("data", (ms) => resolve({ child, ms: Number(ms) }));
      child.once("close", () => reject(new Error(`the application on the store "${store}" has ended`)));
    });
  }

  /** After a kill, `open` replays the log. So each start gets a new copy. */
  async #copyEnding(ending: Ending): Promise<void> {
    this.#copy(ending === OPENED_SINCE ? "closed when idle" : ending, "copy");
    if (ending === OPENED_SINCE) await kill(await this.#start(`${REOPEN} await kv.close();`, "copy"));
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

async function collectGarbageOf({ stdin, stdout }: ChildProcess): Promise<void> {
  stdin?.write(".");
  if (stdout) await once(stdout, "data");
}

async function kill({ child }: Pick<Application, "child">): Promise<void> {
  if (child.kill("SIGKILL")) await once(child, "exit");
}
