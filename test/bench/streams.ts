// Streams beside those of Redis. Redis confirms a message when it is on one disk, and Holdfast when
// it is on two.
//
// Each turn has a new stream. Only the old messages are added once, and read in every round.
import type { Flags } from "./flags.ts";
import { type LoadProcess, type RunFigures, type StreamOrder, together } from "./load/load-process.ts";
import { medianOf } from "./report/average.ts";
import { OURS, rateOf, type Report, type Single } from "./report/figures.ts";
import { inRounds, type Plan, rowsOf, type Runs } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import type { Systems } from "./systems/systems.ts";
import { PROCESSES } from "./worker-processes.ts";

const IN_FLIGHT = 64;
const OLD = { name: "old", messages: 100_000 };

const ADDS = `stream: add, ${IN_FLIGHT} in flight`;
const SHARED_ADDS = `stream: add, ${PROCESSES} processes with ${IN_FLIGHT} each`;
const DELIVERY = "stream: from add to an idle reader";
export const READS = `stream: read ${OLD.messages} old messages`;

/** @param ms How long to measure, unless the work has an end. */
type Turn = (loads: readonly LoadProcess[], store: Store, ms: number) => Promise<RunFigures>;

/** By the name of their row. `READS` needs `addOldMessages` first. */
export const STREAM_TURNS: Readonly<Record<string, Turn>> = {
  [ADDS]: (loads, store, ms) => addTogether(loads.slice(0, 1), store, ms),
  [SHARED_ADDS]: addTogether,
  [DELIVERY]: ([load], store, ms) => measure(load as LoadProcess, store, { name: newName(), work: "deliver", ms }),
  [READS]: ([load], store) => measure(load as LoadProcess, store, { ...OLD, work: "read" }),
};

let streamsUsed = 0;

export async function streams(systems: Systems, { alone }: Flags, plan: Plan): Promise<Partial<Report>> {
  const all = [await systems.holdfast(), alone ? undefined : await systems.redis(plan.note, 0)];
  const stores = all.filter((store) => store !== undefined);
  const loads = Array.from({ length: PROCESSES }, () => systems.load());
  for (const store of stores) await addOldMessages(loads[0] as LoadProcess, store);
  // A round has all rows, because the singles compare rows with each other.
  const contestants = Object.entries(STREAM_TURNS).flatMap(([row, turn]) =>
    stores.map((store) => ({ name: store.name, store, row, turn })),
  );
  const runs = await inRounds(
    contestants,
    async ({ store, row, turn }, ms) => [[row, await turn(loads, store, ms)]],
    plan,
  );
  return {
    rows: rowsOf(runs),
    singles: singlesOf(runs),
    versions: Object.fromEntries(stores.map(({ name, version }) => [name, version])),
  };
}

export async function addOldMessages(load: LoadProcess, store: Store): Promise<void> {
  await measure(load, store, { ...OLD, work: "add", inFlight: IN_FLIGHT });
}

function measure(load: LoadProcess, store: Store, order: Omit<StreamOrder, "target">): Promise<RunFigures> {
  return load.measureStream({ target: store.target, ...order }, store);
}

function newName(): string {
  return `orders:${++streamsUsed}`;
}

/** All processes add to one stream. */
async function addTogether(loads: readonly LoadProcess[], store: Store, ms: number): Promise<RunFigures> {
  const order = { target: store.target, name: newName(), work: "add", inFlight: IN_FLIGHT, ms } as const;
  return together(await Promise.all(loads.map((load) => load.measureStream(order, store))));
}

/** The ratios that the table of rows does not show. */
function singlesOf(runs: Runs): Single[] {
  const values = (workload: string, store: string, pick: (run: RunFigures) => number): number[] =>
    (runs[workload]?.[store] ?? []).map(pick);
  const stores = Object.keys(runs[ADDS] ?? {});
  const delay = (store: string): number[] => values(DELIVERY, store, ({ p50Ms }) => p50Ms);
  const p99 = (workload: string): number[] => values(workload, OURS, ({ p99Ms }) => p99Ms);
  return [
    ratio(`${OURS}: adds to a stream from ${PROCESSES} processes, p99 times one process`, p99(SHARED_ADDS), p99(ADDS)),
    ...stores.map((store) => {
      const name = `${store}: adds to a stream from ${PROCESSES} processes, times one process`;
      return ratio(name, values(SHARED_ADDS, store, rateOf), values(ADDS, store, rateOf));
    }),
    ...stores
      .filter((peer) => peer !== OURS)
      .map((peer) => ratio(`${OURS}: from add to an idle reader, p50 times ${peer}`, delay(OURS), delay(peer))),
  ];
}

/** The median of the ratios of the rounds. */
function ratio(name: string, values: readonly number[], bases: readonly number[]): Single {
  return { name, value: medianOf(values.map((value, round) => value / (bases[round] as number))), unit: "×" };
}
