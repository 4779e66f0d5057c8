// Kills and freezes real processes at random moments while clients read and write. Afterwards no
// acknowledged write may be lost, every key must be linearizable, money that was moved between keys
// must add up, and a watcher must know them all.
//
// The seed decides which processes are hit, when, and for how long. A run cannot be repeated
// exactly, because real processes never have the same timing twice.
import { setTimeout as sleep } from "node:timers/promises";
import { ClosedLoop } from "../bench/load/closed-loop.ts";
import { openDriver } from "../bench/systems/driver.ts";
import { keyOf, valueOf, workload } from "../bench/load/workload.ts";
import { IMPATIENT, PATIENT } from "../support/patient.ts";
import { closeClusters, ClusterProcess } from "../support/processes/cluster-process.ts";
import { type CounterReport, Counters } from "../support/load/counters.ts";
import { GreedyClients, type Place } from "../support/load/greedy-clients.ts";
import { seededRandom } from "../support/random.ts";
import { Load, LOAD_PREFIX, type LoadReport, type Verdict } from "../support/load/load.ts";
import type { NodeProcess } from "../support/processes/node-process.ts";
import { type TransferReport, Transfers } from "../support/load/transfers.ts";
import { WatchedKeys, type WatchReport } from "../support/load/watched-keys.ts";

export interface ChaosOptions {
  /** How long clients read and write. */
  readonly seconds: number;
  /** How many faults to cause in that time. */
  readonly kills: number;
  readonly seed: number;
  /** Adds clients that write large values or never read their answers. */
  readonly greedy: boolean;
  /** Causes only this fault, which is one of FAULT_NAMES. */
  readonly only?: string | undefined;
  /** Receives a line after each fault. */
  readonly log: (line: string) => void;
}

export interface ChaosResult {
  readonly kills: number;
  /** The longest pause in acknowledgements for each kill of the leader. */
  readonly failoverMs: readonly number[];
  readonly report: LoadReport;
  readonly verdict: Verdict;
  readonly counters: CounterReport;
  readonly transfers: TransferReport;
  readonly watched: WatchReport;
}

/** The writes of greedy clients. The result does not depend on them. */
const LARGE_PUTS = workload("puts of 1 MiB", "put", 16, {
  valueBytes: 1024 * 1024,
  keys: 64,
  connections: 2,
  timeoutMs: 2_000,
});

type FaultReport = Pick<ChaosResult, "kills" | "failoverMs">;

const NODES = 3;
const COORDINATORS = 2;
/** Enough load for the faults to interrupt something, but not too much for few cores. */
const LOAD = { clients: 3, callers: 24, keys: 48, thinkMs: 2 };
/** The longest time before a killed process is started again. */
const DEAD_MS_MAX = 3_000;
/** Frozen processes hang for one to two times this long, which is longer than every timeout. */
const FROZEN_MS_MIN = 1_500;

interface Fault {
  readonly name: string;
  /** How often it happens, relative to the other faults. */
  readonly weight: number;
  /** Whether the standby takes over from a killed leader. */
  readonly failover: boolean;
  /** Ends when all processes run again, but may not be healthy yet. @returns what was hit */
  readonly cause: (targets: Targets) => Promise<string>;
}

interface Targets {
  readonly cluster: ClusterProcess;
  readonly leader: string;
  readonly standby: string;
  readonly node: string;
  /** How long a killed process stays dead. */
  readonly deadMs: number;
}

const FAULTS: readonly Fault[] = [
  { name: "node", weight: 6, failover: false, cause: killNode },
  {
    name: "leader",
    weight: 9,
    failover: true,
    cause: async (targets) => {
      await killCoordinator(targets, targets.leader);
      return "the leader";
    },
  },
  {
    name: "standby",
    weight: 2,
    failover: false,
    cause: async (targets) => {
      await killCoordinator(targets, targets.standby);
      return "the standby";
    },
  },
  {
    name: "leader-and-node",
    weight: 2,
    failover: true,
    cause: async (targets) => {
      const [node] = await Promise.all([killNode(targets), killCoordinator(targets, targets.leader)]);
      return `the leader and ${node}`;
    },
  },
  {
    name: "frozen-leader",
    weight: 2,
    failover: false,
    cause: async ({ cluster, leader, deadMs }) => {
      await freeze(cluster.coordinatorOf(leader), deadMs);
      return "the leader, which was frozen";
    },
  },
  {
    name: "frozen-node",
    weight: 2,
    failover: false,
    cause: async ({ cluster, node, deadMs }) => {
      await freeze(cluster.node(node), deadMs);
      return `node ${node}, which was frozen`;
    },
  },
  {
    name: "both-coordinators",
    weight: 1,
    failover: false,
    cause: async (targets) => {
      const { cluster, leader, standby } = targets;
      await Promise.all([killCoordinator(targets, leader), killCoordinator(targets, standby)]);
      await cluster.leader();
      return "both coordinators";
    },
  },
  {
    name: "everything",
    weight: 1,
    failover: false,
    cause: async ({ cluster }) => {
      await cluster.killAll();
      await cluster.startAll();
      return "everything";
    },
  },
];

export const FAULT_NAMES: readonly string[] = FAULTS.map(({ name }) => name);

async function killNode({ cluster, node, deadMs }: Targets): Promise<string> {
  await cluster.kill(node);
  await sleep(deadMs);
  await cluster.startNode(node);
  return `node ${node}`;
}

async function killCoordinator({ cluster, deadMs }: Targets, name: string): Promise<void> {
  await cluster.killCoordinator(name);
  await sleep(deadMs);
  await cluster.startCoordinator(name);
}

async function freeze({ child }: NodeProcess, ms: number): Promise<void> {
  child.kill("SIGSTOP");
  await sleep(FROZEN_MS_MIN + (ms * FROZEN_MS_MIN) / DEAD_MS_MAX);
  child.kill("SIGCONT");
}

/** Runs the test and stops all processes. @throws Error if the cluster does not recover */
export async function runChaos(options: ChaosOptions): Promise<ChaosResult> {
  try {
    const cluster = await ClusterProcess.start({ nodes: NODES, coordinators: COORDINATORS, ...IMPATIENT });
    const load = await Load.start({ addresses: cluster.addresses, seed: options.seed, ...LOAD });
    const counters = await Counters.start(cluster.addresses);
    const transfers = await Transfers.start(cluster.addresses, options.seed);
    const watcher = await WatchedKeys.start(cluster.addresses, LOAD_PREFIX);
    try {
      const cause = (): Promise<FaultReport> => causeFaults(cluster, load, options);
      const faults = await (options.greedy ? withGreedyClients(cluster, options.seed, cause) : cause());
      const report = await load.stop();
      await cluster.healthy();
      const verdict = await load.verdict();
      const checked = { counters: await counters.stop(), transfers: await transfers.stop() };
      return { ...faults, report, verdict, ...checked, watched: await watcher.stop() };
    } finally {
      await watcher.close();
      await transfers.close();
      await counters.close();
      await load.close();
    }
  } finally {
    await closeClusters();
  }
}

/** Causes the faults while some clients write large values, and others never read their answers. */
async function withGreedyClients(
  cluster: ClusterProcess,
  seed: number,
  cause: () => Promise<FaultReport>,
): Promise<FaultReport> {
  // The readers need this value. The driver's puts may time out.
  await cluster.call({ op: "put", key: keyOf(0), value: valueOf(LARGE_PUTS.valueBytes), ...PATIENT });
  const driver = await openDriver({ store: "holdfast", address: cluster.addresses.join(",") }, LARGE_PUTS);
  const writing = new ClosedLoop(LARGE_PUTS, seed);
  const written = writing.start(driver);
  const readers = new GreedyClients();
  const readFrom: readonly Place[] = [
    ...cluster.addresses.map((address) => ({ address, op: "get" as const })),
    { address: cluster.addressOf("A"), op: "read" },
  ];
  try {
    await Promise.all(readFrom.map((place) => readers.neverRead(place, keyOf(0))));
    return await cause();
  } finally {
    readers.close();
    writing.end();
    await written;
    await driver.close();
  }
}

/** Causes random faults, one at a time. The cluster is healthy again before the next one. */
async function causeFaults(cluster: ClusterProcess, load: Load, options: ChaosOptions): Promise<FaultReport> {
  const { seconds, kills, seed, only, log } = options;
  const candidates = FAULTS.filter(({ name }) => only === undefined || name === only);
  const random = seededRandom(seed);
  const startedAt = performance.now();
  const spanMs = (seconds * 1_000) / (kills + 1);
  const elapsed = (): number => performance.now() - startedAt;
  const failoverMs: number[] = [];
  let done = 0;
  while (done < kills && elapsed() < seconds * 1_000) {
    await sleep(Math.max(0, spanMs * (done + 0.5 + random()) - elapsed()));
    const targets = await chooseTargets(cluster, random);
    const fault = choose(candidates, random);
    const atMs = elapsed();
    load.gapMs();
    const target = await fault.cause(targets);
    await cluster.healthy();
    await cluster.standbys(COORDINATORS - 1);
    await load.progress(LOAD.clients * LOAD.callers * 2); // clients are served again
    done++;
    const gapMs = load.gapMs();
    if (fault.failover) failoverMs.push(gapMs);
    log(`${inSeconds(atMs)}  hit ${target}: longest gap ${gapMs} ms, healthy after ${inSeconds(elapsed() - atMs)}`);
  }
  await sleep(Math.max(0, seconds * 1_000 - elapsed()));
  return { kills: done, failoverMs };
}

async function chooseTargets(cluster: ClusterProcess, random: () => number): Promise<Targets> {
  const leader = await cluster.leader();
  const standby = cluster.coordinatorNames.find((name) => name !== leader) ?? leader;
  const node = cluster.nodeIds[Math.floor(random() * cluster.nodeIds.length)] ?? "";
  return { cluster, leader, standby, node, deadMs: random() * DEAD_MS_MAX };
}

function choose(candidates: readonly Fault[], random: () => number): Fault {
  let left = random() * candidates.reduce((sum, { weight }) => sum + weight, 0);
  const drawn = candidates.find(({ weight }) => (left -= weight) < 0);
  if (drawn === undefined) throw new Error("the weights do not add up");
  return drawn;
}

function inSeconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

/** Whether no write or money was lost, every key is linearizable, and a watcher knows them all. */
export function isClean({ verdict, counters, transfers, watched }: ChaosResult): boolean {
  const { lost, risen, violation } = verdict;
  const mistakes = [...lost, ...risen, ...counters.wrong, ...transfers.wrong, ...watched.wrong];
  return mistakes.length === 0 && violation === undefined;
}

/** The results as text, one value per line. */
export function summary({ kills, failoverMs, report, verdict, counters, transfers, watched }: ChaosResult): string[] {
  const { lost, risen, violation, keys, history } = verdict;
  const writes = history.filter(({ op, outcome }) => op !== "get" && outcome === "ok").length;
  const errors = [...report.errors].map(([code, { count, first }]) => `  ${count} × ${code}, such as: ${first}`);
  return [
    `kills         ${kills}`,
    `operations    ${report.operations}`,
    `acknowledged  ${report.acknowledged}, of these ${writes} writes at quorum`,
    `unknown       ${report.unknown}`,
    `failed        ${report.failed}`,
    ...errors,
    `lost          ${lost.length}${shown(lost)}`,
    `risen         ${risen.length}${shown(risen)}`,
    `longest gap   ${report.longestGapMs} ms`,
    `failovers     ${failoverMs.length}${percentiles(failoverMs)}`,
    `linearizable  ${violation === undefined ? `all ${keys} keys` : `no: ${violation}`}`,
    `increments    ${counters.acknowledged} acknowledged, ${counters.unknown} unknown: ${counted(counters)}`,
    `transfers     ${transfers.confirmed} confirmed, ${transfers.unknown} unknown, ${transfers.audits} audits: ${transfers.wrong.length === 0 ? "the sum never changed" : transfers.wrong.slice(0, 10).join("; ")}`,
    `watched       ${watched.changes} changes${watched.wrong.length === 0 ? ", up to the last one" : `, ${watched.wrong.length} mistakes${shown(watched.wrong)}`}`,
  ];
}

function counted({ wrong }: CounterReport): string {
  return wrong.length === 0 ? "each counted once" : wrong.join("; ");
}

function percentiles(times: readonly number[]): string {
  if (times.length === 0) return "";
  const sorted = [...times].sort((a, b) => a - b);
  const at = (share: number): string => `${sorted[Math.ceil(sorted.length * share) - 1]} ms`;
  return `: gap p50 ${at(0.5)}, p99 ${at(0.99)}`;
}

function shown(keys: readonly string[]): string {
  return keys.length === 0 ? "" : `: ${keys.slice(0, 10).join(", ")}${keys.length > 10 ? ", …" : ""}`;
}
