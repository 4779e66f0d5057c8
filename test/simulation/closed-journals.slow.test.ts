// A handover costs only the work that is open (T16), and loses no transaction by that.
import { describe, expect, test } from "vitest";
import { SEED } from "../support/seed.ts";
import { CLOSED_JOURNAL_SCRIPTS, commitOf, prepareHandover } from "./scripts/closed-journals.ts";
import { bookOnA, TAKE_SEAT, TICKET } from "./scripts/recovery.ts";
import { A, B, C, FIRST, KEY, runScript, ScriptedCluster, SECOND, writes } from "./scripts/script.ts";
import { FORCE_A, leaveOutB, loseA } from "./scripts/stale-copies.ts";

describe.each(Object.entries(CLOSED_JOURNAL_SCRIPTS))(`%s (seed ${SEED})`, (rule, script) => {
  test("is needed with two copies, too", async () => {
    const paired = { ...script, copies: 2 };
    expect(await runScript(paired, SEED, [])).toEqual(script.withRule);
    expect(await runScript(paired, SEED, [rule])).toEqual(script.withoutRule);
  });
});

function slotsBehindAfterReboot(disabledRules: readonly string[]): number {
  const cluster = new ScriptedCluster(SEED, new Set(disabledRules), { slots: 4_096 });
  const { world } = cluster;
  prepareHandover(cluster);
  world.crashNode(A);
  world.leader?.retire(() => world.crashCoordinator(FIRST));
  world.runUntil(() => world.leader?.process.name === SECOND);
  cluster.must(commitOf("new"));
  world.runFor(2_000);
  const [rebooting] = cluster.must({ op: "status" })["nodes"] as { missed: number }[];
  return rebooting!.missed;
}

test("a node that stops with the leader is behind only in the slots that clients have written", () => {
  expect(slotsBehindAfterReboot([])).toBeLessThanOrEqual(2);
  expect(slotsBehindAfterReboot(["T16"])).toBe(4_096);
});

test("no later leader adopts the aborted transaction that a silent member has kept", () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { slots: 2 });
  const { world } = cluster;
  cluster.startStandby();
  const reachOthers = bookOnA(cluster);
  const reachA = cluster.drop(writes({ to: [A] }));
  world.runFor(3_000);
  reachOthers();
  world.runFor(3_000);
  cluster.must({ op: "stepdown" });
  cluster.must(TAKE_SEAT);
  world.crashCoordinator(SECOND);
  world.crashNode(C);
  reachA();
  world.runUntil(() => world.leader !== undefined);
  expect(cluster.get(TICKET)).toBe("NOT_FOUND");
});

test("a rollback after a handover recovers the journals of the stale copy", () => {
  const cluster = new ScriptedCluster(SEED, new Set(), { members: 2 });
  prepareHandover(cluster);
  const reachB = cluster.drop(writes({ to: [B], key: KEY }));
  cluster.must(commitOf("new"));
  cluster.world.runFor(50);
  leaveOutB(cluster);
  reachB();
  cluster.must({ op: "stepdown" });
  loseA(cluster);
  cluster.must(FORCE_A);
  expect(cluster.get()).toBe("new");
});
