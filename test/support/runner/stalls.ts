// With STALLS=1, this reporter suspends vitest's workers and their children for a second each, at
// random moments, as an overloaded machine does. A test that then fails depends on real time.
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import type { Reporter } from "vitest/node";
import { seededRandom } from "../random.ts";
import { SEED } from "../seed.ts";

const STALL_MS = 1_000;
/** A process runs for at least this long between two stalls, so that they do not merge. */
const RECOVERY_MS = 200;
const DRAW_MS = 450;
const CHANCE_PER_DRAW = 0.5;

export class StallReporter implements Reporter {
  /** By process id. */
  readonly #stalls = new Map<number, Promise<void>>();
  readonly #random = seededRandom(SEED);
  #count = 0;
  #timer: NodeJS.Timeout | undefined;

  onInit(): void {
    process.on("exit", () => {
      for (const pid of this.#stalls.keys()) send(pid, "SIGCONT");
    });
  }

  onTestRunStart(): void {
    this.#timer = setInterval(() => {
      for (const pid of runningDescendants())
        if (!this.#stalls.has(pid) && this.#random() < CHANCE_PER_DRAW) this.#stalls.set(pid, this.#stall(pid));
    }, DRAW_MS);
  }

  async onTestRunEnd(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#stalls.values());
    process.stderr.write(`\nSuspended the tests' processes ${this.#count} times for a second.\n`);
  }

  async #stall(pid: number): Promise<void> {
    if (send(pid, "SIGSTOP")) this.#count++;
    await sleep(STALL_MS);
    send(pid, "SIGCONT");
    await sleep(RECOVERY_MS);
    this.#stalls.delete(pid);
  }
}

/** Leaves out those that a test has suspended, which must stay so. */
function runningDescendants(): number[] {
  const listing = execFileSync("ps", ["-A", "-o", "pid=,ppid=,stat=,comm="], { encoding: "utf8" });
  const rows = listing.split("\n").map((line) => line.trim().split(/\s+/));
  const found = new Set([process.pid]);
  // Iterating over a set also visits the members that are added meanwhile.
  for (const member of found)
    for (const [pid, parent, state = "", command] of rows)
      if (Number(parent) === member && !/^[TZ]/.test(state) && command !== "ps") found.add(Number(pid));
  return [...found].slice(1);
}

/** @returns false if the process has ended */
function send(pid: number, signal: NodeJS.Signals): boolean {
  try {
    return process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ESRCH") return false;
    throw error;
  }
}
