// BullMQ on Holdfast, beside BullMQ on Redis and on PostgreSQL. Both peers confirm a step of a job
// when it is on one disk, and Holdfast when it is on two.
//
// In each turn, a producer adds jobs for some seconds. Then a worker with connections of its own
// finishes as many.
import { HAS_PACKAGES } from "../clients/packages.ts";
import { medianOf } from "./report/average.ts";
import type { Report, Row, Single } from "./report/figures.ts";
import type { Flags } from "./flags.ts";
import type { JobOrder, LoadProcess, RunFigures } from "./load/load-process.ts";
import { newCluster } from "./new-cluster.ts";
import { inRounds, type Plan, rowsOf, WARM_UP_MS } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import type { Systems } from "./systems/systems.ts";
import { PROCESSES, workerProcesses } from "./worker-processes.ts";

const MANY_AT_ONCE = 50;
const BACKLOG = 1_000_000;

type Figures = Pick<Report, "rows" | "versions">;

export async function jobs(systems: Systems, { alone }: Flags, plan: Plan): Promise<Partial<Report>> {
  needPackages();
  const ours = await systems.holdfast();
  const peers = alone ? [] : [await systems.redis(plan.note, 0), await systems.postgres(plan.note)];
  const load = systems.load();
  const figures = await compare(load, [ours, ...peers.filter((store) => store !== undefined)], plan);
  const inNewCluster = await newCluster(systems, { load, warm: ours }, plan);
  const loads = [load, ...Array.from({ length: PROCESSES - 1 }, () => systems.load())];
  return { ...figures, singles: [...inNewCluster, ...(await workerProcesses(loads, ours, plan))] };
}

/** Two clusters: in one of them a million jobs wait all the time, and in the other a thousand. */
export async function backlog(systems: Systems, plan: Plan): Promise<Partial<Report>> {
  needPackages();
  const load = systems.load();
  const [many, few] = [await systems.holdfast(), { ...(await systems.holdfast()), name: "a thousand wait" }];
  const step = 100_000;
  for (let waiting = 0; waiting < BACKLOG; waiting += step) {
    plan.note(`backlog · ${waiting} of a million jobs are added`);
    await load.measureJobs({ target: many.target, work: "add", atOnce: MANY_AT_ONCE, jobs: step }, many);
  }
  await load.measureJobs({ target: few.target, work: "add", atOnce: MANY_AT_ONCE, jobs: 1_000 }, few);
  const singles = await counts(load, many, plan);
  const { rows } = await compare(load, [many, few], plan, false);
  return { rows: rows.map((row) => ({ ...row, workload: `backlog: ${row.workload}` })), singles };
}

/** Each count is by a new client. Between two of them, jobs are added and finished. */
async function counts(load: LoadProcess, store: Store, { rounds }: Plan): Promise<Single[]> {
  const order = { target: store.target, atOnce: MANY_AT_ONCE };
  const countMs = async (jobs: number): Promise<number> =>
    (await load.measureJobs({ ...order, work: "count", jobs }, store)).seconds * 1_000;
  const first = await countMs(BACKLOG);
  const again: number[] = [];
  while (again.length < rounds) {
    for (const work of ["add", "finish"] as const) await load.measureJobs({ ...order, work, jobs: 1_000 }, store);
    again.push(await countMs(BACKLOG + 1_000 * (again.length + 1)));
  }
  return [
    { name: `${store.name}: count of a million waiting jobs, first`, value: first, unit: "ms" },
    { name: `${store.name}: count of a million waiting jobs, again`, value: medianOf(again), unit: "ms" },
  ];
}

export function needPackages(): void {
  if (!HAS_PACKAGES)
    throw new Error("Packages are missing: run test/clients/install <folder>, and set HOLDFAST_CLIENTS");
}

async function compare(load: LoadProcess, stores: readonly Store[], plan: Plan, isEmpty = true): Promise<Figures> {
  // A second warm-up: after 12,000 jobs, V8's compiler and collector still take a fifth of the CPU.
  for (const store of stores) if (store.target.store === "holdfast") await turn(load, store, MANY_AT_ONCE, WARM_UP_MS);
  const rows: Row[] = [];
  for (const atOnce of [MANY_AT_ONCE, 1, ...(isEmpty ? [0] : [])])
    rows.push(...rowsOf(await inRounds(stores, (store, ms) => turn(load, store, atOnce, ms), plan)));
  return { rows, versions: Object.fromEntries(stores.map(({ name, version }) => [name, version])) };
}

/** @param atOnce 0: the worker is idle when a job is added. */
export async function turn(
  load: LoadProcess,
  store: Store,
  atOnce: number,
  ms: number,
): Promise<[string, RunFigures][]> {
  const measure = (order: Omit<JobOrder, "target">): Promise<RunFigures> =>
    load.measureJobs({ target: store.target, ...order }, store);
  if (atOnce === 0) return [["from add to start", await measure({ work: "start", atOnce: 1, ms })]];
  const added = await measure({ work: "add", atOnce, ms });
  const finished = await measure({ work: "finish", atOnce, jobs: added.operations });
  return [
    [`jobs added, ${atOnce} at once`, added],
    [`jobs finished, ${atOnce} at once`, finished],
  ];
}
