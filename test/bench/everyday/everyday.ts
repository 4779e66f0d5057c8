// `open` beside SQLite, with its usual settings and at its best, in the calls that applications
// make most (calls.ts).
import { setTimeout as sleep } from "node:timers/promises";
import { besideTargets, type Contestant, startOpen, startSqlites, withShortTurns } from "../embedded.ts";
import { REST_MS } from "../embedded-applications.ts";
import type { Flags } from "../flags.ts";
import type { Report } from "../report/figures.ts";
import { inRounds, type Plan, rowsOf, type Runs, type Turn } from "../rounds.ts";
import type { Systems } from "../systems/systems.ts";
import { type Call, CALLS } from "./calls.ts";

/** The least throughput that we aim for, as a multiple of SQLite's with its usual settings. */
const TARGETS: Readonly<Record<Exclude<Call, "get">, number>> = {
  "scan of 20": 0.2,
  "scan of 1,000": 0.15,
  "scan of 20, then getMany": 0.3,
  "count of 1,000": 0.3,
  put: 0.75,
  "read-modify-write in a transaction": 0.5,
  "commit of four keys": 0.7,
  "commit of four keys, then a get and a scan": 0.45,
};

export async function everyday(systems: Systems, { alone }: Flags, given: Plan): Promise<Partial<Report>> {
  const plan = withShortTurns(given);
  const ours = startOpen(systems);
  const peers = alone ? [] : startSqlites(systems, plan);
  const stores = [ours, ...peers];
  plan.note("everyday · filling in the keys …");
  for (const store of stores) await turn(store, "get", 1);
  await sleep(2 * REST_MS); // so the reads use the table, which is slower than the memtable
  const runs: Runs = {};
  for (const call of Object.keys(CALLS) as Call[])
    await inRounds(stores, (store, ms) => turn(store, call, ms), plan, runs);
  const rows = rowsOf(runs);
  const targets = Object.entries(TARGETS).map(([row, atLeast]) => ({ row, peer: "sqlite", atLeast }));
  return {
    rows: rows.map((row) => ({ ...row, workload: `everyday: ${row.workload}` })),
    singles: besideTargets(rows, targets),
    versions: { embedded: ours.version, ...Object.fromEntries(peers.map(({ name, version }) => [name, version])) },
  };
}

async function turn(store: Contestant, call: Call, ms: number): Promise<Turn> {
  return [[call, await store.load.measureCall({ target: store.target, call, ms }, store)]];
}
