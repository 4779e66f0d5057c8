// A collection beside what an application would use otherwise, equally durable and at its best:
// `open` and a guest of a shared store beside Drizzle on SQLite, and a cluster beside MongoDB.
//
// For each further size of `--keys`, another store of `open` takes its turns in the rows of the
// page and the insert.
import { besideTargets, MANY, startOpen, startSqlites, withShortTurns } from "../embedded.ts";
import type { Flags } from "../flags.ts";
import { usual } from "../growth-plan.ts";
import { needPackages } from "../jobs.ts";
import { KEYS } from "../load/workload.ts";
import { type Report, type Row, type Single, withLimit } from "../report/figures.ts";
import type { Plan } from "../rounds.ts";
import type { Systems } from "../systems/systems.ts";
import type { Call } from "./calls.ts";
import { Comparison, run, type Sized } from "./comparison.ts";
import { GUEST_ROWS, PREFIXES, ROWS } from "./rows.ts";

type Part = Pick<Report, "rows" | "singles" | "versions">;

const OPEN_TARGETS = { find: 0.3, page: 0.35, hotUpdates: 1, all: 0.2, load: 0.11, build: 0.006 };
const CLUSTER_TARGETS = { insert: 1.5, busyFind: 1, load: 0.3 };
const PLAIN_TARGET = { row: PREFIXES.open + ROWS.inserts.label, peer: "plain commits", atLeast: 0.3 };
/** The time of a call at another size, as a multiple of that at the usual size. */
const GROWTH_FACTOR_MAX = 1.5;

export async function collections(systems: Systems, { alone, growth }: Flags, given: Plan): Promise<Part> {
  needPackages();
  const plan = withShortTurns(given);
  const records = usual(growth.keys, KEYS);
  const ours = { ...startOpen(systems), records };
  const sqlites = alone ? [] : startSqlites(systems, plan, ["tuned sqlite"]);
  const peers = sqlites.map((peer) => ({ ...peer, name: "drizzle", records }));
  const sizes = growth.keys.filter((size) => size !== records);
  const others = sizes.map((size) => ({ ...startOpen(systems), name: `${size} records`, records: size }));
  const parts = [await onOpen(ours, peers, others, plan), await asGuest(systems, ours, peers, plan)];
  await systems.clear();
  parts.push(await onCluster(systems, records, alone, plan));
  return {
    rows: parts.flatMap(({ rows }) => rows),
    singles: parts.flatMap(({ singles }) => singles),
    versions: Object.fromEntries(parts.flatMap(({ versions }) => Object.entries(versions))),
  };
}

async function onOpen(ours: Sized, peers: readonly Sized[], others: readonly Sized[], plan: Plan): Promise<Part> {
  const comparison = new Comparison(PREFIXES.open, [ours, ...peers], plan);
  await comparison.fill(others);
  await comparison.measureSpace([ours, ...peers]);
  await measureReads(comparison, others);
  await warmUpWrites([...others, ours], plan);
  await comparison.measure("insert", others);
  for (const { load } of others) await load.stop(); // their checkpoints would disturb the next rows
  for (const row of ["update", "updateAndCount"] as const) await comparison.measure(row);
  await comparison.measure("hotUpdates", batched(peers, "bumpBatched"));
  const plain = { ...ours, name: PLAIN_TARGET.peer, call: "commit" } as const;
  await comparison.measure("inserts", [plain, ...batched(peers, "commit")]);
  await comparison.measureLoadAndBuild();
  const { rows, singles, versions } = comparison.report(OPEN_TARGETS);
  const growth = others.flatMap(({ name }) => growthOf(rows, name, ours.records));
  return { rows, singles: [...singles, ...besideTargets(rows, [PLAIN_TARGET], ""), ...growth], versions };
}

/** New processes open the files of `onOpen`. */
async function asGuest(systems: Systems, ours: Sized, peers: readonly Sized[], plan: Plan): Promise<Part> {
  for (const { load } of [ours, ...peers]) await load.stop();
  const holder = sharing(systems, ours);
  await run(holder, { call: "open" });
  const guest = { ...sharing(systems, ours), roles: [{ role: "holder", pid: holder.load.pid }] };
  const comparison = new Comparison(PREFIXES.guest, [guest, ...peers.map((peer) => sharing(systems, peer))], plan);
  await comparison.rest();
  for (const row of GUEST_ROWS) await comparison.measure(row);
  return comparison.report();
}

async function onCluster(systems: Systems, records: number, alone: boolean, plan: Plan): Promise<Part> {
  const ours = { ...(await systems.holdfast()), load: systems.load(), records };
  const mongo = alone ? undefined : await systems.mongodb(plan.note);
  const peers = mongo ? [{ ...mongo, load: systems.load(), records }] : [];
  const comparison = new Comparison(PREFIXES.cluster, [ours, ...peers], plan);
  await comparison.fill();
  await comparison.measureSpace(peers);
  await measureReads(comparison);
  await warmUpWrites([ours], plan);
  for (const row of ["update", "updateAndCount", "insert", "hotUpdates"] as const) await comparison.measure(row);
  await comparison.measure("inserts", batched(peers, "commit"));
  await comparison.countRoundTrips();
  await comparison.measure("busyFind");
  await comparison.measureLoadAndBuild();
  return comparison.report(CLUSTER_TARGETS);
}

async function measureReads(comparison: Comparison, others: readonly Sized[] = []): Promise<void> {
  for (const row of ["get", "find", "count", "all"] as const) await comparison.measure(row);
  await comparison.measure("page", others);
  await comparison.measureFeed();
}

/** V8 compiles the transactions sooner under many callers. Updates keep the sizes. */
async function warmUpWrites(stores: readonly Sized[], { compilingMsMax = 0 }: Plan): Promise<void> {
  for (const store of stores) await run(store, { call: "update", ms: compilingMsMax, inFlight: MANY });
}

function batched(peers: readonly Sized[], call: Call): Sized[] {
  return peers.map((peer) => ({ ...peer, name: "batched", call }));
}

/** In a new process that admits others, so SQLite has no exclusive lock. */
function sharing(systems: Systems, before: Sized): Sized {
  const { store, address } = before.target;
  const load = systems.load();
  return { ...before, load, roles: [{ role: "application", pid: load.pid }], target: { store, address, shared: true } };
}

function growthOf(rows: readonly Row[], other: string, records: number): Single[] {
  return rows.flatMap(({ workload, ratios }) => {
    const value = ratios[other]?.throughput;
    const name = `${workload}, time with ${other}, times that with ${records}`;
    return value === undefined ? [] : [withLimit({ name, value, unit: "×" }, GROWTH_FACTOR_MAX)];
  });
}
