// Counts the messages and syncs of a group of processes, such as a cluster and its clients. Each
// process preloads count-calls.mjs, and reports on a Unix socket in the group's folder.
import fs from "node:fs";
import { connect } from "node:net";
import os from "node:os";
import path from "node:path";
import { json } from "node:stream/consumers";
import { pathToFileURL } from "node:url";
import { OWN_BUILD } from "./library.ts";

export interface Counts {
  readonly messages: number;
  readonly syncs: number;
}

const PRELOAD = pathToFileURL(path.join(OWN_BUILD, "test/bench/systems/count-calls.mjs")).href;

export class Counters implements Disposable {
  readonly #folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-bench-"));
  readonly #remove = (): void => fs.rmSync(this.#folder, { recursive: true, force: true });

  constructor() {
    process.once("exit", this.#remove); // after Ctrl-C
  }

  /** Every process that is started meanwhile joins the group, so calls must not overlap. */
  async including<Started>(start: () => Started | Promise<Started>): Promise<Started> {
    const { env } = process;
    const options = `${env["NODE_OPTIONS"] ?? ""} --import=${PRELOAD}`;
    process.env = { ...env, NODE_OPTIONS: options, BENCH_COUNTERS: this.#folder };
    try {
      return await start();
    } finally {
      process.env = env;
    }
  }

  /** The totals so far. @throws Error if a process of the group has died */
  async read(): Promise<Counts> {
    const asked = fs.readdirSync(this.#folder).map((name) => json(connect(path.join(this.#folder, name))));
    const all = (await Promise.all(asked)) as Counts[];
    const sum = (name: keyof Counts): number => all.reduce((total, counts) => total + counts[name], 0);
    return { messages: sum("messages"), syncs: sum("syncs") };
  }

  [Symbol.dispose](): void {
    process.off("exit", this.#remove);
    this.#remove();
  }
}

export function perOperation(before: Counts, after: Counts, operations: number): Counts {
  const share = (name: keyof Counts): number => (after[name] - before[name]) / Math.max(1, operations);
  return { messages: share("messages"), syncs: share("syncs") };
}
