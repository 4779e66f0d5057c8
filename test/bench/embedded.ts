// The embedded store beside Redis, SQLite and PostgreSQL. Each confirms a write when it is on one
// disk, and Redis also waits for a replica.
//
// The embedded store and SQLite each run inside a load process of their own. So their CPU time
// includes that of the load, and their background work does not slow the client of another store.
import { setTimeout as sleep } from "node:timers/promises";
import { EmbeddedApplications, measureStarts, REST_MS } from "./embedded-applications.ts";
import type { Flags } from "./flags.ts";
import { needPackages, turn as jobsTurn } from "./jobs.ts";
import type { LoadProcess } from "./load/load-process.ts";
import { KEYS, VALUE_BYTES, WARM_UP, type Work, workload } from "./load/workload.ts";
import { OURS, type Report, type Row, rowOf, type Single } from "./report/figures.ts";
import { inRounds, measureTurn, type Plan, rowsOf, type Turn, withShortWarmUp } from "./rounds.ts";
import { sqliteVersion } from "./systems/sqlite-driver.ts";
import type { Store } from "./systems/store.ts";
import type { Systems } from "./systems/systems.ts";

/** While the peers have their turns, the idle store must not begin a checkpoint. */
const TURN_MS_MAX = 500;
export const MANY = 64;
const NO_SQLITE = "SQLite has no binary (npm rebuild better-sqlite3, in HOLDFAST_CLIENTS): its column stays empty";

/** The least throughput that we aim for, as a multiple of a peer's. */
const TARGETS = [
  { row: "put, 1 in flight", peer: "redis", atLeast: 1.2 },
  { row: "get, 1 in flight", peer: "redis", atLeast: 1 },
  { row: "get, 1 in flight", peer: "sqlite", atLeast: 1.3 },
  { row: "get, 64 in flight", peer: "sqlite", atLeast: 1.3 },
  { row: "jobs added, 1 at once", peer: "postgres", atLeast: 0.75 },
  { row: "jobs finished, 1 at once", peer: "postgres", atLeast: 0.8 },
];

export type Contestant = Store & { readonly load: LoadProcess };

export async function embedded(systems: Systems, { alone }: Flags, given: Plan): Promise<Partial<Report>> {
  const plan = withShortTurns(given);
  await using applications = new EmbeddedApplications();
  needPackages();
  const starts = await measureStarts([applications], plan);
  const idle = await applications.leaveIdle(); // it settles and is measured while the others run
  const ours = startOpen(systems);
  const load = systems.load();
  const served = (store: Store | undefined): Contestant[] => (store ? [Object.assign(store, { load })] : []);
  const redis = alone ? [] : served(await systems.redis(plan.note, 1));
  const sqlite = alone ? [] : startSqlites(systems, plan);
  await prepare([ours, ...redis, ...sqlite], plan);
  idle.begin();
  await sleep(REST_MS); // so the gets read the table, which is slower than the memtable
  const rows = await putsAndGets(ours, { redis, sqlite }, plan);
  const postgres = alone ? [] : served(await systems.postgres(plan.note));
  rows.push(...(await jobs([ours, ...postgres], plan)));
  const peers = [...redis, ...sqlite, ...postgres].map(({ name, version }) => [name, version] as const);
  return {
    rows: rows.map((row) => ({ ...row, workload: `embedded: ${row.workload}` })),
    singles: [...besideTargets(rows, TARGETS), ...starts, ...(await idle.end())],
    versions: { embedded: ours.version, ...Object.fromEntries(peers) },
  };
}

/** The long warm-up is that of `prepare`. */
export function withShortTurns(plan: Plan): Plan {
  return withShortWarmUp({ ...plan, measureMs: Math.min(plan.measureMs, TURN_MS_MAX) });
}

export function startOpen(systems: Systems): Contestant {
  return systems.inProcess("embedded", { name: OURS, version: "open(), one copy: on its disk" });
}

/** With its usual settings, and at its best. */
export function startSqlites(
  systems: Systems,
  { note }: Plan,
  names: readonly ("sqlite" | "tuned sqlite")[] = ["sqlite", "tuned sqlite"],
): Contestant[] {
  const version = sqliteVersion();
  if (version === undefined) note(NO_SQLITE);
  if (version === undefined) return [];
  return names.map((name) => {
    const tuned = name === "tuned sqlite";
    const settings = `WAL, synchronous=FULL${tuned ? ", locking_mode=EXCLUSIVE, mmap_size" : ""}`;
    const store = systems.inProcess("sqlite", { name, version: `${version}, ${settings}: on its disk` });
    return tuned ? { ...store, target: { ...store.target, tuned } } : store;
  });
}

function batched(store: Contestant): Contestant {
  return { ...store, name: `${store.name}, batched`, target: { ...store.target, batched: true } };
}

export async function prepare(stores: readonly Contestant[], { measureMs, note }: Plan): Promise<void> {
  note("embedded · filling in the keys …");
  for (const { load, target } of stores.map(batched)) {
    await load.fill(target, KEYS, VALUE_BYTES);
    const order = { target, seed: 0, warmMs: 0, measureMs: warmUpMs(target, measureMs) };
    for (const inFlight of [MANY, 1]) await load.measure({ ...order, workload: { ...WARM_UP, inFlight } }, []);
  }
}

/** V8 has to compile the whole embedded store, and of a peer only the client. */
function warmUpMs({ store }: Store["target"], measureMs: number): number {
  return store === "embedded" ? 5 * measureMs : measureMs;
}

/** With many callers, each peer also runs in the way that suits it best. */
async function putsAndGets(
  ours: Contestant,
  { redis, sqlite }: Readonly<Record<"redis" | "sqlite", readonly Contestant[]>>,
  plan: Plan,
): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [work, inFlight, peers] of [
    ["get", 1, [...redis, ...sqlite]],
    ["get", MANY, [...redis.map(batched), ...sqlite]],
    ["put", 1, [...redis, ...sqlite]],
    ["put", MANY, [...redis.map(batched), ...sqlite, ...sqlite.map(batched)]],
  ] as const) {
    rows.push(await keysRow([ours, ...peers], work, inFlight, plan));
  }
  return rows;
}

export async function keysRow(stores: readonly Contestant[], work: Work, inFlight: number, plan: Plan): Promise<Row> {
  const name = `${work}, ${inFlight} in flight`;
  const turn = async (store: Contestant, ms: number): Promise<Turn> => [
    [name, await measureTurn(store.load, store, workload(name, work, inFlight), ms)],
  ];
  return rowOf(name, (await inRounds(stores, turn, plan))[name] ?? {});
}

async function jobs(stores: readonly Contestant[], plan: Plan): Promise<Row[]> {
  for (const store of stores) await jobsTurn(store.load, store, 1, warmUpMs(store.target, plan.measureMs));
  return rowsOf(await inRounds(stores, (store, ms) => jobsTurn(store.load, store, 1, ms), plan));
}

/** A missed target fails nothing. */
export function besideTargets(rows: readonly Row[], targets: typeof TARGETS, prefix = "embedded: "): Single[] {
  return targets.flatMap(({ row, peer, atLeast }) => {
    const value = rows.find(({ workload }) => workload === row)?.ratios[peer]?.throughput;
    if (value === undefined) return [];
    const note = `${value >= atLeast ? "meets" : "BELOW"} the target of ${atLeast}`;
    return [{ name: `${prefix}${row}, times ${peer}`, value, unit: "×", note }];
  });
}
