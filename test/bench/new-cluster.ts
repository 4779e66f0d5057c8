// A lone job in a new cluster, beside one in a warm cluster. V8 has not compiled the code of new
// processes yet, and with little traffic that takes long. Each round starts a new application, too.
import { medianOf } from "./report/average.ts";
import type { Single } from "./report/figures.ts";
import type { LoadProcess, RunFigures } from "./load/load-process.ts";
import type { Plan } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import type { Systems } from "./systems/systems.ts";
import { undisturbed } from "./undisturbed.ts";

const JOBS = 300;

/** @param warm A cluster that `load` has warmed up. */
export async function newCluster(
  systems: Systems,
  { load, warm }: { readonly load: LoadProcess; readonly warm: Store },
  { rounds, note }: Plan,
): Promise<Single[]> {
  const [newMs, warmMs]: [number[], number[]] = [[], []];
  for (let round = 1; round <= rounds; round++) {
    note(`jobs in a new cluster · round ${round} · ${warm.name}`);
    newMs.push((await undisturbed(() => inNewCluster(systems, warm))).p50Ms);
    warmMs.push((await undisturbed(() => add(load, warm))).p50Ms);
  }
  const ratios = newMs.map((ms, round) => ms / (warmMs[round] as number));
  return [
    { name: `${warm.name}: a lone job in a new cluster`, value: medianOf(newMs), unit: "ms" },
    { name: `${warm.name}: a lone job in a warm cluster`, value: medianOf(warmMs), unit: "ms" },
    { name: `${warm.name}: a lone job, new times warm`, value: medianOf(ratios), unit: "×" },
  ];
}

/** @param like A cluster of the build to start. */
export async function inNewCluster(systems: Systems, like: Store): Promise<RunFigures> {
  const [store, load] = [await systems.holdfast(3, like.target.build), systems.load()];
  const figures = await add(load, store);
  await Promise.all([load.stop(), systems.stop(store)]);
  return figures;
}

function add(load: LoadProcess, store: Store): Promise<RunFigures> {
  return load.measureJobs({ target: store.target, work: "add", atOnce: 1, jobs: JOBS }, store);
}
