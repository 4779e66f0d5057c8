// Brings an empty node, or one that was removed, into the cluster. This is the first step of `addnode`.
//
// A node that was down during its removal still has its data, which the moves then empty. That is
// safe while the other replicas have everything. Once the cluster has given up writes, such a node
// may have their last copy. So it first moves its files aside, and restarts empty (M12).

import { KvError } from "../../../shared/errors.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { type Coroutine, sleep, wait } from "../coroutine.ts";
import { belongsToOtherCluster, handshake, type NodeIdentity, notAdded } from "../election/bootstrap.ts";
import type { Epoch } from "../epoch.ts";
import type { Links } from "../replicas/links.ts";
import { hasZones } from "../ring/zone-report.ts";
import type { NewNode } from "./change.ts";
import { checkZone } from "./spread-zones.ts";

/** All other topology operations wait meanwhile. */
const RESTART_MS_MAX = 10_000;
const POLL_MS = 100;

export function* adoptNode(epoch: Epoch, links: Links, node: NodeId, address: string): Coroutine<NewNode | KvError> {
  const found = yield* handshake(links, address);
  if (found instanceof KvError) return found;
  const { cluster, seed, members, lostBefore } = epoch.state;
  if (found.cluster !== null && found.cluster !== cluster) return belongsToOtherCluster(links, address, found.cluster);
  const { incarnation, zone } = found;
  // The node's own refusal would advise emptying its directory.
  const same = members.find((member) => member.incarnation === incarnation);
  if (same && same.address !== address) links.redialStranger(address);
  if (same) return new KvError("NODE_TAKEN", `${address} has the data of node ${same.id}, which is a member already`);
  const refusal = checkZone(epoch.state, node, zone);
  if (refusal) return refusal;
  const keepsFiles = lostBefore !== undefined;
  const message = { op: "adopt", cluster, node, incarnation, seed, epoch: epoch.number, keepsFiles };
  const answer = yield* wait(links.to(address).call(message, links.timeouts.lostMs));
  if (answer["status"] !== "ok") return notAdded(address, answer);
  if (answer["restarts"] === true)
    return (yield* awaitRestart(epoch, links, address, found)) ?? (yield* adoptNode(epoch, links, node, address));
  // While not all nodes have a zone, followZones waits for that.
  return hasZones(epoch.state.members) && zone !== undefined ? { incarnation, zone } : { incarnation };
}

/** @returns an error unless the node answers with an empty directory in time */
function* awaitRestart(
  { timers, active }: Epoch,
  links: Links,
  address: string,
  before: NodeIdentity,
): Coroutine<KvError | undefined> {
  const until = timers.now + RESTART_MS_MAX;
  while (active() && timers.now < until) {
    yield* wait(sleep(timers, POLL_MS));
    const found = yield* handshake(links, address);
    if (!(found instanceof KvError) && found.incarnation !== before.incarnation) return undefined;
  }
  const text = `the node at ${address} is moving its old files aside. Add it again when its log says that it is ready`;
  return new KvError("NODE_UNREACHABLE", text);
}
