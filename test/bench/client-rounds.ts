// Compares the stores through the clients that an application in TypeScript would use. Those of
// Redis and etcd are measured twice: callers send their own operations, or the application collects
// what its callers want in one turn of the event loop, and sends it as one command ("batched").
import { HAS_PACKAGES } from "../clients/packages.ts";
import { withBestBatchSize } from "./etcd-batches.ts";
import type { Row } from "./report/figures.ts";
import type { Flags } from "./flags.ts";
import { type Contestants, fillIn, measureRow, type Plan, warmUp } from "./rounds.ts";
import type { Store } from "./systems/store.ts";
import { KEYS, LARGE, MAIN, OURS, QUICK_KEYS, VALUE_BYTES, WARM_UP, type Workload } from "./load/workload.ts";

const QUICK = ["put, 64 in flight", "put, 1024 in flight", "get, 64 in flight"];
const NO_CLIENTS =
  "The clients of Redis and etcd are not installed, so they are only compared over HTTP. Run `test/clients/install <folder>`, and set HOLDFAST_CLIENTS=<folder>.";

/** @param stores Holdfast is the first one. */
export async function measureClients(
  { only, quick }: Pick<Flags, "only" | "quick">,
  { stores, load }: Contestants & { readonly stores: readonly [Store, ...Store[]] },
  plan: Plan,
): Promise<Row[]> {
  const chosen = (list: readonly Workload[]): Workload[] =>
    list.filter(({ name }) => name.includes(only) && (!quick || QUICK.includes(name)));
  if (chosen([...MAIN, ...OURS, ...LARGE]).length === 0) return [];
  const [holdfast, ...installed] = stores;
  if (installed.length > 0 && !HAS_PACKAGES) plan.note(NO_CLIENTS);
  const peers = HAS_PACKAGES ? installed.flatMap(bothWays) : [];
  const keys = quick ? QUICK_KEYS : KEYS;
  plan.note("filling in the keys …");
  await fillIn(keys, VALUE_BYTES, { load, stores: [holdfast, ...peers] });
  await warmUp({ ...WARM_UP, keys }, { load, stores: [holdfast, ...peers] });
  const rows: Row[] = [];
  const measure = async (list: readonly Workload[], rivals: readonly Store[]): Promise<void> => {
    for (const workload of chosen(list)) {
      // A single caller has nothing to batch.
      const fitting = workload.inFlight === 1 ? rivals.filter((peer) => !isBatched(peer)) : rivals;
      const asked = { ...workload, keys: Math.min(keys, workload.keys) };
      const others = fitting.filter((peer) => !isBatchedEtcd(peer));
      const etcd = fitting.find(isBatchedEtcd);
      const tuned = etcd && (await withBestBatchSize(etcd, asked, load, plan));
      const row = await measureRow(asked, { load, stores: [holdfast, ...others, ...(tuned ? [tuned] : [])] }, plan);
      rows.push({ ...row, etcdBatchSize: tuned?.target.batchSize });
    }
  };
  await measure(MAIN, peers);
  await measure(OURS, []);
  // etcd is not made for large values.
  await measure(
    LARGE,
    peers.filter(({ target }) => target.store !== "etcd"),
  );
  return rows;
}

/** Callers send their own operations, or the application collects them. */
function bothWays(peer: Store): Store[] {
  return [peer, { ...peer, name: `${peer.name}, batched`, target: { ...peer.target, batched: true } }];
}

function isBatched({ target }: Store): boolean {
  return target.batched === true;
}

function isBatchedEtcd(store: Store): boolean {
  return store.target.store === "etcd" && isBatched(store);
}
