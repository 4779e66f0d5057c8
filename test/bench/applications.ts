// Puts and gets with an application's token, beside an operator's, on one cluster. The client adds
// the prefix, and the leader and the nodes check every key.
import type { Row } from "./report/figures.ts";
import { fillIn, measureRow, type Plan, warmUp } from "./rounds.ts";
import type { Systems } from "./systems/systems.ts";
import { KEYS, SMALL, VALUE_BYTES, WARM_UP } from "./load/workload.ts";

const IN_FLIGHT = 256;

export async function applications(systems: Systems, plan: Plan): Promise<Row[]> {
  const holdfast = await systems.holdfast();
  const { token } = await holdfast.cluster.call({ op: "addapp", app: "shop" });
  const stores = [
    { ...holdfast, target: { ...holdfast.target, token } },
    { ...holdfast, name: "admin" },
  ];
  const load = systems.load();
  plan.note("filling in the keys …");
  for (const store of stores) await fillIn(KEYS, VALUE_BYTES, { load, stores: [store] });
  await warmUp(WARM_UP, { load, stores });
  const rows: Row[] = [];
  for (const workload of SMALL.filter(({ inFlight }) => inFlight === IN_FLIGHT))
    rows.push(await measureRow({ ...workload, name: `application: ${workload.name}` }, { load, stores }, plan));
  return rows;
}
