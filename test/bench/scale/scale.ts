// Measures one large cluster of three nodes: the load, memory and disk, a node's return after a
// kill, a full backup, and `addnode`. No client is active during the last three.
//
// Ten million keys take a quarter of an hour. So each figure is printed as soon as it is known, and
// a wrong result is reported without ending the run.
import fs from "node:fs";
import path from "node:path";
import { connect } from "../../../shared/client/client.ts";
import type { NodeStatus } from "../../../shared/protocol/answers/status.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import type { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { type NodeProcess, startProgram } from "../../support/processes/node-process.ts";
import { untilIdle } from "../growth.ts";
import { mustBeZero, type Single } from "../report/figures.ts";
import { singleText } from "../report/report-text.ts";
import type { HoldfastStore } from "../systems/holdfast-store.ts";
import { mappedMiB, privateMiB } from "../systems/process-figures.ts";
import { DataSet } from "./data-set.ts";
import { diskMiB } from "./disk.ts";

const TENTHS = 10;
const KILLED = "C";
const ADDED = "D";
const PROGRESS_MS = 10_000;
const MEMORY_SAMPLE_MS = 200;
/** Far beyond what a step takes, because a timeout would waste the whole run. */
const WAIT_MS_MAX = 3_600_000;
/** The end of a server's log that is shown if it dies. */
const LOG_CHARS = 2_000;

interface Bench {
  readonly store: HoldfastStore;
  readonly cluster: ClusterProcess;
  readonly data: DataSet;
  /** Prints the progress. */
  readonly note: (line: string) => void;
  readonly report: (figure: Single) => void;
}

/** @param store A new cluster of three nodes */
export async function scale(store: HoldfastStore, keys: number, note: (line: string) => void): Promise<Single[]> {
  const startedMs = performance.now();
  const figures: Single[] = [];
  const kv = await connect(store.cluster.address, PATIENT);
  const bench: Bench = {
    store,
    cluster: store.cluster,
    data: new DataSet(kv, keys),
    note: (line) => note(`scale · ${secondsSince(startedMs).toFixed(0)} s · ${line}`),
    report: (figure) => {
      figures.push(figure);
      note(singleText(figure));
    },
  };
  await measureLoad(bench);
  await verify(bench, "the load");
  await measureReturn(bench);
  await verify(bench, "the return");
  await measureBackup(bench);
  await measureAddNode(bench);
  await verify(bench, "addnode");
  bench.report({ name: "puts that had to be repeated", value: bench.data.repeated, unit: "puts" });
  bench.report({ name: "the whole run", value: secondsSince(startedMs), unit: "s" });
  await kv.close(); // not after an error, when it would wait for thousands of puts to time out
  return figures;
}

async function measureLoad(bench: Bench): Promise<void> {
  const { cluster, data, report } = bench;
  const servers = serversOf(cluster).map(({ name, child }) => ({ name, pid: child.pid ?? 0, peakMiB: 0 }));
  const sample = (): void => {
    for (const server of servers) server.peakMiB = Math.max(server.peakMiB, privateMiB(server.pid));
  };
  const sampling = setInterval(sample, MEMORY_SAMPLE_MS);
  try {
    await step(bench, "loading", loadTenths(bench), () => `${data.written} of ${data.keys} keys`);
    // A quorum confirms a put, so the third replica may be behind.
    const loadedMs = performance.now();
    await untilNodes(bench, "the replicas to be in sync", (nodes) => nodes.every(isInSync));
    report({ name: "load, from its end until all replicas are in sync", value: secondsSince(loadedMs), unit: "s" });
    await rest(bench);
    sample();
  } finally {
    clearInterval(sampling);
  }
  for (const { name, pid, peakMiB } of servers) {
    report({ name: `${name}, private memory at the peak of the load`, value: peakMiB, unit: "MiB" });
    const note = `beside ${mappedMiB(pid).toFixed(0)} MiB of mapped files`;
    report({ name: `${name}, private memory after the load`, value: privateMiB(pid), unit: "MiB", note });
  }
  for (const id of cluster.nodeIds) reportDisk(bench, id, "the load");
}

async function loadTenths({ data, note, report }: Bench): Promise<void> {
  const startedMs = performance.now();
  const endOf = (tenth: number): number => Math.floor((data.keys * tenth) / TENTHS);
  for (let tenth = 1; tenth <= TENTHS; tenth++) {
    const [from, to] = [endOf(tenth - 1), endOf(tenth)];
    const tenthMs = performance.now();
    await data.load(from, to);
    const rate = (to - from) / secondsSince(tenthMs);
    note(`tenth ${tenth} of the load: ${rate.toFixed(0)} keys/s`);
    // Not the first tenth, which has cold code and empty memtables.
    if (tenth === 2) report({ name: `load, the second ${to - from} keys`, value: rate, unit: "keys/s" });
    if (tenth === TENTHS) report({ name: `load, the last ${to - from} keys`, value: rate, unit: "keys/s" });
  }
  report({ name: `load, all ${data.keys} keys`, value: secondsSince(startedMs), unit: "s" });
}

/** Both times count from the start of the new process. */
async function measureReturn(bench: Bench): Promise<void> {
  const { cluster, data, report } = bench;
  const untilKilledNode = (what: string, holds: (node: NodeStatus) => boolean): Promise<void> =>
    untilNodes(bench, `node ${KILLED} ${what}`, (nodes) => nodes.some((node) => node.id === KILLED && holds(node)));
  await cluster.kill(KILLED, "SIGKILL");
  const missed = await step(bench, `writing without node ${KILLED}`, data.update());
  await untilKilledNode("to be missed", ({ state }) => state !== "up");
  const startedMs = performance.now();
  await step(bench, `starting node ${KILLED}`, cluster.startNode(KILLED));
  await untilKilledNode("to be up", ({ state }) => state === "up");
  report({ name: "return after kill -9, until the node serves", value: secondsSince(startedMs), unit: "s" });
  await untilKilledNode("to catch up", isInSync);
  const note = `it missed ${missed} writes`;
  report({ name: "return after kill -9, until it has caught up", value: secondsSince(startedMs), unit: "s", note });
}

async function measureBackup(bench: Bench): Promise<void> {
  const { cluster, data, report } = bench;
  const folder = path.join(cluster.folder, "backup");
  await rest(bench);
  const startedMs = performance.now();
  const { child, ended } = startProgram("runtime", ["backup", folder, "--connect", cluster.address], cluster.folder);
  // After an interrupt, it must not write into the folder while the cluster removes it.
  void cluster.coordinator.ended.then(() => child.kill("SIGKILL"));
  const { code, stderr } = await step(bench, "backing up", ended, () => `${diskMiB(folder).toFixed(0)} MiB`);
  if (code !== 0) throw new Error(`the backup ended with status ${code}: ${stderr}`);
  report({ name: "full backup, time", value: secondsSince(startedMs), unit: "s", note: stderr.trim() });
  report({ name: "full backup, size", value: diskMiB(folder), unit: "MiB" });
  const wrong = await step(bench, "verifying the backup", data.wrongInBackup(folder));
  report(mustBeZero("wrong or missing in the backup", wrong, "keys"));
  fs.rmSync(folder, { recursive: true });
}

async function measureAddNode(bench: Bench): Promise<void> {
  const { cluster, report } = bench;
  const latest = async () => (await cluster.call({ op: "ops" })).operations[0];
  await cluster.startNode(ADDED);
  await rest(bench);
  const startedMs = performance.now();
  const progress = async (): Promise<string> => `${(await latest())?.keysMoved} keys copied`;
  await step(bench, `adding node ${ADDED}`, cluster.addNode(ADDED), progress);
  const seconds = secondsSince(startedMs);
  const copied = (await latest())?.keysMoved ?? 0;
  report({ name: "addnode, time", value: seconds, unit: "s", note: `it copied ${copied} keys` });
  report({ name: "addnode, rate", value: copied / seconds, unit: "keys/s" });
  reportDisk(bench, ADDED, "addnode");
}

/** Checks the count and a sample of the values, and compares the replicas of every slot. */
async function verify(bench: Bench, after: string): Promise<void> {
  const { cluster, data, report } = bench;
  await untilNodes(bench, "the replicas to be in sync", (nodes) => nodes.every(isInSync));
  const exactCount = async (): Promise<number | undefined> => {
    const { distinctKeys, notes } = await cluster.call({ op: "stats" });
    return notes === undefined ? distinctKeys : undefined;
  };
  const count = await step(bench, "counting", until("an exact count", exactCount, WAIT_MS_MAX));
  const { slotsDifferent, slotsCompared } = await step(bench, "comparing the replicas", cluster.call({ op: "repair" }));
  const wrong = await step(bench, "reading a sample", data.wrongInSample());
  report({
    ...mustBeZero(`wrong after ${after}`, Math.abs(count - data.keys) + slotsDifferent + wrong, "results"),
    note: `${count} keys, replicas differ in ${slotsDifferent} of ${slotsCompared} slots, ${wrong} wrong values in the sample`,
  });
}

function reportDisk({ cluster, report }: Bench, id: string, after: string): void {
  const note = `${diskMiB(path.join(cluster.dataOf(id), "table")).toFixed(0)} MiB of it are the table`;
  report({ name: `node ${id}, disk after ${after}`, value: diskMiB(cluster.dataOf(id)), unit: "MiB", note });
}

function isInSync({ state, catchingUp, behindMs }: NodeStatus): boolean {
  return state === "up" && !catchingUp && behindMs === null;
}

async function untilNodes(bench: Bench, what: string, holds: (nodes: readonly NodeStatus[]) => boolean): Promise<void> {
  let nodes: readonly NodeStatus[] = [];
  const probe = async (): Promise<boolean> => {
    ({ nodes } = await bench.cluster.call({ op: "status" }));
    return holds(nodes);
  };
  const progress = (): string =>
    nodes.map(({ id, state, missed, unchecked }) => `${id} ${state}, ${missed + unchecked} slots behind`).join("; ");
  await step(bench, `waiting for ${what}`, until(what, probe, WAIT_MS_MAX), progress);
}

async function rest(bench: Bench): Promise<void> {
  const nodes = bench.store.roles.filter(({ role }) => role === "nodes");
  await step(bench, "waiting for the nodes to be idle", untilIdle(nodes));
}

/** Awaits work and shows its progress. Fails if a server dies, which most work would outwait. */
async function step<Result>(
  { cluster, note }: Bench,
  what: string,
  work: Promise<Result>,
  progress: () => string | Promise<string> = () => "still running",
): Promise<Result> {
  const running = serversOf(cluster).filter(({ child }) => child.exitCode === null && child.signalCode === null);
  const deaths = running.map(async ({ name, ended }) => {
    const { code, signal, stderr } = await ended;
    throw new Error(`${name} ended with ${signal ?? code} while ${what}: ${stderr.slice(-LOG_CHARS)}`);
  });
  const show = async (): Promise<void> => note(`${what}: ${await progress()}`);
  const timer = setInterval(() => void show().catch((error: Error) => note(`${what}: ${error.message}`)), PROGRESS_MS);
  try {
    return await Promise.race([work, ...deaths]);
  } finally {
    clearInterval(timer);
  }
}

function serversOf(cluster: ClusterProcess): (NodeProcess & { readonly name: string })[] {
  const nodes = cluster.nodeIds.map((id) => ({ name: `node ${id}`, ...cluster.node(id) }));
  return [...nodes, { name: "the leader", ...cluster.coordinator }];
}

function secondsSince(startedMs: number): number {
  return (performance.now() - startedMs) / 1_000;
}
