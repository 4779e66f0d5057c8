// `npm run bench`: compares Holdfast with Redis and etcd on this machine.
//
// In each row the stores warm up, and then take turns in both orders. Each figure is the median of
// the rounds. Read the ratios rather than the absolute numbers: all processes, including the load,
// share the cores.
//
//   --quick          takes about a minute: fewer workloads, shorter rounds
//   --only <text>    only workloads whose name contains this text (`HTTP`: those with wrk)
//   --alone          without Redis and etcd
//   --rounds <n>     turns of every store (default 4), rounded up to an even number
//   --seconds <n>    measured in each turn (default 3)
//   --against <dir>  compares with another built checkout instead: puts, gets, REST, streams, jobs
//                    and `open`, or what --only names. --quick: some puts, gets and jobs
//   --json <file>    writes the report to a file
//   --check [file]   compares the ratios with a committed report, and exits with 1 if one fell by
//                    more than a quarter
//
// A whole run continues with the measurements in `WHOLE_RUN`. These and some more can be made
// alone, each in fresh clusters:
//
//   --only wide      the library, REST, the Redis port and the commands beside etcd and Redis, with
//                    small and large inputs, the worst ratio first
//   --only redis-benchmark  the load tool of Redis, against Redis and against `./runtime redis`;
//                    also with --against
//   --only pubsub    PUBLISH and SUBSCRIBE beside Redis, and what messages cost other clients' puts
//   --only streams   adds, delivery and reads of streams, beside those of Redis; four writers
//                    beside one, also with pauses, and in a commit with an order and a job
//   --only connections  syncs per put over REST, with a new connection for each put
//   --only leader    the most puts that pass through one leader
//   --only addnode   puts while a fourth node joins
//   --only expiry    puts while many expired keys are deleted
//   --only growth    cost of puts and gets as keys, nodes and value sizes grow, one at a time.
//                    --keys 10000,100000,1000000  --nodes 1,3,5  --values 100,1024,65536
//                    10000000 keys take minutes to write and gigabytes of disk
//   --only scale     three nodes with ten million keys, or --keys: the load, memory, disk, a node's
//                    return after a kill, a full backup and addnode. It needs 21 GB in TMPDIR
//   --only greedy    memory, and small puts of others, while greedy clients send large puts, never
//                    read, never finish a line, or get large values; also with --against
//   --only jobs      BullMQ on Holdfast, Redis and PostgreSQL, in a new cluster, and with several
//                    worker processes
//   --only backlog   BullMQ while a million jobs wait, beside a thousand
//   --only embedded  `open` beside Redis, SQLite and PostgreSQL; its start, and its idle cost
//   --only open      that start alone; also with --against
//   --only everyday  scans, counts, commits and transactions of `open`, beside SQLite
//   --only collections  a collection beside Drizzle on SQLite and beside MongoDB, and the time of
//                    a page and an insert with each number of records in --keys
//   --only shared    `open` with `shared`: a second process, the holder, and a takeover
//   --only in-memory  a further `open(":memory:")` with its `close`
//   --only idle      CPU time of an idle `./runtime up`; also with --against
//   --only applications  puts and gets with an application's token, beside an admin's
//   --only ranges    a transaction with `tx.scan`, beside one with an unchecked scan
//   --only scrub     puts and gets of `open` while a scrub catches up
//   --only watches   10,000 readers of streams: opening them, their idle cost, and a failover; then
//                    100,000 watches
//   --only live-queries  the delay of `watchQuery` on `open`, and what 200 viewers cost the writers
//   --only failover  kills the leader again and again, and measures how long writes stop;
//                    --kills 20
//
// A missed limit is only noted. Lost acknowledged writes exit with 1.
import { readFileSync, writeFileSync } from "node:fs";
import os from "node:os";
import { HAS_PACKAGES } from "../clients/packages.ts";
import { applications } from "./applications.ts";
import { compareBuilds, notBuilt } from "./against/against.ts";
import { trialsFor } from "./against/trials.ts";
import { medianOf } from "./report/average.ts";
import { measureClients } from "./client-rounds.ts";
import { collections } from "./collections/collections.ts";
import { connections } from "./connections.ts";
import { compareStarts, measureInMemory } from "./embedded-applications.ts";
import { embedded } from "./embedded.ts";
import { everyday } from "./everyday/everyday.ts";
import { failover } from "./failover.ts";
import { OURS, regressions, type Report, type Single } from "./report/figures.ts";
import { type Flags, parseFlags, USAGE } from "./flags.ts";
import { greedy } from "./greedy.ts";
import { growth } from "./growth.ts";
import { largestNodeMiB } from "./systems/holdfast-store.ts";
import { hasWrk, measureHttp } from "./http-rounds.ts";
import { idle } from "./idle.ts";
import { ranges } from "./ranges.ts";
import { lackOfRoom } from "./scale/disk.ts";
import { scale } from "./scale/scale.ts";
import { scrub } from "./scrub.ts";
import { backlog, jobs } from "./jobs.ts";
import { leader } from "./leader.ts";
import { pubsub } from "./pubsub.ts";
import { besideOtherPort, besideRedis } from "./systems/redis-tool.ts";
import { pageTablesOf } from "./report/page-tables.ts";
import { tableOf } from "./report/report-text.ts";
import { awaitingCompiler, type Plan } from "./rounds.ts";
import { sharedStore } from "./shared-store.ts";
import { streams } from "./streams.ts";
import type { Store } from "./systems/store.ts";
import { Systems } from "./systems/systems.ts";
import { addedNode, expiredKeys } from "./upkeep.ts";
import { liveQueries } from "./live-queries.ts";
import { watches } from "./watches.ts";
import { lackOfPeers } from "./wide/interfaces.ts";
import { wide } from "./wide/wide.ts";

/** Measurements of `ALONE` that take `--against`. */
const COMPARES_BUILDS = ["greedy", "idle", "open", "redis-benchmark"];

const note = (line: string): void => void process.stderr.write(`${line}\n`);

/** @param argv Arguments without the program's name. */
export async function main(argv: string[]): Promise<void> {
  const flags = checkedFlags(argv);
  if (typeof flags === "string") {
    process.stderr.write(`${flags}\n${USAGE}\n`);
    process.exitCode = 2;
    return;
  }
  const systems = new Systems();
  let interrupted: Promise<void> | undefined;
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    process.on(signal, () => void (interrupted ??= systems.stopAll().finally(() => process.exit(130))));
  try {
    const report = await run(flags, systems);
    for (const [name, version] of Object.entries(report.versions)) note(`${name}: ${version}`);
    for (const line of tableOf(report)) print(line);
    for (const table of pageTablesOf(report)) print(`\n${table}`);
    save(report, flags);
    if (flags.check !== undefined) process.exitCode = check(report, flags.check);
    if (report.singles.some(({ broken }) => broken)) process.exitCode = 1;
  } catch (error) {
    await interrupted; // after Ctrl-C: exit here, the failure only says that the stores are gone
    throw error;
  } finally {
    await systems.stopAll();
  }
}

function save(report: Report, { json }: Flags): void {
  if (json !== undefined) writeFileSync(json, `${JSON.stringify(report, null, 1)}\n`);
}

/** @returns the flags, or a message if they are wrong. */
function checkedFlags(argv: string[]): Flags | string {
  const flags = parseFlags(argv);
  if (typeof flags === "string") return flags;
  if (flags.against === undefined) {
    if (flags.only === "scale") return lackOfRoom(os.tmpdir(), sizeOf(flags)) ?? flags;
    return flags.only === "wide" ? (lackOfPeers() ?? flags) : flags;
  }
  if (!COMPARES_BUILDS.includes(flags.only) && trialsFor(flags).length === 0)
    return `--against: no workload has "${flags.only}" in its name`;
  return notBuilt(flags.against) ?? flags;
}

/** The number of keys for `--only scale` and `--only wide`. */
function sizeOf({ growth }: Flags): number {
  return growth.keys[0] as number;
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function run(flags: Flags, systems: Systems): Promise<Report> {
  const { against, only, quick } = flags;
  const bare: Report = { format: 1, machine: machine(), versions: {}, rows: [], singles: [] };
  if (against !== undefined && !COMPARES_BUILDS.includes(only))
    return { ...bare, ...(await compareBuilds(against, flags, systems, planOf(flags))) };
  const alone = ALONE[only];
  return quick || alone === undefined ? await compare(flags, systems) : { ...bare, ...(await alone(flags, systems)) };
}

type Measurement = (flags: Flags, systems: Systems) => Promise<Partial<Report>>;

/** Measurements that `--only` runs alone, by name. */
const ALONE: Readonly<Record<string, Measurement>> = {
  growth: async (flags, systems) => ({ growth: await growth(systems, flags.growth, planOf(flags)) }),
  scale: async (flags, systems) => ({ singles: await scale(await systems.holdfast(), sizeOf(flags), note) }),
  wide: async (flags, systems) => await wide(systems, sizeOf(flags), planOf(flags)),
  greedy: async (flags, systems) => ({ greedy: await greedy(systems, flags, note) }),
  failover: async ({ kills }) => ({ singles: await failover(kills, note) }),
  jobs: async (flags, systems) => await jobs(systems, flags, planOf(flags)),
  connections: async (flags, systems) => await connections(systems, planOf(flags)),
  backlog: async (flags, systems) => await backlog(systems, planOf(flags)),
  pubsub: async (flags, systems) => await pubsub(systems, planOf(flags)),
  streams: async (flags, systems) => await streams(systems, flags, planOf(flags)),
  embedded: async (flags, systems) => await embedded(systems, flags, planOf(flags)),
  everyday: async (flags, systems) => await everyday(systems, flags, planOf(flags)),
  collections: async (flags, systems) => await collections(systems, flags, planOf(flags)),
  open: async (flags) => ({ singles: await compareStarts(flags.against, planOf(flags)) }),
  shared: async (flags, systems) => await sharedStore(systems, flags, planOf(flags)),
  "in-memory": async () => ({ singles: await measureInMemory() }),
  idle: async ({ against }) => ({ singles: await idle(against, note) }),
  scrub: async () => ({ singles: await scrub(note) }),
  applications: async (flags, systems) => ({ rows: await applications(systems, planOf(flags)) }),
  ranges: async (flags, systems) => ({ rows: await ranges(systems, planOf(flags)) }),
  leader: async (flags, systems) => ({ rows: await leader(systems, planOf(flags)) }),
  watches: async () => ({ singles: await watches(note) }),
  "live-queries": async () => ({ singles: await liveQueries(note) }),
  addnode: again(upkeep(addedNode)),
  expiry: upkeep(expiredKeys),
  "redis-benchmark": async (flags, systems) =>
    await (flags.against === undefined
      ? besideRedis(systems, planOf(flags))
      : besideOtherPort(systems, flags.against, planOf(flags))),
};

/**
 * What follows the puts and gets in a whole run. The report is saved after each, because they take
 * long.
 */
const WHOLE_RUN = [
  "leader",
  "connections",
  "redis-benchmark",
  "pubsub",
  "jobs",
  "streams",
  "embedded",
  "everyday",
  "collections",
  "shared",
  "in-memory",
  "applications",
];

/** Uses a fresh cluster, because rebalancing takes longer the more keys there are. */
function upkeep(measured: typeof addedNode): Measurement {
  return async ({ rounds }, systems) => {
    const store = await systems.holdfast();
    const singles = await measured({ store, load: systems.load(), rounds, note });
    await systems.stop(store);
    return { singles };
  };
}

/**
 * For what happens to a cluster only once: repeats it in fresh clusters and reports the medians.
 */
function again(measure: Measurement): Measurement {
  return async (flags, systems) => {
    const runs: (readonly Single[])[] = [];
    while (runs.length < flags.rounds / 2) runs.push((await measure(flags, systems)).singles ?? []);
    const [first = []] = runs;
    const median = (at: number): number => medianOf(runs.map((singles) => singles[at]?.value ?? 0));
    return { singles: first.map((single, at) => ({ ...single, value: median(at) })) };
  };
}

function planOf({ rounds, seconds, quick }: Flags): Plan {
  const plan = { rounds, measureMs: seconds * 1_000, note };
  return quick ? plan : awaitingCompiler(plan);
}

/** Compares Holdfast with Redis and etcd. */
async function compare(flags: Flags, systems: Systems): Promise<Report> {
  const whole = !flags.quick && flags.only === "";
  const holdfast = await systems.holdfast();
  const singles: Single[] = whole
    ? [{ name: `${OURS}: idle node, resident`, value: largestNodeMiB(holdfast), unit: "MiB" }]
    : [];
  const peers = flags.alone ? [] : [await systems.redis(note), await systems.etcd(note)];
  const stores: [Store, ...Store[]] = [holdfast, ...peers.filter((store) => store !== undefined)];
  const plan = planOf(flags);
  const rows = await measureClients(flags, { stores, load: systems.load() }, plan);
  if (!flags.quick && "HTTP".includes(flags.only)) {
    if (hasWrk()) rows.push(...(await measureHttp(stores, plan)));
    else note("wrk is not installed (apt-get install wrk): HTTP is not measured");
  }
  const versions = Object.fromEntries(stores.map(({ name, version }) => [name, version]));
  const report: Report = { format: 1, machine: machine(), versions, rows, singles };
  if (!whole) return report;
  return await withWholeRun(report, flags, systems);
}

async function withWholeRun(first: Report, flags: Flags, systems: Systems): Promise<Report> {
  const skipped = [
    ...(flags.alone ? ["redis-benchmark", "pubsub"] : []),
    ...(HAS_PACKAGES ? [] : ["jobs", "embedded", "collections", "shared"]),
  ];
  let report = first;
  for (const name of WHOLE_RUN.filter((each) => !skipped.includes(each))) {
    save(report, flags);
    await systems.clear();
    const { rows = [], singles = [], versions, ...rest } = await (ALONE[name] as Measurement)(flags, systems);
    report = {
      ...report,
      ...rest,
      versions: { ...versions, ...report.versions },
      rows: [...report.rows, ...rows],
      singles: [...report.singles, ...singles],
    };
  }
  return report;
}

function machine(): Report["machine"] {
  const [cpu] = os.cpus();
  return {
    cores: os.cpus().length,
    cpu: cpu?.model ?? "unknown",
    system: `${os.type()} ${os.release()}`,
    node: process.version,
    loadAverage: Math.round((os.loadavg()[0] ?? 0) * 10) / 10,
  };
}

/** @returns the exit status */
function check(report: Report, file: string): number {
  const complaints = regressions(report, JSON.parse(readFileSync(file, "utf8")) as Report);
  print("");
  print(complaints.length === 0 ? `no ratio fell by more than a quarter since ${file}` : `fell since ${file}:`);
  for (const complaint of complaints) print(`  ${complaint}`);
  return complaints.length === 0 ? 0 : 1;
}
