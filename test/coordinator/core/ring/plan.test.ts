// The target placement in states that only several overlapping operations reach.
import { expect, test } from "vitest";
import { allMoves } from "../../../../coordinator/core/rebalance/change.ts";
import { atOnce } from "../../../../coordinator/core/work.ts";
import { ScriptedCluster } from "../../../simulation/scripts/script.ts";
import { SEED } from "../../../support/seed.ts";

test("no slot moves while every node is being removed", () => {
  const state = new ScriptedCluster(SEED, new Set(), { members: 2 }).world.coordinator!.state!;
  const members = state.members.map((member) => ({ ...member, state: "draining" as const }));
  expect(atOnce(allMoves({ ...state, members }))).toEqual([]);
});
