// V5: whatever happens while a voter joins, a leader can be elected afterwards.

import { expect, test } from "vitest";
import type { Passing } from "../../../simulation/world/network.ts";
import { World } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(8);

const LEADER = "127.0.0.1:7401";
const [A, B] = ["127.0.0.1:5001", "127.0.0.1:5002"] as const;

/** Whether this asks a voter to accept a state with two voters. */
function hasTwoVoters({ from, message }: Passing): boolean {
  if (from !== LEADER || message["op"] !== "accept") return false;
  const { voters } = JSON.parse(String(message["state"])) as { readonly voters: readonly { readonly id: string }[] };
  return voters.length === 2;
}

test.each(["the second voter", "the first voter"])(
  "V5: the leader dies when only %s has not received the new voter set",
  (uninformed) => {
    const world = new World(1);
    for (const address of [A, B]) world.addNode(address);
    world.startCoordinator();
    expect(world.ask({ op: "addnode", node: "A", address: A })).toMatchObject({ phase: "done" });
    expect(world.ask({ op: "put", key: "apple", value: "red" })).toMatchObject({ status: "ok" });
    let asked = 0;
    world.network.intercept = (passing) => {
      if (!hasTwoVoters(passing)) return undefined;
      asked++;
      if (asked === 1) world.timers.after(20, () => world.crashCoordinator());
      return passing.to === (uninformed === "the second voter" ? B : A) ? "lost" : undefined;
    };
    world.request({ op: "addnode", node: "B", address: B }, () => undefined);
    world.runUntil(() => world.coordinator === undefined, 10_000);
    expect(asked).toBeGreaterThan(1);
    world.network.intercept = undefined;
    world.startCoordinator();
    world.runUntil(() => world.coordinator?.role === "leader", 20_000);
    world.runUntil(() => world.coordinator?.state?.operations.length === 0, 20_000);
    expect(world.ask({ op: "get", key: "apple" })).toMatchObject({ value: "red" });
  },
);

test("V5: a node that promised this epoch to another candidate can vote again in a new epoch (seed 505409)", () => {
  const world = new World(3);
  const at = (index: number): string => `127.0.0.1:${5001 + index}`;
  for (let index = 0; index < 6; index++) world.addNode(at(index));
  world.startCoordinator();
  for (const [index, node] of ["A", "B", "C", "D", "E"].entries())
    expect(world.ask({ op: "addnode", node, address: at(index) })).toMatchObject({ phase: "done" });
  const voters = (): string =>
    world.coordinator?.state?.voters
      .map(({ id }) => id)
      .toSorted()
      .join("") ?? "";
  world.runUntil(() => voters() === "ABCDE");
  const cluster = world.coordinator?.state?.cluster;
  world.crashCoordinator();
  // The next leader is elected without E, and E promises the same epoch to another candidate.
  world.network.block(LEADER, at(4));
  world.startCoordinator();
  world.runUntil(() => world.coordinator?.role === "leader");
  const epoch = Number(world.ask({ op: "hello", versions: [2, 2] })["epoch"]);
  const owner = "00000000-0000-4000-8000-000000000001";
  expect(world.ask({ op: "prepare", cluster, voter: "E", epoch, owner }, 5_000, at(4))).toMatchObject({ status: "ok" });
  world.network.heal();
  expect(world.ask({ op: "removenode", node: "D" })).toMatchObject({ phase: "done" });
  world.runUntil(() => voters() === "ABC");
  world.request({ op: "addnode", node: "F", address: at(5) }, () => undefined);
  world.runUntil(() => voters() === "ABCEF" && world.coordinator?.state?.operations.length === 0);
  expect(Number(world.ask({ op: "hello", versions: [2, 2] })["epoch"])).toBeGreaterThan(epoch);
});
