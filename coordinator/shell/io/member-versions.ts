// Asks the members for their versions if the leader runs 0.9.0, which reports none. A rolling
// upgrade restarts the leader last, so that is when an operator needs them.

import { KvError } from "../../../shared/errors.ts";
import { isEmbeddedAddress } from "../../../shared/model/embedded-address.ts";
import type { CoordinatorStatus, NodeStatus, StatusAnswer } from "../../../shared/protocol/client-messages.ts";
import { softwareVersionOf, UNREPORTED_VERSION } from "../../../shared/protocol/version.ts";
import type { ShellOptions } from "./options.ts";

export async function withVersions(answer: StatusAnswer, connect: ShellOptions["connect"]): Promise<StatusAnswer> {
  if (answer.role !== "leader" || answer.leader === undefined || answer.coordinatorVersions !== undefined)
    return answer;

  const versionAt = async (address: string): Promise<string | null> => {
    if (isEmbeddedAddress(address)) return UNREPORTED_VERSION; // the leader's own process
    try {
      await using session = await connect(address);
      return session.hello.cluster === answer.cluster ? softwareVersionOf({ ...session.hello }) : null;
    } catch (error) {
      if (error instanceof KvError) return null;
      throw error;
    }
  };
  const askNode = async (node: NodeStatus): Promise<NodeStatus> => {
    const isSilent = node.keys === null;
    return { ...node, version: isSilent ? null : await versionAt(node.address) };
  };
  const askStandby = async (address: string): Promise<CoordinatorStatus> => ({
    address,
    role: "standby",
    version: await versionAt(address),
  });

  const [nodes, standbys] = await Promise.all([
    Promise.all(answer.nodes.map(askNode)),
    Promise.all(answer.standbys.map(askStandby)),
  ]);
  const leader: CoordinatorStatus = { address: answer.leader.address, role: "leader", version: UNREPORTED_VERSION };
  return { ...answer, nodes, coordinatorVersions: [leader, ...standbys] };
}
