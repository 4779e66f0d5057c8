// Lets the stores take turns under the same workload, round after round, so that other work on the
// machine affects all of them alike. Each one warms up with that workload first, and every second
// round has the reverse order.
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
  /** Of each contestant, before the rounds of a row. Default: until a new process is warm. */
  readonly warmUpMs?: number;
  /** Prints the progress. */
  readonly note: (line: string) => void;
}

/** The figures of one turn, by the name of their row. */
export type Turn = readonly (readonly [row: string, figures: RunFigures])[];

/** By row and contestant, one for each round. */
export type Runs = Record<string, Record<string, RunFigures[]>>;

/** A turn runs for this share of its time before it is measured. */
const WARM_SHARE = 0.25;

/** A new process spends its first seconds on compiling JavaScript. */
export const WARM_UP_MS = 3_000;
/** A warm-up takes at most as long as this many turns, so that a short run stays short. */
const WARM_UP_TURNS_MAX = 3;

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

/** For processes that a similar workload has warmed up already: one more turn is enough. */
export function withShortWarmUp(plan: Plan): Plan {
  return { ...plan, warmUpMs: Math.min(WARM_UP_MS, plan.measureMs) };
}

/**
 * Warms each contestant up with a turn that is discarded, and then measures the rounds.
 * @param runs Earlier rounds to add to.
 */
export async function inRounds<Contestant extends { readonly name: string }>(
  contestants: readonly Contestant[],
  turn: (contestant: Contestant, ms: number) => Promise<Turn>,
  { rounds, measureMs, warmUpMs = Math.min(WARM_UP_MS, WARM_UP_TURNS_MAX * measureMs), note }: Plan,
  runs: Runs = {},
): Promise<Runs> {
  for (const contestant of contestants)
    for (const [row] of await turn(contestant, warmUpMs)) note(`${row} · warm-up · ${contestant.name}`);
  for (let round = 1; round <= rounds; round++)
    for (const contestant of orderOfRound(contestants, round))
      for (const [row, figures] of await undisturbed(() => turn(contestant, measureMs))) {
        const count = ((runs[row] ??= {})[contestant.name] ??= []).push(figures);
        const result = `${short(rateOf(figures))}/s, p99 ${figures.p99Ms.toFixed(1)} ms`;
        note(`${row} · round ${count} · ${contestant.name}: ${result}`);
      }
  return runs;
}

export function rowsOf(runs: Runs): Row[] {
  return Object.entries(runs).map(([name, byContestant]) => rowOf(name, byContestant));
}

/** One turn of a load process. */
export function measureTurn(
  load: Contestants["load"],
  { target, roles }: Pick<Store, "target" | "roles">,
  workload: Workload,
  measureMs: number,
): Promise<RunFigures> {
  return load.measure({ target, workload, seed: ++seed, warmMs: measureMs * WARM_SHARE, measureMs }, roles);
}

/** Call it after `warmUp` or `fillIn`. */
export async function takeTurns(workload: Workload, { load, stores }: Contestants, plan: Plan): Promise<Row> {
  const { name } = workload;
  const turn = async (store: Store, ms: number): Promise<Turn> => [
    [name, await measureTurn(load, store, workload, ms)],
  ];
  const runs = await inRounds(stores, turn, withShortWarmUp(plan));
  return rowOf(name, runs[name] ?? {});
}
