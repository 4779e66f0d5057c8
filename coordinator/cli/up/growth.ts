// Grows the store of an application's `open` into a cluster, and shows the progress.
//
// The new nodes join as in any cluster, so the rebalance protocol makes each step safe to
// interrupt. The store keeps its marker until every slot has all its copies. While the marker is
// there, each `up` resumes the growth, and is not ready before the end.

import { renameSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { UP_DIRECTORY } from "../../../shared/client/connection/default-cluster.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { EMBEDDED_MARKER, GROWN_MARKER } from "../../../shared/process/data-directory.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import { progressBar } from "../../shell/io/progress-bar.ts";
import { progressText } from "../../shell/operations.ts";
import { countOf, safeText } from "../../shell/text.ts";
import { hasGrown, isEmbedded } from "./embedded-store.ts";
import type { LocalNode } from "./local-nodes.ts";

const POLL_MS = 100;
const PROGRESS_EVERY_MS = 1_000;
/** How long copies may be missing while no operation is making them. */
const STALLED_MS_MAX = 30_000;

export const ONE_COPY_LINES = [
  "This is your application's store, with one copy. open() works again after down.",
  "To grow it to three copies: ./runtime down, then ./runtime up --nodes 3",
];

/** What growing needs of the supervisor. */
export interface GrowingCluster {
  /** Resolves when the node is a member. Idempotent. */
  readonly join: (node: LocalNode, progress: (status: OperationStatus) => void) => Promise<void>;
  readonly openLeader: () => Promise<Session>;
  readonly progress: (text: string) => void;
}

/** Returns lines for the user. @throws KvError if a node cannot join, or copies stay missing */
export async function grow(nodes: readonly LocalNode[], cluster: GrowingCluster): Promise<string[]> {
  cluster.progress(`Growing the store to ${nodes.length} nodes. If interrupted, type the command again.`);
  const report = throttled(cluster.progress);
  // Members too: a node may have accepted the cluster's id just before the last attempt was killed.
  for (const node of nodes) await cluster.join(node, report);
  const { copies, rf } = await replicated(cluster, report);
  forgetEmbedded();
  const advice = rf < 3 ? " For three: ./runtime setreplica 3" : "";
  return [
    `The store is now a cluster, with ${copies === 1 ? "1 copy" : `${copies} copies`} on ${countOf(nodes.length, "node")}.${advice}`,
    "In your application, use connect() instead of open().",
  ];
}

/** From now on, this is a cluster like any other, except for `checkRegrowth`. */
export function forgetEmbedded(): void {
  if (!isEmbedded(UP_DIRECTORY)) return;
  renameSync(path.join(UP_DIRECTORY, EMBEDDED_MARKER), path.join(UP_DIRECTORY, GROWN_MARKER));
}

/**
 * `up` does not add a node again that was removed. For a former store, that must not pass as
 * growth.
 * @param wanted From `--nodes`.
 * @param members Those of the started nodes that belong to the cluster.
 * @throws KvError
 */
export function checkRegrowth(wanted: number, started: readonly LocalNode[], members: readonly LocalNode[]): void {
  if (members.length >= wanted || !hasGrown(UP_DIRECTORY)) return;
  const removed = started.filter((node) => !members.includes(node)).map(({ id }) => id);
  const text = `the cluster has ${countOf(members.length, "node")}, because removenode has removed ${removed.join(" and ")}`;
  const folders = removed.map((id) => path.join(UP_DIRECTORY, id)).join(" and ");
  throw new KvError("BAD_REQUEST", `${text}; for ${wanted} nodes, delete ${folders}, then type this command again`);
}

/** Waits until no operation runs, and each slot has all its copies on nodes that answer. */
async function replicated(cluster: GrowingCluster, report: (status: OperationStatus) => void): Promise<StatusAnswer> {
  await using session = await cluster.openLeader();
  for (let activeAt = performance.now(); performance.now() - activeAt < STALLED_MS_MAX; await sleep(POLL_MS)) {
    const status = await session.call({ op: "status" });
    const running = status.operations.find(({ endedAgoMs }) => endedAgoMs === undefined);
    const complete = status.slotsByLiveCopies.slice(status.copies).reduce((sum, slots) => sum + slots, 0);
    if (running === undefined && complete === SLOTS) return status;
    if (running === undefined) continue;
    report(running);
    activeAt = performance.now();
  }
  const logs = path.join(UP_DIRECTORY, "logs");
  throw new KvError("NO_QUORUM", `some copies are still missing; see ${logs}, then type this command again`);
}

/** Reports the start of each operation, and then once a second. */
function throttled(progress: (text: string) => void): (status: OperationStatus) => void {
  let last = { operation: "", at: 0 };
  return (status) => {
    const { operation, node, command, slotsTotal, notes = [] } = status;
    const at = performance.now();
    if (slotsTotal === 0 && notes.length === 0) return;
    if (operation === last.operation && at - last.at < PROGRESS_EVERY_MS) return;
    last = { operation, at };
    const what = node === undefined ? command : `addnode ${node}`; // without the address
    progress(safeText(`${what}: ${notes[0] ?? progressText(status)}`));
  };
}

export interface ProgressOutput {
  readonly show: (text: string) => void;
  readonly hide: () => void;
}

/** On standard error: one changing line in a terminal, otherwise a line for each change. */
export function progressOutput(): ProgressOutput {
  const { stderr } = process;
  const bar = stderr.isTTY ? progressBar(stderr) : undefined;
  let last = "";
  return {
    show: (text) => {
      if (text === last) return;
      last = text;
      if (bar) bar.note(text.slice(0, (stderr.columns || 80) - 1));
      else stderr.write(`${text}\n`);
    },
    hide: () => bar?.hide(),
  };
}
