// The CPU time that an idle `./runtime up` takes: a leader, a standby and three nodes.
import { mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { killProcess, type NodeProcess, startProgram } from "../support/processes/node-process.ts";
import { nameOfBuild, type Single } from "./report/figures.ts";
import { childrenOf, cpuSeconds } from "./systems/process-figures.ts";

/** The standby starts, and V8 compiles and collects what the start has left. */
const SETTLE_MS = 20_000;
const MEASURE_MS = 30_000;

/** Idle clusters do not disturb each other, so both builds run concurrently. */
export async function idle(against: string | undefined, note: (line: string) => void): Promise<Single[]> {
  note(`idle · waiting for ${(SETTLE_MS + MEASURE_MS) / 1_000} s …`);
  const builds = against === undefined ? [undefined] : [undefined, against];
  const started: Promise<Single>[] = [];
  for (const build of builds) {
    const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-idle-"));
    const up = startProgram("runtime", ["up"], folder, [], build);
    await up.ready; // one after the other, because they look for free ports
    const name = `${nameOfBuild(build)}: idle cluster of up`;
    started.push(measure(name, up, folder));
  }
  return await Promise.all(started);
}

/** Stops the cluster afterwards. */
async function measure(name: string, up: NodeProcess, folder: string): Promise<Single> {
  try {
    return { name, value: await percentOfCore(up.child.pid ?? 0), unit: "% of a core" };
  } finally {
    await killProcess(up, "SIGTERM");
    rmSync(folder, { recursive: true, force: true });
  }
}

async function percentOfCore(supervisor: number): Promise<number> {
  await sleep(SETTLE_MS);
  const pids = [supervisor, ...childrenOf(supervisor)];
  const seconds = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const before = seconds();
  await sleep(MEASURE_MS);
  return (100 * (seconds() - before) * 1_000) / MEASURE_MS;
}
