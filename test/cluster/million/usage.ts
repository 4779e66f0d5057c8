// Measures what the processes and files in the folder of a test use during one step. It samples
// /proc, so it misses shorter peaks, and the last moment of a process that ends.
import fs from "node:fs";
import path from "node:path";
import { folder } from "../../support/processes/own-folder.ts";
import { argumentsOf, processes, unlessGone } from "../up/commands.ts";

const SAMPLE_MS = 200;
const TICKS_PER_SECOND = 100;
const BLOCK_BYTES = 512;
const MIB = 1024 * 1024;

export interface ProcessUsage {
  readonly name: string;
  readonly cpuSeconds: number;
  /** Anonymous memory: all but mapped files, whose pages the kernel can evict. */
  readonly peakMiB: number;
}

export class UsageMeter implements Disposable {
  readonly #before = new Map(processes().map((pid) => [pid, usageOf(pid)]));
  readonly #usages = new Map<number, ProcessUsage>();
  readonly #timer = setInterval(() => this.#sample(), SAMPLE_MS);

  /** Since the meter was created. */
  read(): ProcessUsage[] {
    this.#sample();
    return [...this.#usages.values()];
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  #sample(): void {
    for (const pid of processes()) {
      const now = usageOf(pid);
      if (!now) continue;
      this.#usages.set(pid, {
        name: now.name,
        cpuSeconds: now.cpuSeconds - (this.#before.get(pid)?.cpuSeconds ?? 0),
        peakMiB: Math.max(now.peakMiB, this.#usages.get(pid)?.peakMiB ?? 0),
      });
    }
  }
}

/** Undefined if it has ended. */
function usageOf(pid: number): ProcessUsage | undefined {
  const read = (file: string): string => unlessGone(() => fs.readFileSync(`/proc/${pid}/${file}`, "latin1")) ?? "";
  const [, script = "", argument = ""] = argumentsOf(pid).filter((word) => !word.startsWith("-"));
  const [userTicks, systemTicks] = read("stat")
    .replace(/^.*\) /, "")
    .split(" ")
    .slice(11);
  const kiB = /^RssAnon:\s+(\d+)/m.exec(read("status"))?.[1];
  if (kiB === undefined) return undefined;
  return {
    name: `${path.parse(script).name} ${argument}`.trim(),
    cpuSeconds: (Number(userTicks) + Number(systemTicks)) / TICKS_PER_SECOND,
    peakMiB: Math.round(Number(kiB) / 1024),
  };
}

/** The allocated blocks, as `du` counts them. 0 if there is no such directory. */
export function diskMiB(name: string): number {
  const directory = path.join(folder, name);
  const files = unlessGone(() => fs.readdirSync(directory, { recursive: true, encoding: "utf8" })) ?? [];
  const blocks = files.map((file) => unlessGone(() => fs.lstatSync(path.join(directory, file)).blocks) ?? 0);
  return Math.round((blocks.reduce((sum, count) => sum + count, 0) * BLOCK_BYTES) / MIB);
}
