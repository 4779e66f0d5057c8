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
import { cpuSeconds, residentMiB } from "./systems/process-figures.ts";

const LIBRARY = new URL("../../coordinator/embedded/embedded.js", import.meta.url).href;
const START_MS_MAX = 1_000;
const IDLE_PERCENT_MAX = 1;
const IDLE_MB_MAX = 40;
const MB_PER_MIB = 1.048576;

/** The time includes loading the library, and not the start of Node.js. */
const OPEN = `const began = performance.now();
  const kv = await (await import(${JSON.stringify(LIBRARY)})).open(process.argv[1], { timeoutMs: 60_000 });
  const entry = await kv.get(${JSON.stringify(keyOf(0))});
  ms = performance.now() - began;`;
const FILL = `${OPEN}
  let next = 0;
  const put = () => kv.put("key:" + String(next++).padStart(9, "0"), "v".repeat(${VALUE_BYTES}));
  await Promise.all(Array.from({ length: 512 }, async () => { while (next < ${KEYS}) await put(); }));`;
const REOPEN = `${OPEN} if (entry === null) throw new Error("the store has lost its keys");`;

interface Application {
  readonly child: ChildProcess;
  /** Until the first answer. */
  readonly ms: number;
}

export class EmbeddedApplications implements AsyncDisposable {
  readonly #folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-bench-open-"));
  readonly #children: ChildProcess[] = [];
  readonly #remove = (): void => fs.rmSync(this.#folder, { recursive: true, force: true });

  constructor() {
    process.once("exit", this.#remove); // after Ctrl-C
  }

  /** After a kill, `open` replays the log. Each round gets a new copy of that log. */
  async measureStarts({ rounds, note }: Plan): Promise<Single[]> {
    note(`embedded · opening ${KEYS} keys …`);
    await kill(await this.#start(FILL, "killed"));
    this.#copy("killed", "closed");
    await kill(await this.#start(`${REOPEN} await kv.close();`, "closed"));
    const times = { closed: [] as number[], killed: [] as number[] };
    for (let round = 1; round <= Math.ceil(rounds / 2); round++)
      for (const how of orderOfRound(["closed", "killed"] as const, round)) {
        this.#copy(how, "copy");
        const application = await this.#start(REOPEN, "copy");
        times[how].push(application.ms);
        await kill(application);
      }
    return Object.entries(times).map(([how, ms]) => {
      const name = `embedded: open of ${KEYS} keys until the first answer, ${how} before`;
      return withLimit({ name, value: medianOf(ms), unit: "ms" }, START_MS_MAX);
    });
  }

  /** Starts idle processes, after `measureStarts`. Call `begin` when they have settled. */
  async leaveIdle(): Promise<{ begin(): void; end(): Single[] }> {
    const pidOf = async (script: string, store: string): Promise<number> =>
      (await this.#start(script, store)).child.pid ?? 0;
    const bare = await pidOf("", "none");
    const stores = [
      { name: "empty", pid: await pidOf(OPEN, "empty") },
      { name: `${KEYS} keys`, pid: await pidOf(REOPEN, "closed") },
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
    const words = ["--input-type=module", "--eval", text, path.join(this.#folder, store)];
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
