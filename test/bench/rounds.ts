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
  /** A warm-up continues until V8's compiler is quiet, or for this long. Default: 0. */
  readonly compilingMsMax?: number;
  /** A turn counts even if other programs used the machine. Default: it is repeated. */
  readonly keepsDisturbed?: boolean;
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

/** V8 is busy for longest with the mixed load on a cluster. */
const COMPILING_MS_MAX = 25_000;
const COMPILING_TURNS_MAX = 20;
/** The compiler is quiet if it adds no more than a few functions in so long a turn. */
const QUIET = { ms: 1_000, bytes: 8 * 1024 };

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

/** A run with short turns also waits less for the compiler. */
export function awaitingCompiler(plan: Plan): Plan {
  return { ...plan, compilingMsMax: Math.min(COMPILING_MS_MAX, COMPILING_TURNS_MAX * plan.measureMs) };
}

/** For processes that a similar workload has warmed up already: one more turn is enough. */
export function withShortWarmUp(plan: Plan): Plan {
  return { ...plan, warmUpMs: Math.min(WARM_UP_MS, plan.measureMs) };
}

/**
 * Warms each contestant up with turns that are discarded, and then measures the rounds.
 * @param runs Earlier rounds to add to.
 */
export async function inRounds<Contestant extends { readonly name: string }>(
  contestants: readonly Contestant[],
  turn: (contestant: Contestant, ms: number) => Promise<Turn>,
  plan: Plan,
  runs: Runs = {},
): Promise<Runs> {
  const { rounds, measureMs, compilingMsMax = 0, note } = plan;
  const { warmUpMs = Math.min(WARM_UP_MS, WARM_UP_TURNS_MAX * measureMs) } = plan;
  const measured = (contestant: Contestant): Promise<Turn> =>
    plan.keepsDisturbed ? turn(contestant, measureMs) : undisturbed(() => turn(contestant, measureMs));
  for (const contestant of contestants) {
    const warm = await turn(contestant, warmUpMs);
    const warmMs =
      warmUpMs + (compilingMsMax > 0 ? await untilCompiled((ms) => turn(contestant, ms), compilingMsMax) : 0);
    for (const [row] of warm) note(`${row} · warm-up of ${warmMs / 1_000} s · ${contestant.name}`);
  }
  for (let round = 1; round <= rounds; round++)
    for (const contestant of orderOfRound(contestants, round))
      for (const [row, figures] of await measured(contestant)) {
        const count = ((runs[row] ??= {})[contestant.name] ??= []).push(figures);
        const result = `${short(rateOf(figures))}/s, p99 ${figures.p99Ms.toFixed(1)} ms`;
        note(`${row} · round ${count} · ${contestant.name}: ${result}`);
      }
  return runs;
}

/** Runs turns until the compiler was quiet in the last third of them. @returns their time */
async function untilCompiled(turn: (ms: number) => Promise<Turn>, msMax: number): Promise<number> {
  let [totalMs, quietMs] = [0, 0];
  do {
    const isQuiet = (await turn(QUIET.ms)).every(([, { compiledBytes = 0 }]) => compiledBytes <= QUIET.bytes);
    totalMs += QUIET.ms;
    quietMs = isQuiet ? quietMs + QUIET.ms : 0;
  } while (3 * quietMs < totalMs && totalMs < msMax);
  return totalMs;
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
  // Only the load process reports on its compiler, and here those of the servers take longer.
  if (plan.compilingMsMax && workload.work.startsWith("mixed"))
    for (const store of stores) if (store.target.store === "holdfast") await turn(store, COMPILING_MS_MAX);
  const runs = await inRounds(stores, turn, withShortWarmUp(plan));
  return rowOf(name, runs[name] ?? {});
}
