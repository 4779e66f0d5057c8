// Messages about the role of a coordinator: who leads, what it waits for, and which command helps.

import picocolors from "picocolors";
import type { Problem } from "../../shared/protocol/problems.ts";
import type { RoleChange } from "../core/leader.ts";
import type { Setup } from "../diagnosis/commands.ts";
import { explain } from "../diagnosis/explain.ts";
import { problemLines } from "../shell/problems.ts";

/** @param own The address of this coordinator. */
export async function roleLines(change: RoleChange, own: string, setup: () => Promise<Setup>): Promise<string[]> {
  switch (change.role) {
    case "new":
      return ["There are no nodes yet. Start one with ./node_server 5001, then type: addnode A 5001"];
    case "leader":
      return [`The coordinator ${own} is the leader (epoch ${change.epoch}).`];
    case "standby":
      return standbyLines(change);
    case "waiting":
      return change.problems.length === 0 ? ["Waiting for an election."] : problemTexts(change.problems, await setup());
  }
}

function standbyLines({ leader, epoch }: RoleChange): string[] {
  if (leader === undefined) return [`Another coordinator has taken over (epoch ${epoch}). This one is a standby now.`];
  return [
    `The leader is ${leader}. Commands that you type here are sent to it.`,
    `To connect to it directly: ./runtime shell --connect ${leader}`,
  ];
}

export function problemTexts(problems: readonly Problem[], setup: Setup): string[] {
  return problemLines(
    problems.map((problem) => explain(problem, setup)),
    picocolors.createColors(false),
  );
}
