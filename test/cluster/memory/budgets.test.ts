// Every limit for one connection, times many connections, against processes with a heap of 1 GiB.
// They have to live, stay small, and keep serving another application.
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { variants } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import type { NodeProcess } from "../../support/processes/node-process.ts";
import { type Bystander, bystanderAt } from "./bystander.ts";
import { LOADS } from "./loads.ts";
import { cpuTicks, peakResidentMib, startSite } from "./site.ts";

/** Buffers are outside the heap, so its limit alone would not notice them. */
const RESIDENT_MIB_MAX = 1_280;
const POLL_MS = 500;
/** A process that uses less CPU time in a second has dealt with the load. */
const IDLE_TICKS = 10;
const TICK_MS = 10;
/** The errors of a call whose deadline has passed, at any port. */
const TIMED_OUT = /\b(?:UNKNOWN|CLUSTERDOWN|TIMEOUT|NO_LEADER|NO_QUORUM)\b/;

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
  const pausesMs: number[] = [];
  const serve = async (): Promise<void> => {
    do pausesMs.push(await served(bystander, processes));
    while (await Promise.race([loaded.then(() => false), sleep(POLL_MS, true)]));
    pausesMs.push(await served(bystander, processes));
  };
  await Promise.race([Promise.all([loaded, serve()]), ...processes.map(failIfEnded)]);
  const peaks = Object.entries(site.processes).map(([role, process]) => [role, peakResidentMib(process)] as const);
  console.log(`${name}: ${peaks.map(([role, mib]) => `${role} ${mib} MiB`).join(", ")}`);
  console.log(`the bystander has waited for up to ${Math.round(Math.max(...pausesMs))} ms`);
  expect(peaks.filter(([, mib]) => mib > RESIDENT_MIB_MAX)).toEqual([]);
});

/**
 * No timeout is patient enough for a starved server: a client gives up a connection after four
 * seconds of silence, and a handshake after ten. So a round that has timed out is repeated, unless
 * a server has had half a core meanwhile, and has spent it on the load.
 * @returns how long it took, in ms
 */
async function served(bystander: Bystander, processes: readonly NodeProcess[]): Promise<number> {
  const startMs = performance.now();
  for (;;) {
    const [before, roundStartMs] = [processes.map(cpuTicks), performance.now()];
    const wrongReply = await bystander.useAllPorts();
    if (wrongReply === undefined) return performance.now() - startMs;
    const roundMs = performance.now() - roundStartMs;
    const cpuMs = TICK_MS * Math.max(...processes.map((process, index) => cpuTicks(process) - before[index]!));
    console.log(`after ${Math.round(roundMs)} ms, and ${cpuMs} ms of CPU time, the bystander got: ${wrongReply}`);
    expect(wrongReply).toMatch(TIMED_OUT);
    expect(roundMs, "the wait before the error").toBeGreaterThan(PATIENT.timeoutMs / 2);
    expect(cpuMs, "the work of the busiest server").toBeLessThan(roundMs / 2);
    bystander.leaveRest();
  }
}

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
