// Several worker processes on one queue, beside one process with the same total concurrency.
//
// The workers run for a fixed time while jobs wait, because none of them knows how many jobs the
// others finish.
import { medianOf } from "./report/average.ts";
import { short } from "./report/figure-text.ts";
import { rateOf, type Single } from "./report/figures.ts";
import { type LoadProcess, type RunFigures, together } from "./load/load-process.ts";
import { orderOfRound, type Plan, WARM_UP_MS } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import { undisturbed } from "./undisturbed.ts";

export const PROCESSES = 4;
export const AT_ONCE = 48;

interface Turn {
  readonly rate: number;
  /** In percent of all transactions. */
  readonly refused: number;
}

/** @param loads One for each process. The store's queue must be empty, and stays filled. */
export async function workerProcesses(
  loads: readonly LoadProcess[],
  store: Store,
  { rounds, measureMs, note }: Plan,
): Promise<Single[]> {
  await turn(loads, store, WARM_UP_MS);
  const [one, many]: [Turn[], Turn[]] = [[], []];
  for (let round = 1; round <= rounds; round++)
    for (const turns of orderOfRound([one, many], round)) {
      const workers = turns === one ? loads.slice(0, 1) : loads;
      const figures = await undisturbed(() => turn(workers, store, measureMs));
      turns.push(figures);
      note(`jobs finished by ${workers.length} processes · round ${round} · ${store.name}: ${short(figures.rate)}/s`);
    }
  const name = `${store.name}: jobs finished by ${loads.length} processes, ${AT_ONCE} at once in all`;
  const ratio = medianOf(many.map(({ rate }, round) => rate / (one[round] as Turn).rate));
  return [
    { name, value: medianOf(many.map(({ rate }) => rate)), unit: "a second" },
    { name: `${name}, times one process`, value: ratio, unit: "×" },
    { name: `${name}, refused transactions`, value: medianOf(many.map(({ refused }) => refused)), unit: "%" },
  ];
}

/** One turn of all processes, as one run. */
export async function finishTogether(loads: readonly LoadProcess[], store: Store, ms: number): Promise<RunFigures> {
  return together(await finish(loads, store, ms));
}

async function finish(workers: readonly LoadProcess[], store: Store, ms: number): Promise<RunFigures[]> {
  const { target } = store;
  // Adding is faster than finishing, so the queue never runs empty.
  await workers[0]?.measureJobs({ target, work: "add", atOnce: AT_ONCE, ms }, store);
  const order = { target, work: "share", atOnce: AT_ONCE / workers.length, ms } as const;
  return await Promise.all(workers.map((load) => load.measureJobs(order, store)));
}

async function turn(workers: readonly LoadProcess[], store: Store, ms: number): Promise<Turn> {
  const runs = await finish(workers, store, ms);
  const sum = (pick: (run: RunFigures) => number): number => runs.reduce((total, run) => total + pick(run), 0);
  const refused = sum(({ commits }) => commits?.refused ?? 0) / sum(({ commits }) => commits?.all ?? 0);
  return { rate: sum(rateOf), refused: 100 * refused };
}
