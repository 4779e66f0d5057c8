// A collection of `open` beside a table of SQLite at its best (stores.ts). For each further size of
// `--keys`, another collection takes its turns in the rows of the page and the insert.
import { setTimeout as sleep } from "node:timers/promises";
import { besideTargets, type Contestant, MANY, startOpen, startSqlites, withShortTurns } from "../embedded.ts";
import { REST_MS } from "../embedded-applications.ts";
import type { Flags } from "../flags.ts";
import { untilIdle } from "../growth.ts";
import { usual } from "../growth-plan.ts";
import { needPackages } from "../jobs.ts";
import type { RunFigures } from "../load/load-process.ts";
import { KEYS } from "../load/workload.ts";
import { type Report, type Row, rowOf, type Single, withLimit } from "../report/figures.ts";
import { inRounds, type Plan, rowsOf, type Runs, WARM_UP_MS } from "../rounds.ts";
import type { Systems } from "../systems/systems.ts";
import type { Call } from "./calls.ts";

type Sized = Contestant & { readonly records: number };

const MANY_INSERTS = `collections: insert, ${MANY} in flight`;
const PLAIN = "plain commits";
/** The least throughput that we aim for. */
const TARGETS = [{ row: MANY_INSERTS, peer: PLAIN, atLeast: 0.3 }];
/** The time of a call at another size, as a multiple of that at the usual size. */
const GROWTH_FACTOR_MAX = 1.5;

export async function collections(systems: Systems, { alone, growth }: Flags, given: Plan): Promise<Partial<Report>> {
  needPackages();
  const plan = withShortTurns(given);
  const records = usual(growth.keys, KEYS);
  const ours = { ...startOpen(systems), records };
  const peers = (alone ? [] : startSqlites(systems, plan, ["tuned sqlite"])).map((peer) => ({ ...peer, records }));
  const sizes = growth.keys.filter((size) => size !== records);
  const others = sizes.map((size) => ({ ...startOpen(systems), name: `${size} records`, records: size }));
  const build = await fillAndBuild([ours, ...peers], others, plan);
  const rows = [...(await measureCalls(ours, peers, others, plan)), build];
  return {
    rows,
    singles: [...besideTargets(rows, TARGETS), ...others.flatMap(({ name }) => growthOf(rows, name, records))],
    versions: { embedded: ours.version, ...Object.fromEntries(peers.map(({ name, version }) => [name, version])) },
  };
}

/** A build takes as long as many turns, so it is measured once. The `others` build while empty. */
async function fillAndBuild(compared: readonly Sized[], others: readonly Sized[], { note }: Plan): Promise<Row> {
  const all = [...compared, ...others];
  note("collections · filling in the records …");
  for (const store of others) await run(store, "build");
  await Promise.all(all.map((store) => run(store, "fill")));
  await untilCheckpointed(all);
  note("collections · building an index …");
  const builds: Runs[string] = {};
  for (const store of compared) builds[store.name] = [await run(store, "build")];
  await untilCheckpointed(all);
  return rowOf("collections: records indexed by a build", builds);
}

/** Then reads use the table, which is slower than the memtable. */
async function untilCheckpointed(stores: readonly Sized[]): Promise<void> {
  await sleep(REST_MS);
  await untilIdle(stores.flatMap(({ roles }) => roles));
}

async function measureCalls(
  ours: Sized,
  peers: readonly Sized[],
  others: readonly Sized[],
  plan: Plan,
): Promise<Row[]> {
  const runs: Runs = {};
  const measure = (row: string, call: Call, more: readonly Sized[] = []): Promise<Runs> =>
    inRounds(
      [...more, ours, ...peers],
      async (store, ms) => [[`collections: ${row}`, await run(store, call, ms)]],
      plan,
      runs,
    );
  await measure("get", "get");
  await measure("find by a unique value", "find");
  await measure("page of 20", "page", others);
  await measure("count of a group", "count");
  // The build has made V8 compile the transactions of only one store. Updates keep the sizes.
  for (const store of [...others, ours]) await run(store, "update", 2 * WARM_UP_MS, MANY);
  await measure("insert", "insert", others);
  for (const { load } of others) await load.stop(); // their checkpoints would disturb the next rows
  await measure("update of an indexed field", "update");
  await inRounds(
    [{ ...ours, name: PLAIN }, ours, ...peers],
    async (store, ms) => [[MANY_INSERTS, await run(store, store === ours ? "insert" : "commit", ms, MANY)]],
    plan,
    runs,
  );
  return rowsOf(runs);
}

/** @param ms 0 makes one call. */
function run(store: Sized, call: Call, ms = 0, inFlight = 1): Promise<RunFigures> {
  const { load, target, records } = store;
  return load.measureCollection({ target, call, ms, records, inFlight }, store);
}

function growthOf(rows: readonly Row[], other: string, records: number): Single[] {
  return rows.flatMap(({ workload, ratios }) => {
    const value = ratios[other]?.throughput;
    const name = `${workload}, time with ${other}, times that with ${records}`;
    return value === undefined ? [] : [withLimit({ name, value, unit: "×" }, GROWTH_FACTOR_MAX)];
  });
}
