// The report of a benchmark run, and how it is computed from the single rounds. `--json` writes
// exactly this.
import { meanOf, medianOf } from "./average.ts";
import type { GrowthStep } from "../growth-plan.ts";
import type { RunFigures } from "../load/load-process.ts";
import type { Counts } from "../systems/counters.ts";

/** Medians over all rounds of one store. */
export interface StoreFigures {
  readonly opsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
  /** Microseconds per operation, by role. */
  readonly cpuMicros: Readonly<Record<string, number>>;
  /** Per operation. Means, because a median would hide work that only some rounds meet. */
  readonly counts?: Counts;
  /** Sums over all rounds. */
  readonly errors: Readonly<Record<string, number>>;
  /** Operations per second of each round. */
  readonly rounds: readonly number[];
}

export interface Row {
  readonly workload: string;
  readonly stores: Readonly<Record<string, StoreFigures>>;
  /** Holdfast divided by the peer: the median of the ratios of the single rounds. */
  readonly ratios: Readonly<Record<string, Ratios>>;
  /** The most operations in a transaction of the batched etcd, as its probe chose. */
  readonly etcdBatchSize?: number | undefined;
}

export interface Ratios {
  readonly throughput: number;
  readonly p99: number;
  /** CPU per operation of all server processes. */
  readonly serverCpu: number;
}

/** Any other measurement, such as `holdfast: addnode of a fourth node`. */
export interface Single {
  readonly name: string;
  readonly value: number;
  readonly unit: string;
  readonly note?: string;
  /** A guarantee was violated: the run exits with status 1. */
  readonly broken?: true;
}

/** What one kind of operation costs in a cluster of this size. See growth.ts. */
export interface GrowthRow extends GrowthStep {
  readonly work: string;
  readonly figures: StoreFigures;
  /** Resident memory of the largest node. */
  readonly residentMiB: number;
}

/** How greedy clients affect memory and other clients. See greedy.ts. */
export interface GreedyFigure {
  readonly load: string;
  readonly store: string;
  readonly name: string;
  readonly value: number;
  /** The limits of the value, if it has any. */
  readonly atLeast?: number;
  readonly atMost?: number;
}

export interface Report {
  readonly format: 1;
  readonly machine: Readonly<Record<string, string | number>>;
  readonly versions: Readonly<Record<string, string>>;
  readonly rows: readonly Row[];
  readonly singles: readonly Single[];
  /** Absent if growth was not measured. */
  readonly growth?: readonly GrowthRow[];
  /** Absent if greedy clients were not measured. */
  readonly greedy?: readonly GreedyFigure[];
}

export const OURS = "holdfast";

/** @param build Folder of another build, or undefined for this one. */
export function nameOfBuild(build: string | undefined): string {
  return build === undefined ? OURS : "other build";
}

/** @param share Above 0 and up to 1: 0.99 gives the 99th percentile. */
export function quantileOf(values: readonly number[], share: number): number {
  return values.toSorted((a, b) => a - b)[Math.ceil(values.length * share) - 1] ?? 0;
}

/** @param runs One per round, at least one. */
export function summarize(runs: readonly RunFigures[]): StoreFigures {
  const median = (pick: (run: RunFigures) => number): number => medianOf(runs.map(pick));
  const mean = (name: keyof Counts): number => meanOf(runs.map(({ counts }) => counts?.[name] ?? 0));
  const roles = Object.keys(runs[0]?.cpu ?? {});
  const errors: Record<string, number> = {};
  for (const run of runs)
    for (const [code, count] of Object.entries(run.errors)) errors[code] = (errors[code] ?? 0) + count;
  return {
    opsPerSecond: median(rateOf),
    p50Ms: median(({ p50Ms }) => p50Ms),
    p99Ms: median(({ p99Ms }) => p99Ms),
    p999Ms: median(({ p999Ms }) => p999Ms),
    maxMs: median(({ maxMs }) => maxMs),
    cpuMicros: Object.fromEntries(roles.map((role) => [role, median(({ cpu }) => cpu[role] ?? 0)])),
    ...(runs[0]?.counts && { counts: { messages: mean("messages"), syncs: mean("syncs") } }),
    errors,
    rounds: runs.map(rateOf),
  };
}

/** @param runs By store, one per round. The runs of a round were made one after the other. */
export function rowOf(workload: string, runs: Readonly<Record<string, readonly RunFigures[]>>): Row {
  const filled = Object.entries(runs).filter(([, rounds]) => rounds.length > 0);
  const stores = Object.fromEntries(filled.map(([name, rounds]) => [name, summarize(rounds)]));
  const ours = runs[OURS] ?? [];
  const peers = filled.filter(([name]) => name !== OURS);
  return {
    workload,
    stores,
    ratios: Object.fromEntries(peers.map(([name, theirs]) => [name, ratiosOf(ours, theirs)])),
  };
}

/**
 * Compares the stores within each round and takes the median of that. The speed of a machine
 * changes from minute to minute, but hardly between two turns of a round.
 */
function ratiosOf(ours: readonly RunFigures[], theirs: readonly RunFigures[]): Ratios {
  const median = (pick: (run: RunFigures) => number): number =>
    medianOf(theirs.slice(0, ours.length).map((run, round) => pick(ours[round] as RunFigures) / pick(run)));
  return {
    throughput: median(rateOf),
    p99: median(({ p99Ms }) => p99Ms),
    serverCpu: median(({ cpu }) => serverMicros(cpu)),
  };
}

/** Microseconds per operation of all processes except the load. */
export function serverMicros(byRole: Readonly<Record<string, number>>): number {
  return Object.entries(byRole).reduce((sum, [role, micros]) => (role === "load" ? sum : sum + micros), 0);
}

/** Operations per second. */
export function rateOf({ operations, seconds }: Pick<RunFigures, "operations" | "seconds">): number {
  return operations / seconds;
}

/** Adds a note that says whether the figure is within its limit. A missed limit fails nothing. */
export function withLimit(single: Single, atMost: number): Single {
  const verdict = single.value <= atMost ? "within" : "OVER";
  return { ...single, note: `${verdict} the limit of ${atMost} ${single.unit}` };
}

/** The median of the ratios of the rounds. */
export function ratioOfRounds(name: string, values: readonly number[], bases: readonly number[]): Single {
  return { name, value: medianOf(values.map((value, round) => value / (bases[round] as number))), unit: "×" };
}

/** A count that must be zero: any other value fails the run. */
export function mustBeZero(name: string, value: number, unit: string): Single {
  return { name, value, unit, ...(value > 0 && { broken: true }) };
}

/** Lists the rows whose throughput ratio fell by more than `share` since the baseline. */
export function regressions(now: Report, baseline: Report, share = 0.25): string[] {
  return now.rows.flatMap(({ workload, ratios }) => {
    const before = baseline.rows.find((row) => row.workload === workload)?.ratios ?? {};
    return Object.entries(ratios).flatMap(([peer, { throughput }]) => {
      const was = before[peer]?.throughput ?? 0;
      if (throughput >= was * (1 - share)) return [];
      return [`${workload}: ${throughput.toFixed(2)} × ${peer}, was ${was.toFixed(2)} ×`];
    });
  });
}
