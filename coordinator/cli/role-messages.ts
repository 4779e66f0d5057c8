// Messages about the role of a coordinator: who leads, what it waits for, and which command helps.

import { unreachedText } from "../../shared/model/unreachable.ts";
import type { RoleChange } from "../core/leader.ts";
import { nodeCommand } from "../shell/text.ts";

/** Returns the command that starts a storage node again, if this process knows it. */
export type StartCommand = (id: string) => string | undefined;

/** @param own The address of this coordinator. */
export function roleLines(change: RoleChange, own: string, startCommand: StartCommand = () => undefined): string[] {
  switch (change.role) {
    case "new":
      return ["There are no nodes yet. Start one with ./node_server 5001, then type: addnode A 5001"];
    case "leader":
      return [`The coordinator ${own} is the leader (epoch ${change.epoch}).`];
    case "standby":
      return standbyLines(change);
    case "waiting":
      return waitingLines(change, startCommand);
  }
}

function standbyLines({ leader, epoch }: RoleChange): string[] {
  if (leader === undefined) return [`Another coordinator has taken over (epoch ${epoch}). This one is a standby now.`];
  return [
    `The leader is ${leader}. Commands that you type here are sent to it.`,
    `To connect to it directly: ./runtime shell --connect ${leader}`,
  ];
}

function waitingLines({ missing, asked, unreached, because }: RoleChange, startCommand: StartCommand): string[] {
  if (because !== undefined) return [`Waiting: ${because}.`];
  if (unreached.some(({ reason }) => reason !== "refused"))
    return ["Waiting for a majority of the voters:", ...unreached.map((one) => `  ${unreachedText([one])}`)];
  if (missing.length === 0) {
    const rows = asked.map((address) => `  ${address}: ${nodeCommand(address)}`);
    return ["Waiting: no node of the cluster answers. Start them again with their old data:", ...rows];
  }
  const rows = missing.map(({ id, address }) => {
    if (id.startsWith("coordinator:")) return `  the coordinator at ${address}: ./runtime`;
    return `  ${id} (${address}): ${startCommand(id) ?? nodeCommand(address)}`;
  });
  return ["Waiting for a majority of the voters. Start these again with their old data:", ...rows];
}
