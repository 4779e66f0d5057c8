// Every limit for one connection, times many connections, against processes with a heap of 1 GiB.
// They have to live, stay small, and keep serving another application.
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { variants } from "../../support/long.ts";
import type { NodeProcess } from "../../support/processes/node-process.ts";
import { bystanderAt } from "./bystander.ts";
import { LOADS } from "./loads.ts";
import { cpuTicks, peakResidentMib, startSite } from "./site.ts";

/** Buffers are outside the heap, so its limit alone would not notice them. */
const RESIDENT_MIB_MAX = 1_280;
const POLL_MS = 500;
/** A process that uses less CPU time in a second has dealt with the load. */
const IDLE_TICKS = 10;

const loads = variants(
  LOADS.filter(({ isRegular }) => isRegular === true),
  LOADS,
  3,
);

test.each(loads.map((load) => [load.name, load] as const))("%s", { timeout: 900_000 }, async (name, { run }) => {
  await using site = await startSite();
  await using bystander = await bystanderAt(site);
  const processes = Object.values(site.processes);
  const loaded = run(site).then(() => idle(processes));
  const serve = async (): Promise<void> => {
    do await bystander.useAllPorts();
    while (await Promise.race([loaded.then(() => false), sleep(POLL_MS, true)]));
    await bystander.useAllPorts();
  };
  await Promise.race([Promise.all([loaded, serve()]), ...processes.map(failIfEnded)]);
  const peaks = Object.entries(site.processes).map(([role, process]) => [role, peakResidentMib(process)] as const);
  console.log(`${name}: ${peaks.map(([role, mib]) => `${role} ${mib} MiB`).join(", ")}`);
  expect(peaks.filter(([, mib]) => mib > RESIDENT_MIB_MAX)).toEqual([]);
});

async function idle(processes: readonly NodeProcess[]): Promise<void> {
  for (;;) {
    const before = processes.map(cpuTicks);
    await sleep(1_000);
    if (processes.every((process, index) => cpuTicks(process) - (before[index] ?? 0) <= IDLE_TICKS)) return;
  }
}

async function failIfEnded({ ended }: NodeProcess): Promise<never> {
  const { code, signal, stderr } = await ended;
  throw new Error(`a process has ended with ${signal ?? code}: ${/FATAL.*/.exec(stderr)?.[0] ?? stderr.slice(-500)}`);
}
