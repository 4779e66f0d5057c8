// Detects a data directory that was copied from a running cluster, for example with its project.
//
// Both directories then have the same cluster id, so commands in the copy would reach the original
// at the old addresses and change its data. The check uses incarnations: if a live node has the
// incarnation of data that no process has locked here, it runs in another directory.
//
// `./runtime up --as-copy` gives the copied data new ids, which makes it a separate cluster.

import { randomUUID } from "node:crypto";
import { readdirSync } from "node:fs";
import path from "node:path";
import { UP_DIRECTORY } from "../../../shared/client/connection/default-cluster.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import { fieldsInFile } from "../../../shared/process/data-directory.ts";
import { lockHolder } from "../../../shared/process/directory-lock.ts";
import type { ClusterId } from "../../../shared/model/record.ts";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import { statSync } from "../../../shared/process/stat-calls.ts";
import { replaceClusterFile } from "../../server/state-files.ts";

/** Names of the directories with data of storage nodes. @throws Error if one cannot be read */
export function nodesWithData(directory: string): string[] {
  if (!exists(directory)) return [];
  return readdirSync(directory).filter(
    (name) => exists(formatFile(directory, name)) || hasLog(path.join(directory, name)),
  );
}

/** A node that has lost its format file still has to start, or it cannot heal. */
function hasLog(node: string): boolean {
  return exists(path.join(node, "table")) && readdirSync(node).some((name) => name.startsWith("log-"));
}

/** Unlike `existsSync`, this does not mistake an unreadable directory for a missing one. */
function exists(file: string): boolean {
  try {
    return statSync(file, { throwIfNoEntry: false }) !== undefined;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOTDIR") return false;
    throw error;
  }
}

function formatFile(directory: string, node: string): string {
  return path.join(directory, node, "format.json");
}

/** The incarnations of the node data in a directory. None if a running process uses any of it. */
export async function idleIncarnations(directory: string): Promise<ReadonlySet<string>> {
  const found = new Set<string>();
  for (const node of nodesWithData(directory)) {
    if ((await lockHolder(path.join(directory, node))) !== undefined) return new Set();
    const { incarnation } = fieldsInFile(formatFile(directory, node)); // the node itself reports damage
    if (typeof incarnation === "string") found.add(incarnation);
  }
  return found;
}

/**
 * Whether the cluster behind a session runs with the data of a directory, but somewhere else.
 * @param idle From `idleIncarnations`, asked before the session was opened.
 */
export async function runsElsewhere(session: Session, idle: ReadonlySet<string>): Promise<boolean> {
  if (idle.size === 0) return false;
  if (session.isNode) return session.incarnation !== null && idle.has(session.incarnation);
  // An application may not ask for the status.
  if (session.hello.grant)
    return (await session.call({ op: "holders" })).members.some(({ incarnation }) => idle.has(incarnation));
  const { nodes } = await session.call({ op: "status" });
  return nodes.some(({ incarnation, state }) => state !== "down" && idle.has(incarnation));
}

/** @param original Its coordinator's address, and the directory if it is known. */
export function copiedError(
  directory: string,
  { address, where = "another directory" }: { readonly address: string; readonly where: string | undefined },
): KvError {
  const start =
    directory === UP_DIRECTORY
      ? "To start the copy as a cluster of its own: ./runtime up --as-copy"
      : `To run a standby of that cluster: ./runtime serve --join ${address}. To use the copy, stop that cluster first`;
  const text =
    `${directory} is a copy: the cluster at ${address} runs with the same data in ${where}. ` +
    `${start}. To use the other one: --connect ${address}`;
  return new KvError("BAD_REQUEST", text);
}

/** Gives copied data a new cluster id. The storage nodes adopt it when they start. */
export async function beginOwnCluster(directory: string, clusterFile: string): Promise<void> {
  if (readClusterFile(clusterFile) === undefined || nodesWithData(directory).length === 0)
    throw new KvError("BAD_REQUEST", `there is no copied cluster in ${directory}; to start a new one: ./runtime up`);
  if ((await idleIncarnations(directory)).size === 0)
    throw new KvError("BAD_REQUEST", `nodes run with the data in ${directory}; before --as-copy, stop them`);
  const cluster = randomUUID() as string as ClusterId;
  replaceClusterFile(clusterFile, { format: 1, cluster, addresses: [], copied: true });
}

/** A node of a copied cluster could not start. */
export function damagedCopy(directory: string, { message }: Error): KvError {
  const text =
    `${message}. If the original was running while you copied it, its files may have changed meanwhile: ` +
    `stop it with ./runtime down, delete ${directory} here, and copy it again`;
  return new KvError("NODE_UNREACHABLE", text);
}
