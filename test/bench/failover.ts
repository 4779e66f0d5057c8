// Measures failover: kills the leader again and again while clients read and write, and checks that
// no acknowledged write is lost. Every kill is the same, so that the times can be compared.
// `npm run chaos` kills more, at random.
//
// Once a cluster has had a transaction, a new leader must take each slot over (T7), which is more
// work if a node is down. So further kills follow, of the leader alone and together with a node.
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { until } from "../support/polling.ts";
import { IMPATIENT } from "../support/patient.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { Load } from "../support/load/load.ts";
import { withLimit, mustBeZero, OURS, quantileOf, type Single } from "./report/figures.ts";

const NODES = 3;
const COORDINATORS = 2;
const P99_MS_MAX = 3_000;
/** Time between two kills, in which writes continue and the standby catches up. */
const CALM_MS = 1_000;
/** Of each caller between two operations. The figures are not more exact than this. */
const THINK_MS = 10;
/** Acknowledgements after which the clients have recovered. */
const STRETCH = 200;
/** The pause when a node dies with the leader, as a multiple of the pause when none does. */
const WITH_NODE_RATIO_MAX = 1.3;
const WRITE_TIMEOUT_MS = 60_000;

/** @param note Prints a line about each kill. */
export async function failover(kills: number, note: (line: string) => void): Promise<Single[]> {
  const cluster = await ClusterProcess.start({ nodes: NODES, coordinators: COORDINATORS, ...IMPATIENT });
  const load = await Load.start({ addresses: cluster.addresses, seed: kills, thinkMs: THINK_MS });
  try {
    const times: number[] = [];
    for (let kill = 1; kill <= kills; kill++) {
      await sleep(CALM_MS);
      times.push(await killLeader(cluster, load));
      note(`failover · kill ${kill}: ${times.at(-1)} ms`);
    }
    const takeovers = await afterTransactions(cluster, Math.ceil(kills / 4), note);
    const { acknowledged, failed, unknown } = await load.stop();
    note(`failover · reading back the keys of ${acknowledged} operations …`);
    const { lost } = await load.verdict();
    return [...singlesOf(times, { failed, unknown, acknowledged, lost: lost.length }), ...takeovers];
  } finally {
    await load.close();
    await cluster.close();
  }
}

/**
 * Kills the leader, and restarts it as a standby.
 *
 * @returns the longest time without an acknowledgement, in milliseconds.
 */
async function killLeader(cluster: ClusterProcess, load: Load): Promise<number> {
  const leader = await cluster.leader();
  load.gapMs();
  await cluster.killCoordinator(leader);
  await load.progress(STRETCH);
  const gapMs = load.gapMs();
  await restartAsStandby(cluster, leader);
  return gapMs;
}

async function restartAsStandby(cluster: ClusterProcess, name: string): Promise<void> {
  await cluster.startCoordinator(name);
  await cluster.standbys(COORDINATORS - 1);
  await until(`${name} to stand by`, async () => (await cluster.roleOf(name)) === "standby");
}

/** The leader alone comes first, because a node that was down would slow those takeovers, too. */
async function afterTransactions(
  cluster: ClusterProcess,
  kills: number,
  note: (line: string) => void,
): Promise<Single[]> {
  const kv = await connect(cluster.addresses, { timeoutMs: WRITE_TIMEOUT_MS });
  const medianPauseMs = async (victims: string, nodes: readonly string[]): Promise<number> => {
    const times: number[] = [];
    for (let kill = 1; kill <= kills; kill++) {
      await kv.atomic().increment("debit").increment("credit").commit();
      await sleep(CALM_MS);
      times.push(await pauseOfWrites(cluster, kv, nodes));
      note(`failover · after transactions, ${victims}, kill ${kill}: ${times.at(-1)} ms`);
    }
    return quantileOf(times, 0.5);
  };
  try {
    const alone = await medianPauseMs("leader alone", []);
    const withNode = await medianPauseMs("leader and one node", cluster.nodeIds.slice(-1));
    const name = `${OURS}: pause of writes after transactions`;
    const ratio = Math.round((100 * withNode) / alone) / 100;
    return [
      { name: `${name}, leader killed, p50 of ${kills}`, value: alone, unit: "ms" },
      { name: `${name}, leader and one node killed, p50 of ${kills}`, value: withNode, unit: "ms" },
      withLimit({ name: `${name}, with the node against without`, value: ratio, unit: "times" }, WITH_NODE_RATIO_MAX),
    ];
  } finally {
    await kv.close();
  }
}

/**
 * Kills the leader and these nodes, writes keys all over the ring, and restarts the processes.
 *
 * @returns the duration of the slowest write, in milliseconds.
 */
async function pauseOfWrites(cluster: ClusterProcess, kv: KvClient, nodes: readonly string[]): Promise<number> {
  const leader = await cluster.leader();
  await Promise.all([cluster.killCoordinator(leader), ...nodes.map((node) => cluster.kill(node))]);
  let slowestMs = 0;
  for (let index = 0; index < STRETCH; index++) {
    const startedAt = performance.now();
    await kv.put(`pause:${index}`, leader);
    slowestMs = Math.max(slowestMs, performance.now() - startedAt);
  }
  await Promise.all(nodes.map((node) => cluster.startNode(node)));
  await restartAsStandby(cluster, leader);
  await cluster.healthy();
  return Math.round(slowestMs);
}

function singlesOf(
  times: readonly number[],
  counts: { readonly acknowledged: number; readonly failed: number; readonly unknown: number; readonly lost: number },
): Single[] {
  const name = `${OURS}: leader killed, until the standby acknowledges operations`;
  const at = (share: number): number => quantileOf(times, share);
  return [
    { name: `${name}, p50 of ${times.length}`, value: at(0.5), unit: "ms" },
    withLimit({ name: `${name}, p99`, value: at(0.99), unit: "ms" }, P99_MS_MAX),
    { name: `${name}, max`, value: at(1), unit: "ms" },
    { name: `${OURS}: operations acknowledged during the test`, value: counts.acknowledged, unit: "operations" },
    { name: `${OURS}: operations failed during the test`, value: counts.failed, unit: "operations" },
    { name: `${OURS}: operations unknown during the test`, value: counts.unknown, unit: "operations" },
    mustBeZero(`${OURS}: acknowledged writes that were lost`, counts.lost, "writes"),
  ];
}
