// Finds the size of transactions with which etcd is fastest under a workload.
//
// One transaction for all operations in flight has the least overhead, but the client idles while
// etcd works on it. Several smaller ones overlap. The best size depends on the workload, the
// version and the machine, so a short probe tries a few.
import type { Workload } from "./load/workload.ts";
import { rateOf } from "./report/figures.ts";
import { type Contestants, measureTurn, type Plan } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import { undisturbed } from "./undisturbed.ts";

const TRANSACTIONS_IN_FLIGHT = [1, 2, 4, 8];
/** Of a turn, for each size. A probe that is too short to rank two sizes may take either. */
const PROBE_SHARE = 0.5;

/** @param etcd With a batched target. */
export async function withBestBatchSize(
  etcd: Store,
  workload: Workload,
  load: Contestants["load"],
  { measureMs, note }: Plan,
): Promise<Store> {
  let best = { store: etcd, rate: 0 };
  for (const transactions of TRANSACTIONS_IN_FLIGHT) {
    const batchSize = Math.ceil(workload.inFlight / transactions);
    const store = { ...etcd, target: { ...etcd.target, batchSize } };
    const rate = rateOf(await undisturbed(() => measureTurn(load, store, workload, measureMs * PROBE_SHARE)));
    note(`${workload.name} · probe · ${etcd.name} by ${batchSize}: ${Math.round(rate)}/s`);
    if (rate > best.rate) best = { store, rate };
  }
  return best.store;
}
