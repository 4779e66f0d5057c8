// Measures what an operation costs as keys, nodes and value sizes grow. Each step fills a fresh
// cluster, overwrites existing keys, reads them, and finally writes new ones. Memory is read before
// the new keys, which would distort it.
import { setTimeout as sleep } from "node:timers/promises";
import { type GrowthRow, OURS } from "./report/figures.ts";
import { type GrowthAxes, type GrowthStep, stepsOf } from "./growth-plan.ts";
import { cpuSeconds, type Roles } from "./systems/process-figures.ts";
import type { LoadProcess } from "./load/load-process.ts";
import { type Plan, takeTurns } from "./rounds.ts";
import { type HoldfastStore, largestNodeMiB } from "./systems/holdfast-store.ts";
import type { Systems } from "./systems/systems.ts";
import { type Work, type Workload, workload } from "./load/workload.ts";

const PUTS_IN_FLIGHT = 256;
const GETS_IN_FLIGHT = 64;
const SAMPLE_MS = 1_000;
/** The nodes are idle when together they use less than this share of a core. */
const IDLE_CORES = 0.1;
const IDLE_SAMPLES = 2;
const IDLE_MS_MAX = 60_000;

export async function growth(systems: Systems, axes: GrowthAxes, plan: Plan): Promise<GrowthRow[]> {
  const load = systems.load();
  const rows: GrowthRow[] = [];
  for (const step of stepsOf(axes)) {
    const store = await systems.holdfast(step.nodes);
    rows.push(...(await measureStep(step, store, load, plan)));
    await systems.stop(store);
  }
  return rows;
}

/** Waits until the nodes are idle, because checkpoints continue after the last acknowledgement. */
export async function untilIdle(nodes: Roles): Promise<void> {
  const spent = (): number => nodes.reduce((sum, { pid }) => sum + cpuSeconds(pid), 0);
  for (let waited = 0, samples = 0; samples < IDLE_SAMPLES && waited < IDLE_MS_MAX; waited += SAMPLE_MS) {
    const before = spent();
    await sleep(SAMPLE_MS);
    samples = spent() - before < IDLE_CORES * (SAMPLE_MS / 1_000) ? samples + 1 : 0;
  }
}

async function measureStep(
  step: GrowthStep,
  store: HoldfastStore,
  load: LoadProcess,
  plan: Plan,
): Promise<GrowthRow[]> {
  const { keys, nodes, valueBytes } = step;
  const about = `${keys} keys of ${valueBytes} B on ${nodes} nodes`;
  plan.note(`growth · filling in ${about} …`);
  await load.fill(store.target, keys, valueBytes);
  const figures = async (work: Work, inFlight: number, choice: Workload["choice"]): Promise<GrowthRow["figures"]> => {
    await untilIdle(store.roles.filter(({ role }) => role === "nodes"));
    const asked = workload(`${choice} ${work} · ${about}`, work, inFlight, { keys, valueBytes, choice });
    const { stores } = await takeTurns(asked, { load, stores: [store] }, plan);
    return stores[OURS] as GrowthRow["figures"];
  };
  const put = await figures("put", PUTS_IN_FLIGHT, "uniform");
  const get = await figures("get", GETS_IN_FLIGHT, "uniform");
  const residentMiB = largestNodeMiB(store);
  const distinct = await figures("put", PUTS_IN_FLIGHT, "distinct");
  const row = { ...step, residentMiB };
  return [
    { ...row, work: "put, repeating", figures: put },
    { ...row, work: "get", figures: get },
    { ...row, work: "put, distinct", figures: distinct },
  ];
}
