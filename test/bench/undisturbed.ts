// Repeats a turn during which programs outside of this benchmark used the machine. Without that, a
// build in another window changes a figure by half. On other systems than Linux nothing is
// repeated.
import { setTimeout as sleep } from "node:timers/promises";
import { othersSeconds } from "./systems/process-figures.ts";

/** Cores. The kernel's own work for the disk and the network needs a part of this. */
const OTHERS_MAX = 0.2;
const ATTEMPTS_MAX = 4;
/** Another build or test often ends soon. */
const PAUSE_MS = 500;

/** @returns the figures of the attempt that was disturbed least */
export async function undisturbed<Figures>(run: () => Promise<Figures>): Promise<Figures> {
  let best: { readonly figures: Figures; readonly cores: number } | undefined;
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
    const [beganMs, before] = [performance.now(), othersSeconds()];
    const figures = await run();
    const cores = ((othersSeconds() - before) * 1_000) / (performance.now() - beganMs);
    if (best === undefined || cores < best.cores) best = { figures, cores };
    if (cores <= OTHERS_MAX) break;
    process.stderr.write(`other programs used ${cores.toFixed(1)} cores: measuring again\n`);
    await sleep(PAUSE_MS);
  }
  return (best as { readonly figures: Figures }).figures;
}
