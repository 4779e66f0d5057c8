// `./runtime up` and `down`: a local cluster with storage nodes, two coordinators and a shell.
//
// If a cluster already runs in this directory, `up` restarts its dead nodes and opens another
// shell. With `--detach`, the cluster runs in the background until `./runtime down`.
// The store of an application's `open` is such a cluster with one node (embedded-store.ts).

import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { UP_CLUSTER_FILE, UP_DIRECTORY } from "../../../shared/client/connection/default-cluster.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { asTyped } from "../../../shared/process/command-line.ts";
import { KvError } from "../../../shared/errors.ts";
import { ownVersion } from "../../../shared/process/command-line.ts";
import { createDataDirectory } from "../../../shared/process/data-directory.ts";
import { announce } from "../../../shared/process/log.ts";
import { onStopSignal } from "../../../shared/process/signals.ts";
import { SEE_STATUS } from "../../diagnosis/sentences.ts";
import { describeFailure } from "../../shell/failure.ts";
import { shownOn } from "../../shell/io/output.ts";
import { runShell } from "../../shell/io/shell.ts";
import { COMMAND_COLUMNS, commandLines, readyOrProblem, shellText } from "./child-process.ts";
import { logFileOf, shellOptions } from "../connect.ts";
import {
  askRunningCluster,
  endDeletedClusters,
  findRunningCluster,
  type Restart,
  type RunningCluster,
  type RunningNode,
  stopRunningCluster,
} from "./control-socket.ts";
import {
  applicationOf,
  checkLink,
  checkOnlyCopy,
  checkStore,
  isEmbedded,
  linkStore,
  otherStoresText,
} from "./embedded-store.ts";
import type { Flags } from "../flags.ts";
import { progressOutput } from "./growth.ts";
import { notYetText } from "./ignored-options.ts";
import { LocalCluster } from "./local-cluster.ts";
import { checkNodePorts, type LocalNode, nodesInUse } from "./local-nodes.ts";
import { portCommand, redisLine } from "./local-redis.ts";
import { nodesLeftBehind, sameCommand } from "./co-supervisor.ts";
import { listeningLine, restLine, type StartedCoordinator } from "../start.ts";
import { otherClusterText } from "./other-cluster.ts";
import { verdictOf } from "./verdict.ts";

const PARENT_POLL_MS = 500;
const SOCKET_POLL_MS = 50;

/** @param words The directory of an embedded store, if it is not `data`. */
export async function up(given: Flags, [directory]: readonly string[]): Promise<number> {
  const flags = { ...given, clusterFile: UP_CLUSTER_FILE };
  if (flags.partner !== undefined) return await runPartner(flags);
  process.stderr.write(asTyped(deletedText(await endDeletedClusters(UP_DIRECTORY))));
  if (directory !== undefined) await linkStore(directory);
  const found = await waitForCluster();
  if (found) await checkVersion(found, flags);
  const running = found && (await askRunningCluster(UP_DIRECTORY, "restart", restartOf(flags, found)));
  if (!running) return await start(flags);
  if (flags.asCopy)
    throw new KvError("BAD_REQUEST", `a cluster runs here already; before --as-copy, stop it with ./runtime down`);
  for (const line of running.restarted ?? []) process.stderr.write(`${line}\n`);
  checkRedis(flags, running);
  checkGrowth(flags, running);
  process.stderr.write(shownOn(process.stderr, notYetText(flags, sameCommand(), running)));
  return given.detach ? await printRunning(flags, running, { started: false }) : await attach(flags, running);
}

/** A store only grows at its start (`checkGrowth`). */
function restartOf({ nodes, acceptOldData }: Flags, { version }: RunningCluster): Restart | undefined {
  return version === ownVersion() ? { acceptOldData, ...(!isEmbedded(UP_DIRECTORY) && { nodes }) } : undefined;
}

async function start(flags: Flags): Promise<number> {
  checkLink();
  checkNodePorts(flags);
  await checkStore(UP_DIRECTORY);
  if (!flags.background) await checkOnlyCopy(UP_DIRECTORY);
  if (!flags.background)
    process.stderr.write(shownOn(process.stderr, (await otherClusterText(flags)) + otherStoresText(flags.nodes)));
  try {
    createDataDirectory(UP_DIRECTORY);
  } catch {
    // The control socket reports a directory that cannot be written.
  }
  return flags.detach ? await detach(flags) : await run(flags);
}

/**
 * Waits for a cluster that is starting, and shows how its store grows. Undefined if there is none.
 */
async function waitForCluster(): Promise<RunningCluster | undefined> {
  const { show, hide } = progressOutput();
  return await findRunningCluster(UP_DIRECTORY, show).finally(hide);
}

/**
 * Says how to replace a running cluster of another version.
 * @throws KvError if this version cannot talk to it
 */
async function checkVersion({ address, version }: RunningCluster, { security }: Flags): Promise<void> {
  if (version === ownVersion()) return;
  const advice = "to start this version with the same data, type ./runtime down and then ./runtime up";
  const session = await openSession(address, { credentials: security.credentials }).catch((error: unknown) => {
    if (error instanceof KvError && error.code === "UNSUPPORTED_PROTOCOL")
      throw new KvError(error.code, `a cluster of another version runs here; ${advice}`);
    return undefined; // the shell will say what is wrong
  });
  await session?.close();
  const text = `The running cluster has another version (${version}); ${advice}.\n`;
  process.stderr.write(shownOn(process.stderr, text));
}

/** `./runtime down`. It is not an error if nothing is running. */
export async function down(): Promise<number> {
  const deleted = deletedText(await endDeletedClusters(UP_DIRECTORY));
  const stopped = await stopRunningCluster(UP_DIRECTORY);
  const nothing = deleted === "" ? `No cluster is running in ${UP_DIRECTORY}.\n` : "";
  const what = stopped === undefined ? nothing : `Stopped: ${partsText(stopped)}.\n`;
  process.stdout.write(shownOn(process.stdout, `${deleted}${what}${await othersText(stopped?.others)}`));
  return 0;
}

/** A line for each cluster that has ended because its directory was deleted. */
function deletedText(clusters: readonly RunningCluster[]): string {
  const lines = clusters.map((cluster) => `Stopped: ${partsText(cluster)}. Its data had been deleted.\n`);
  return lines.join("");
}

function partsText({ address, nodes }: RunningCluster): string {
  return address === "" ? "a cluster that was just starting" : `coordinator ${address}, nodes ${nodesText(nodes)}`;
}

function nodesText(nodes: readonly RunningNode[]): string {
  return nodes.map(({ id, address }) => `${id} (${address})`).join(", ");
}

/** A line about the nodes that outlive the cluster. */
async function othersText(others: readonly RunningNode[] = []): Promise<string> {
  const application = await applicationOf(UP_DIRECTORY);
  if (application !== undefined) return `The store stays open in ${application}, until that ends or closes it.\n`;
  const inUse = await nodesInUse();
  const elsewhere = others.filter(({ id }) => !inUse.has(id));
  const names = [...inUse.values(), ...(elsewhere.length === 0 ? [] : [nodesText(elsewhere)])].join(", ");
  return names === "" ? "" : `Still running, because they were started by hand: ${names}.\n`;
}

/** @throws KvError if the user wants a Redis port that the running cluster does not have */
function checkRedis(flags: Flags, { redis }: RunningCluster): void {
  if (flags.redis === undefined || flags.redis === redis) return;
  const state = redis === undefined ? "without a Redis port" : `with Redis port ${redis}`;
  const advice = `to open port ${flags.redis}, type ${portCommand(flags, flags.redis)}`;
  throw new KvError("BAD_REQUEST", `a cluster runs here already, ${state}; ${advice}`);
}

/** @throws KvError instead of reporting a store as ready that has not grown */
function checkGrowth({ nodes = 0 }: Flags, running: RunningCluster): void {
  if (nodes <= running.nodes.length || !isEmbedded(UP_DIRECTORY)) return;
  const advice = "to grow it, type ./runtime down and then this command again";
  throw new KvError("BAD_REQUEST", `the store is being served with one copy; ${advice}`);
}

async function attach(flags: Flags, running: RunningCluster): Promise<number> {
  return await runShell({
    ...shellOptions(flags, [running.address]),
    info: [
      `Connected to the running cluster: ${partsText(running)}. It keeps running when you leave.`,
      ...redisLine(flags, running.redis),
    ],
  });
}

/** Starts the same command as a background process, and waits until it is ready. */
async function detach(flags: Flags): Promise<number> {
  const options = [
    "--background",
    ...(flags.asCopy ? ["--as-copy"] : []),
    ...(flags.acceptOldData ? ["--accept-old-data"] : []),
  ];
  const args = [process.argv[1] ?? "", ...sameCommand(), ...options];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "pipe"], detached: true });
  // If the user stops this command before the cluster is ready, the cluster ends, too.
  onStopSignal(() => child.kill("SIGTERM"));
  const starting = readyOrProblem(child);
  // Its control socket reports the progress, as soon as it is there.
  while (isEmbedded(UP_DIRECTORY) && !(await waitForCluster()))
    if (await Promise.race([starting, sleep(SOCKET_POLL_MS)])) break;
  const started = await starting;
  const running = await findRunningCluster(UP_DIRECTORY);
  if (started.problem !== undefined || running === undefined)
    throw new KvError(
      "NODE_UNREACHABLE",
      started.problem ?? `it ended again; see ${logFileOf(UP_DIRECTORY, "coordinator")}`,
    );
  process.stderr.write(started.warnings);
  return await printRunning(flags, running, { started: true });
}

/** Detects the parent's exit by polling: the system then reparents this process. */
function whenOrphaned(leave: () => void): void {
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(timer);
    leave();
  }, PARENT_POLL_MS).unref();
}

/** @returns the exit status. The processes keep running in any case, because the steps need them. */
async function printRunning(
  flags: Flags,
  running: RunningCluster,
  { started }: { readonly started: boolean },
): Promise<number> {
  const { address, nodes, redis } = running;
  const { problems, outage } = await verdictOf(flags, address);
  const failure = outage && describeFailure(outage, { writes: false });
  if (flags.json) {
    const answer = { ...(failure?.json ?? { status: "ok" }), started, address, nodes, redisPort: redis };
    process.stdout.write(`${JSON.stringify({ ...answer, ...(problems.length > 0 && { problems }) })}\n`);
    return failure?.status ?? 0;
  }
  const how = started ? "Running in the background" : "Already running";
  const lines = [`${how}: ${partsText(running)}.`, ...nextStepLines(flags), ...redisLine(flags, redis)];
  process.stdout.write(shownOn(process.stdout, `${lines.join("\n")}\n`));
  if (failure)
    process.stderr.write(shownOn(process.stderr, `Error: the cluster runs, but does not serve; ${SEE_STATUS}\n`));
  return failure?.status ?? 0;
}

export function nextStepLines({ securityArguments }: Flags): string[] {
  const open = ["./runtime", "up", ...securityArguments];
  const [data, stop] = [`Data in ${UP_DIRECTORY}.`, "To stop: `./runtime down`."];
  const shell = `To open a shell: \`${shellText(open)}\`.`;
  if (securityArguments.length === 0) return [`${data} ${shell} ${stop}`];
  return [
    `${data} ${stop}`,
    ...(shell.length <= COMMAND_COLUMNS ? [shell] : ["To open a shell:", ...commandLines(open)]),
  ];
}

function metricsLine({ http }: StartedCoordinator, nodes: readonly LocalNode[]): string[] {
  const ports = nodes.flatMap((node) => node.http ?? []);
  if (http === undefined || ports.length === 0) return [];
  return [`Metrics: ${http.url}/metrics, and the nodes on port ${ports.join(", ")}`];
}

/** In the foreground: starts everything, runs the shell, and stops everything. */
async function run(flags: Flags): Promise<number> {
  const cluster = new LocalCluster(flags);
  onStopSignal(cluster.leave, cluster.leave);
  if (flags.withParent) whenOrphaned(cluster.leave);
  if (flags.background) process.stderr.on("error", () => {}); // the command that reads it may be killed
  const { show, hide } = progressOutput();
  try {
    const ready = await cluster.start(flags.background ? () => {} : show).finally(hide);
    const { coordinator, nodes, redis } = ready;
    const options = shellOptions(flags, [coordinator.server.localAddress]);
    const waiting = coordinator.server.role === "leader" ? [] : await coordinator.lines();
    const warnings = [...ready.warnings, ...waiting, flags.security.warning].filter((text) => text !== undefined);
    if (!options.isTerminal) for (const text of warnings) process.stderr.write(shownOn(process.stderr, `${text}\n`));
    return await runShell({
      ...options,
      info: [
        `Nodes: ${nodesText(nodes)}`,
        `Data: ${UP_DIRECTORY} (kept when exit stops the cluster)`,
        ...restLine(coordinator),
        ...redisLine(flags, redis),
        ...metricsLine(coordinator, nodes),
        ...warnings,
      ],
      farewell:
        `Stopping the cluster: the coordinators and ${nodes.map(({ id }) => id).join(", ")}.\n` +
        `The data stays in ${UP_DIRECTORY}. To start it again: ./runtime up`,
      notices: cluster.notices,
      scriptEnded: () => serveOn(coordinator),
      stopping: coordinator.stopping,
    });
  } finally {
    process.stdout.write(asTyped(await othersText(await cluster.end())));
  }
}

/** Without a terminal, the cluster keeps running after the last command, until a signal. */
async function serveOn(coordinator: StartedCoordinator): Promise<void> {
  announce(listeningLine(coordinator));
  await new Promise(() => {}); // a signal ends the process
}

/** The standby process. Takes over as the supervisor if the first one is killed. */
async function runPartner(flags: Flags): Promise<number> {
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {}); // the first process reads them
  const cluster = new LocalCluster(flags);
  onStopSignal(cluster.leave, cluster.leave);
  const leftBehind = nodesLeftBehind();
  // In the foreground, the nodes end with the first process. An orphan that kept starting would
  // find those of the next `up`, and could depose its leader.
  if (!flags.background) void leftBehind.then(() => process.exit(0));
  const coordinator = await cluster.standBy();
  announce(listeningLine(coordinator));
  if (await cluster.takeOver(await leftBehind)) await new Promise(() => {}); // a signal ends the process
  await cluster.end();
  return 0;
}
