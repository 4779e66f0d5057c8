// Measures failover: kills the leader again and again while clients read and write, and checks that
// no acknowledged write is lost. Every kill is the same, so that the times can be compared.
// `npm run chaos` kills more, at random.
import { setTimeout as sleep } from "node:timers/promises";
import { ClusterProcess, until } from "../support/processes/cluster-process.ts";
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

/** @param note Prints a line about each kill. */
export async function failover(kills: number, note: (line: string) => void): Promise<Single[]> {
  const cluster = await ClusterProcess.start({ nodes: NODES, coordinators: COORDINATORS });
  const load = await Load.start({ addresses: cluster.addresses, seed: kills, thinkMs: THINK_MS });
  try {
    const times: number[] = [];
    for (let kill = 1; kill <= kills; kill++) {
      await sleep(CALM_MS);
      times.push(await killLeader(cluster, load));
      note(`failover · kill ${kill}: ${times.at(-1)} ms`);
    }
    const { acknowledged, failed, unknown } = await load.stop();
    note(`failover · reading back the keys of ${acknowledged} operations …`);
    const { lost } = await load.verdict();
    return singlesOf(times, { failed, unknown, acknowledged, lost: lost.length });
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
  await cluster.startCoordinator(leader);
  await cluster.standbys(COORDINATORS - 1);
  await until(`${leader} to stand by`, async () => ((await cluster.roleOf(leader)) === "standby" ? true : undefined));
  return gapMs;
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
