// What `open` with `shared` costs: a second process beside Redis, the holder beside an exclusive
// store, and the pause of a takeover. Redis is set up as in embedded.ts.
import { setTimeout as sleep } from "node:timers/promises";
import { measureTakeovers, REST_MS } from "./embedded-applications.ts";
import { type Contestant, keysRow, MANY, prepare, withShortTurns } from "./embedded.ts";
import type { Flags } from "./flags.ts";
import { WARM_UP } from "./load/workload.ts";
import { OURS, type Report, type Row, type Single } from "./report/figures.ts";
import { type Plan, warmUp } from "./rounds.ts";
import type { Systems } from "./systems/systems.ts";

export async function sharedStore(systems: Systems, { alone }: Flags, given: Plan): Promise<Partial<Report>> {
  const plan = withShortTurns(given);
  const exclusive = systems.inProcess("embedded", { name: "exclusive", version: "" });
  const opened = systems.inProcess("embedded", { name: OURS, version: "" });
  const holder: Contestant = { ...opened, target: { ...opened.target, shared: true } };
  const second: Contestant = { ...holder, load: systems.load() };
  const served = alone ? undefined : await systems.redis(plan.note, 1);
  const redis = served ? [{ ...served, load: systems.load() }] : [];
  // The process that opens the store first holds it, and both keep it open from then on.
  await prepare([holder, exclusive, ...redis], plan);
  await warmUp({ ...WARM_UP, inFlight: 1 }, { load: second.load, stores: [second] });
  await sleep(REST_MS); // so the gets read the table, as in embedded.ts
  const rows: Row[] = [];
  for (const work of ["get", "put"] as const) {
    rows.push(named("second process", await keysRow([second, ...redis], work, 1, plan)));
    for (const inFlight of [1, MANY])
      rows.push(named("holder", await keysRow([holder, exclusive], work, inFlight, plan)));
  }
  await systems.clear();
  return {
    rows,
    singles: [...rows.flatMap(ratiosOf), ...(await measureTakeovers(plan))],
    versions: Object.fromEntries(redis.map(({ name, version }) => [name, version])),
  };
}

function named(process: string, row: Row): Row {
  return { ...row, workload: `shared: ${process}, ${row.workload}` };
}

function ratiosOf({ workload, ratios }: Row): Single[] {
  return Object.entries(ratios).map(([peer, { throughput }]) => ({
    name: `${workload}, times ${peer}`,
    value: throughput,
    unit: "×",
  }));
}
