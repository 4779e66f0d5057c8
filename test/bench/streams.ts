// Streams beside those of Redis. Redis confirms a message when it is on one disk, and Holdfast when
// it is on two.
//
// Each turn has a new stream. Only the old messages are added once, and read in every round.
import type { Flags } from "./flags.ts";
import { type LoadProcess, type RunFigures, type StreamOrder, together } from "./load/load-process.ts";
import { OURS, rateOf, ratioOfRounds, type Report, type Single } from "./report/figures.ts";
import { inRounds, type Plan, rowsOf, type Runs } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import type { Systems } from "./systems/systems.ts";
import { PROCESSES } from "./worker-processes.ts";

const IN_FLIGHT = 64;
/** As in a web application with little traffic, where a writer is idle most of the time. */
const PAUSE_MS_MAX = 10;
const OLD = { name: "old", messages: 100_000 };

const ADDS = `stream: add, ${IN_FLIGHT} in flight`;
const SHARED_ADDS = `stream: add, ${PROCESSES} processes with ${IN_FLIGHT} each`;
const PAUSED_ADDS = "stream: add with pauses, 1 process";
const SHARED_PAUSED_ADDS = `stream: add with pauses, ${PROCESSES} processes`;
const COMMITS = "stream: order, job and message with pauses, 1 process";
const SHARED_COMMITS = `stream: order, job and message with pauses, ${PROCESSES} processes`;
const DELIVERY = "stream: from add to an idle reader";
export const READS = `stream: read ${OLD.messages} old messages`;

/** BullMQ on Redis cannot add a job atomically with other keys. */
const ONLY_OURS = [COMMITS, SHARED_COMMITS];

type Figure = "rate" | "p50" | "p99";
/** @param ms How long to measure, unless the work has an end. */
type Turn = (loads: readonly LoadProcess[], store: Store, ms: number) => Promise<RunFigures>;

/** By the name of their row. `READS` needs `addOldMessages` first. */
export const STREAM_TURNS: Readonly<Record<string, Turn>> = {
  [ADDS]: writers(1, { work: "add", inFlight: IN_FLIGHT }),
  [SHARED_ADDS]: writers(PROCESSES, { work: "add", inFlight: IN_FLIGHT }),
  [PAUSED_ADDS]: writers(1, { work: "add", pauseMsMax: PAUSE_MS_MAX }),
  [SHARED_PAUSED_ADDS]: writers(PROCESSES, { work: "add", pauseMsMax: PAUSE_MS_MAX }),
  [COMMITS]: writers(1, { work: "commit", pauseMsMax: PAUSE_MS_MAX }),
  [SHARED_COMMITS]: writers(PROCESSES, { work: "commit", pauseMsMax: PAUSE_MS_MAX }),
  [DELIVERY]: ([load], store, ms) => measure(load as LoadProcess, store, { name: newName(), work: "deliver", ms }),
  [READS]: ([load], store) => measure(load as LoadProcess, store, { ...OLD, work: "read" }),
};

let streamsUsed = 0;

export async function streams(systems: Systems, { alone }: Flags, plan: Plan): Promise<Partial<Report>> {
  const all = [await systems.holdfast(), alone ? undefined : await systems.redis(plan.note, 0)];
  const stores = all.filter((store) => store !== undefined);
  const loads = Array.from({ length: PROCESSES }, () => systems.load());
  for (const store of stores) await addOldMessages(loads[0] as LoadProcess, store);
  for (const store of stores) await Promise.all(loads.slice(1).map((load) => warmUp(load, store)));
  // A round has all rows, because the singles compare rows with each other.
  const contestants = Object.entries(STREAM_TURNS).flatMap(([row, turn]) =>
    stores
      .filter(({ name }) => name === OURS || !ONLY_OURS.includes(row))
      .map((store) => ({ name: store.name, store, row, turn })),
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

/** By work and not by time, because the processes share the cores. The first has added `OLD`. */
function warmUp(load: LoadProcess, store: Store): Promise<RunFigures> {
  return measure(load, store, { name: newName(), work: "add", inFlight: IN_FLIGHT, messages: OLD.messages / 2 });
}

function measure(load: LoadProcess, store: Store, order: Omit<StreamOrder, "target">): Promise<RunFigures> {
  return load.measureStream({ target: store.target, ...order }, store);
}

function newName(): string {
  return `orders:${++streamsUsed}`;
}

/** So many processes add to one stream. */
function writers(processes: number, writing: Pick<StreamOrder, "work" | "inFlight" | "pauseMsMax">): Turn {
  return async (loads, store, ms) => {
    const order = { ...writing, name: newName(), ms };
    return together(await Promise.all(loads.slice(0, processes).map((load) => measure(load, store, order))));
  };
}

/** The ratios that the table of rows does not show. */
function singlesOf(runs: Runs): Single[] {
  const values = (row: string, store: string, figure: Figure): number[] =>
    (runs[row]?.[store] ?? []).map((run) => (figure === "rate" ? rateOf(run) : run[`${figure}Ms`]));
  const timesOne = (many: string, one: string, figure: Figure): Single[] =>
    Object.keys(runs[many] ?? {}).map((store) => {
      const name = `${store}: ${many}, ${figure} times one process`;
      return ratioOfRounds(name, values(many, store, figure), values(one, store, figure));
    });
  const delay = (store: string): number[] => values(DELIVERY, store, "p50");
  return [
    ...timesOne(SHARED_ADDS, ADDS, "rate"),
    ...timesOne(SHARED_ADDS, ADDS, "p99"),
    ...timesOne(SHARED_PAUSED_ADDS, PAUSED_ADDS, "p50"),
    ...timesOne(SHARED_COMMITS, COMMITS, "p50"),
    ...Object.keys(runs[DELIVERY] ?? {})
      .filter((peer) => peer !== OURS)
      .map((peer) => ratioOfRounds(`${OURS}: from add to an idle reader, p50 times ${peer}`, delay(OURS), delay(peer))),
  ];
}
