// A lone job in a new cluster, beside one in a warm cluster. V8 has not compiled the code of new
// processes yet, and with little traffic that takes long. Each round starts a new application, too.
import { medianOf } from "./report/average.ts";
import type { Single } from "./report/figures.ts";
import type { LoadProcess } from "./load/load-process.ts";
import { orderOfRound, type Plan } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import type { Systems } from "./systems/systems.ts";
import { undisturbed } from "./undisturbed.ts";

const JOBS = 300;

/** @param warm Clusters that `load` has warmed up, one of each build. */
export async function newCluster(
  systems: Systems,
  { load, warm }: { readonly load: LoadProcess; readonly warm: readonly Store[] },
  { rounds, note }: Plan,
): Promise<Single[]> {
  const builds = warm.map((store) => ({ store, newMs: [] as number[], warmMs: [] as number[] }));
  for (let round = 1; round <= rounds; round++)
    for (const { store, newMs, warmMs } of orderOfRound(builds, round)) {
      note(`jobs in a new cluster · round ${round} · ${store.name}`);
      newMs.push(await undisturbed(() => inNewCluster(systems, store)));
      warmMs.push(await undisturbed(() => addMs(load, store)));
    }
  return builds.flatMap(({ store: { name }, newMs, warmMs }) => {
    const ratios = newMs.map((ms, round) => ms / (warmMs[round] as number));
    return [
      { name: `${name}: a lone job in a new cluster`, value: medianOf(newMs), unit: "ms" },
      { name: `${name}: a lone job in a warm cluster`, value: medianOf(warmMs), unit: "ms" },
      { name: `${name}: a lone job, new times warm`, value: medianOf(ratios), unit: "×" },
    ];
  });
}

async function inNewCluster(systems: Systems, like: Store): Promise<number> {
  const [store, load] = [await systems.holdfast(3, like.target.build), systems.load()];
  const ms = await addMs(load, store);
  await Promise.all([load.stop(), systems.stop(store)]);
  return ms;
}

async function addMs(load: LoadProcess, store: Store): Promise<number> {
  return (await load.measureJobs({ target: store.target, work: "add", atOnce: 1, jobs: JOBS }, store)).p50Ms;
}
