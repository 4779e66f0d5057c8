// Lets the stores take turns under the same workload, round after round, so that other work on the
// machine affects all of them alike.
import { rateOf, type Row, rowOf } from "./report/figures.ts";
import type { LoadProcess, RunFigures } from "./load/load-process.ts";
import { short } from "./report/figure-text.ts";
import type { Store } from "./systems/store.ts";
import { undisturbed } from "./undisturbed.ts";
import { VALUE_BYTES, type Workload } from "./load/workload.ts";

export interface Contestants {
  readonly load: Pick<LoadProcess, "fill" | "measure">;
  readonly stores: readonly Store[];
}

export interface Plan {
  readonly rounds: number;
  readonly measureMs: number;
  /** Prints the progress. */
  readonly note: (line: string) => void;
}

/** The figures of one turn, by the name of their row. */
export type Turn = readonly (readonly [row: string, figures: RunFigures])[];

/** A turn runs for this share of its time before it is measured. */
export const WARM_SHARE = 0.25;

/** A new process spends its first seconds on compiling JavaScript. */
export const WARM_UP_MS = 3_000;

/** Grows with every turn, so that distinct keys never repeat within a run. */
let seed = 0;

/** Runs the workload on every store without measuring it. */
export async function warmUp(workload: Workload, { load, stores }: Contestants): Promise<void> {
  for (const { target, roles } of stores) {
    await load.measure({ target, workload, seed: ++seed, warmMs: 0, measureMs: WARM_UP_MS }, roles);
  }
}

/**
 * Writes each key once. A store that is listed twice, with and without batches, is filled in with
 * batches.
 */
export async function fillIn(keys: number, valueBytes: number, { load, stores }: Contestants): Promise<void> {
  const targets = new Map(stores.map(({ target }) => [target.address, target]));
  for (const target of targets.values()) await load.fill(target, keys, valueBytes);
}

/** Measures a workload on all stores. Large values that it reads are written first. */
export async function measureRow(workload: Workload, contestants: Contestants, plan: Plan): Promise<Row> {
  const { work, keys, valueBytes } = workload;
  if (work === "get" && valueBytes !== VALUE_BYTES) await fillIn(keys, valueBytes, contestants);
  return await takeTurns(workload, contestants, plan);
}

/** Every second round is reversed, so that no store always inherits another's background work. */
export function orderOfRound<Item>(stores: readonly Item[], round: number): readonly Item[] {
  return round % 2 === 1 ? stores : stores.toReversed();
}

export async function takeTurns(
  workload: Workload,
  { load, stores }: Contestants,
  { rounds, measureMs, note }: Plan,
): Promise<Row> {
  const runs: Record<string, RunFigures[]> = {};
  for (let round = 1; round <= rounds; round++) {
    for (const { name, target, roles } of orderOfRound(stores, round)) {
      const order = { target, workload, warmMs: measureMs * WARM_SHARE, measureMs };
      const figures = await undisturbed(() => load.measure({ ...order, seed: ++seed }, roles));
      (runs[name] ??= []).push(figures);
      note(
        `${workload.name} · round ${round} · ${name}: ${short(rateOf(figures))}/s, p99 ${figures.p99Ms.toFixed(1)} ms`,
      );
    }
  }
  return rowOf(workload.name, runs);
}
