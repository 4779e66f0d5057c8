// Implements `node_server --new-cluster-id`, which clones a cluster. The data directory is a copy
// of another node's, which may be running. The copy keeps its keys and values but joins a new
// cluster, so that the two never accept each other's requests (N1).
//
// Every node of the clone does this independently. The new ids are derived from the old ones, so
// all nodes agree on the new members. The operation is idempotent, and safe to interrupt.

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { type ClusterState, decodeState, encodeState } from "../../../shared/model/cluster-state.ts";
import type { ClusterId, Incarnation } from "../../../shared/model/record.ts";
import { readFileSync } from "../../../shared/process/stat-calls.ts";
import { FORMAT_FILE, writeFormat } from "./format-file.ts";
import { DataDirectoryError } from "./errors.ts";
import { openDiskEngine } from "../disk-engine.ts";
import type { WalRecord } from "../engine.ts";
import { realFiles } from "../wal/files.ts";

/**
 * Assigns a data directory to this cluster. Does nothing if it already belongs to it, or has no
 * data yet.
 * @throws DataDirectoryError if the copy is damaged, or what `openDiskEngine` throws
 */
export async function moveToCluster(directory: string, cluster: ClusterId): Promise<void> {
  if (!existsSync(join(directory, FORMAT_FILE))) return;
  const engine = await openDiskEngine({ directory, events: { durable: () => {}, failed: () => {} } });
  const { identity, voter } = engine.recovered;
  const isNew = identity.cluster !== cluster;
  const incarnation = isNew ? newIncarnation(identity.incarnation, cluster) : identity.incarnation;
  try {
    if (isNew) {
      // Files that changed while they were copied are inconsistent. Opening detects that for the
      // log, but not always for the table.
      await engine.verify();
      if (engine.damage) throw new DataDirectoryError(`the data in ${directory} changed while it was copied`);
      const named = identity.cluster === undefined ? {} : { cluster }; // a blank node stays blank
      const records: WalRecord[] = [{ type: "identity", identity: { ...identity, incarnation, ...named } }];
      if (voter !== undefined && voter.state !== "") {
        const state = encodeState(withNewIds(decodeState(voter.state), cluster));
        records.push({ type: "accept", ballot: voter.ballot, state });
      }
      engine.append(records);
    }
  } finally {
    await engine.close(); // throws if the records are not on disk
  }
  // For people, and for programs that must not open the data.
  if (!readFileSync(join(directory, FORMAT_FILE), "utf8").includes(incarnation))
    await writeFormat(realFiles, directory, { ...identity, incarnation });
}

function withNewIds(state: ClusterState, cluster: ClusterId): ClusterState {
  const members = state.members.map((member) => ({
    ...member,
    incarnation: newIncarnation(member.incarnation, cluster),
  }));
  return { ...state, cluster, members };
}

/** A UUID. */
function newIncarnation(old: Incarnation, cluster: ClusterId): Incarnation {
  const digits = createHash("sha256").update(`${cluster} ${old}`).digest("hex");
  const parts = [digits.slice(0, 8), digits.slice(8, 12), `8${digits.slice(13, 16)}`, `8${digits.slice(17, 20)}`];
  return [...parts, digits.slice(20, 32)].join("-") as Incarnation;
}
