// REST with a new connection for each put, as from `curl` or PHP. Node.js accepts one connection in
// each iteration of the event loop, so such puts can miss each other's group commit. The syncs show
// that: a put that shares none costs one on each of the three nodes.
import { workload } from "./load/workload.ts";
import { OURS, type Report } from "./report/figures.ts";
import { inRounds, measureTurn, type Plan, rowsOf, type Turn } from "./rounds.ts";
import { Counters } from "./systems/counters.ts";
import type { Store } from "./systems/store.ts";
import type { Systems } from "./systems/systems.ts";

export const NEW_CONNECTIONS = workload("REST put, 64 at once on new connections", "put", 64, { reconnects: true });

export async function connections(systems: Systems, plan: Plan): Promise<Partial<Report>> {
  using counters = new Counters();
  const store = await counters.including(() => systems.holdfast());
  const load = systems.load(counters);
  const { name } = NEW_CONNECTIONS;
  const turn = async ({ http, roles }: Store, ms: number): Promise<Turn> => [
    [name, await measureTurn(load, { target: { store: "rest", address: http ?? "" }, roles }, NEW_CONNECTIONS, ms)],
  ];
  const rows = rowsOf(await inRounds([store], turn, plan));
  const value = rows[0]?.stores[OURS]?.counts?.syncs ?? NaN;
  return { rows, singles: [{ name: `${OURS}: ${name}`, value, unit: "syncs per put" }] };
}
