// Records the zones of nodes in the cluster state, and moves copies into different zones (M8).
//
// A node reports its zone in every handshake. Nothing happens until all nodes have one, and until
// every coordinator can read zones in the cluster state. So a rolling restart moves data once,
// after its last node. A node that comes back without a zone keeps the one that it had.

import type { ClusterState, Member } from "../../../shared/model/cluster-state.ts";
import { type Coroutine, sleep, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import type { ZonesChange } from "../../../shared/protocol/topology-changes.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { caseWarnings, hasZones } from "../ring/zone-report.ts";
import type { Epoch } from "../epoch.ts";
import type { Topology } from "./topology.ts";

/** By the first check, a new leader knows its standbys. */
const CHECK_MS = 2_000;

/** Runs until the leadership ends. */
export function* followZones(epoch: Epoch, topology: Topology): Coroutine<void> {
  let asked = "";
  while (epoch.active()) {
    yield* wait(sleep(epoch.timers, epoch.timers.untilBeat(CHECK_MS)));
    if (!epoch.active()) continue;
    const change = newZones(epoch); // M8
    // An operator may have cancelled the same change.
    if (!change || asked === JSON.stringify(change)) continue;
    asked = JSON.stringify(change);
    yield* topology.request(change, () => undefined);
  }
}

/**
 * The zones that the cluster state does not have. Undefined: none, or not all of them are known.
 */
function newZones(epoch: Epoch): ZonesChange | undefined {
  const { members, operations } = epoch.state;
  if (operations.some(({ change }) => change.op === "zones") || nodesWithoutZone(epoch).length > 0) return undefined;
  const changed = members.filter((member) => reportedZone(epoch, member) !== member.zone);
  const zones = Object.fromEntries(changed.map((member) => [member.id, reportedZone(epoch, member) ?? ""]));
  return changed.length > 0 ? { op: "zones", zones } : undefined;
}

function reportedZone({ peers }: Pick<Epoch, "peers">, { id, zone }: Member): string | undefined {
  return peers.get(id)?.zone ?? zone;
}

function nodesWithoutZone(epoch: Epoch): NodeId[] {
  return epoch.state.members.filter((member) => reportedZone(epoch, member) === undefined).map(({ id }) => id);
}

/**
 * Why the zones that some nodes have reported do not count yet. Undefined: they do, or there are
 * none.
 */
export function whyZonesWait(epoch: Epoch): string | undefined {
  const { members } = epoch.state;
  if (hasZones(members)) return undefined;
  const missing = nodesWithoutZone(epoch);
  if (missing.length === 0 || missing.length === members.length) return undefined;
  const [have, them] = missing.length === 1 ? ["has", "it"] : ["have", "them"];
  const why = `zones have no effect yet, because ${missing.join(" and ")} ${have} none. Start ${them} with --zone`;
  // Until the last node has its zone, a correction moves no data.
  return [why, ...caseWarnings(members.map((member) => reportedZone(epoch, member)))].join(". ");
}

/** Refuses a node that would bring copies of unknown places into a cluster with zones. */
export function checkZone({ members }: ClusterState, node: string, zone: string | undefined): KvError | undefined {
  if (zone !== undefined || !hasZones(members)) return undefined;
  return new KvError("BAD_REQUEST", `node ${node} has no zone, but all others have one. Start it with --zone`);
}
