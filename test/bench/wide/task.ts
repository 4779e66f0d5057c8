// A task is one row of the table: the same job for Holdfast and for a peer. This file times a turn
// of a job.
import { repeat } from "../everyday/repeat.ts";
import type { RunFigures } from "../load/load-process.ts";
import { Tally } from "../load/tally.ts";
import { cpuByRole, cpuMicros, type Roles } from "../systems/process-figures.ts";

export interface Job {
  /** What is timed. It throws if the answer is wrong. */
  readonly call: () => Promise<void>;
  /** Concurrent calls. Default: 1. */
  readonly inFlight?: number;
  /** The commands of one call, if it is a pipeline. */
  readonly operations?: number;
  /** Precedes each call, and is not timed. Such a job has one call in flight. */
  readonly before?: () => unknown;
  /** Follows each turn, and is not timed: it reads writes back, or checks a large answer. */
  readonly check?: () => unknown;
}

/** A store, as one of its interfaces shows it. */
export interface Side<Client> {
  readonly name: string;
  readonly roles: Roles;
  readonly client: Client;
}

export type Sides<Client> = readonly [ours: Side<Client>, peer: Side<Client>];

export interface Task {
  readonly name: string;
  /** Writes what the jobs need beyond the data set. */
  readonly prepare: () => Promise<Sides<Job>>;
}

export function task<Client>(
  name: string,
  [ours, peer]: Sides<Client>,
  jobOf: (client: Client) => Job | Promise<Job>,
): Task {
  const withJob = async (side: Side<Client>): Promise<Side<Job>> => ({ ...side, client: await jobOf(side.client) });
  return { name, prepare: async () => [await withJob(ours), await withJob(peer)] };
}

/** Makes at least one call, and finishes those that are in flight after `ms`. */
export async function timeTurn({ client: job, roles }: Side<Job>, ms: number): Promise<RunFigures> {
  const figures = await (job.before ? timeEachCall(job, roles, ms) : timeAllCalls(job, roles, ms));
  await job.check?.();
  return figures;
}

async function timeAllCalls({ call, inFlight, operations = 1 }: Job, roles: Roles, ms: number): Promise<RunFigures> {
  const cpuBefore = cpuByRole(roles);
  const measured = await repeat(call, ms, () => {}, inFlight);
  const total = measured.operations * operations;
  return { ...measured, operations: total, cpu: cpuMicros(cpuBefore, cpuByRole(roles), total) };
}

async function timeEachCall({ before, call }: Job, roles: Roles, ms: number): Promise<RunFigures> {
  const tally = new Tally();
  const cpuSeconds: Record<string, number> = {};
  const endsAtMs = performance.now() + ms;
  let totalMs = 0;
  do {
    await before?.();
    const cpuBefore = cpuByRole(roles);
    const beganMs = performance.now();
    await call();
    const callMs = performance.now() - beganMs;
    for (const [role, seconds] of Object.entries(cpuByRole(roles)))
      cpuSeconds[role] = (cpuSeconds[role] ?? 0) + seconds - (cpuBefore[role] ?? 0);
    tally.done(callMs);
    totalMs += callMs;
  } while (performance.now() < endsAtMs);
  const measured = tally.measured(totalMs / 1_000);
  return { ...measured, cpu: cpuMicros({}, cpuSeconds, measured.operations) };
}
