// The topology changes while clients read and write (M1–M6). Every acknowledged write must be
// readable afterwards, and every key must be linearizable.
import { afterEach, describe, expect, test } from "vitest";
import type { NodeId } from "../../../shared/model/record.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { until } from "../../support/polling.ts";
import {
  closeEverything,
  expectAllServed,
  expectFilled,
  expectKept,
  FEW_CLIENTS,
  fill,
  filledKey,
  loadOn,
} from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { RawLink, startNode } from "../../support/processes/node-process.ts";
import { LONG, longTest } from "../../support/long.ts";

const STRETCH = 150;
const FILLED = 500;
const FILLED_TO_INTERRUPT = 10_000;

afterEach(() => closeEverything());

/** The number of slots of each node. */
const slotsOf = ({ nodes }: StatusAnswer): Record<string, number> =>
  Object.fromEntries(nodes.map(({ id, slots }) => [id, slots]));

describe("under load", () => {
  test("addnode, removenode of a live node, and setreplica: all operations succeed, nothing is lost", async () => {
    const cluster = await ClusterProcess.start();
    await fill(cluster, FILLED);
    const load = await loadOn(cluster, FEW_CLIENTS);
    await load.progress(STRETCH);
    await cluster.startNode("D");
    await cluster.addNode("D");
    expect(slotsOf(await cluster.call({ op: "status" }))).toEqual({ A: 3072, B: 3072, C: 3072, D: 3072 });
    await load.progress(STRETCH);
    await cluster.removeNode("A");
    expect(slotsOf(await cluster.call({ op: "status" }))).toEqual({ B: 4096, C: 4096, D: 4096 });
    await cluster.kill("A");
    if (LONG) {
      await cluster.setReplica(1);
      await load.progress(STRETCH);
      await cluster.setReplica(3);
    }
    expect(await cluster.call({ op: "status" })).toMatchObject({ rf: 3, copies: 3, underReplicatedSlots: 0 });
    await load.progress(STRETCH);
    expectAllServed(await load.stop());
    await expectKept(load);
    await expectFilled(cluster, FILLED);
  });

  test("removenode of a dead node: its slots get new replicas, nothing is lost", async () => {
    const cluster = await ClusterProcess.start({ nodes: 4 });
    await fill(cluster, FILLED);
    const load = await loadOn(cluster, FEW_CLIENTS);
    await load.progress(STRETCH);
    await cluster.kill("D");
    await load.progress(STRETCH);
    await cluster.removeNode("D");
    const status = await cluster.call({ op: "status" });
    expect(slotsOf(status)).toEqual({ A: 4096, B: 4096, C: 4096 });
    expect(status.voters.map(({ id }) => id)).not.toContain("D");
    expectAllServed(await load.stop());
    await expectKept(load);
    await expectFilled(cluster, FILLED);
    // D does not know yet that it was removed. It must not serve its old data.
    await cluster.startNode("D");
    const removed = new RawLink(Number(cluster.addressOf("D").split(":")[1]));
    for (let index = 0; index < 20; index++) {
      const answer = await removed.ask({ id: index, op: "read", key: filledKey(index) });
      expect(answer).toMatchObject({ code: "NOT_OWNER" });
    }
    removed.close();
    // All copies are complete, so any node may die now.
    await cluster.kill("A");
    await expectFilled(cluster, FILLED);
  });
});

longTest("an empty node with the id of a dead one takes its place, also at another address", async () => {
  const cluster = await ClusterProcess.start();
  await fill(cluster, FILLED);
  const load = await loadOn(cluster, FEW_CLIENTS);
  await load.progress(STRETCH);
  await cluster.kill("B");
  const spare = startNode(["0", "--data-dir", "spare", "--id", "B", "--join", cluster.address], cluster.folder);
  const { port } = await spare.ready;
  await until("the new node to have all slots", async () => {
    const { nodes, underReplicatedSlots } = await cluster.call({ op: "status" });
    const isThere = nodes.some(({ address, state }) => address === `127.0.0.1:${port}` && state === "up");
    return isThere && underReplicatedSlots === 0 ? true : undefined;
  });
  expect(slotsOf(await cluster.call({ op: "status" }))).toEqual({ A: 4096, B: 4096, C: 4096 });
  expectAllServed(await load.stop());
  await expectKept(load);
  // Its copies are complete, so another node may die now.
  await cluster.kill("A");
  await expectFilled(cluster, FILLED);
});

describe("cancel during addnode", () => {
  longTest("moved slots stay where they are, nothing is lost, and the same command finishes the move", async () => {
    const cluster = await ClusterProcess.start();
    await fill(cluster, FILLED_TO_INTERRUPT);
    await cluster.startNode("D");
    const load = await loadOn(cluster, FEW_CLIENTS);
    const command = { op: "addnode", node: "D" as NodeId, address: cluster.addressOf("D") } as const;
    let cancelled = false;
    const first = cluster.call(command, ({ operation, slotsMoved, slotsTotal }) => {
      if (cancelled || slotsMoved === 0 || slotsMoved === slotsTotal) return;
      cancelled = true;
      void cluster.call({ op: "cancel", operation });
    });
    await expect(first).rejects.toMatchObject({ code: "CANCELLED" });
    const half = slotsOf(await cluster.call({ op: "status" }))["D"] ?? 0;
    expect(half).toBeGreaterThan(0);
    expect(half).toBeLessThan(3072);
    await load.progress(STRETCH);
    const last = await cluster.call(command);
    expect(last).toMatchObject({ done: true, phase: "done" });
    expect(slotsOf(await cluster.call({ op: "status" }))).toEqual({ A: 3072, B: 3072, C: 3072, D: 3072 });
    expectAllServed(await load.stop());
    await expectKept(load);
    await expectFilled(cluster, FILLED_TO_INTERRUPT);
  });
});

describe("the coordinator is killed during a rebalance", () => {
  longTest("C1: after a restart it finishes the rebalance, and nothing is lost", async () => {
    const cluster = await ClusterProcess.start();
    await fill(cluster, FILLED_TO_INTERRUPT);
    await cluster.startNode("D");
    const load = await loadOn(cluster);
    const command = { op: "addnode", node: "D" as NodeId, address: cluster.addressOf("D") } as const;
    const someMoved = new Promise<void>((resolve) => {
      const begun = cluster.call(command, ({ slotsMoved }) => {
        if (slotsMoved > 0) resolve();
      });
      begun.catch(() => {}); // the coordinator dies before it answers
    });
    await someMoved;
    await cluster.killCoordinator();
    await cluster.startCoordinator();
    await cluster.operationsEnded();
    const status = await cluster.call({ op: "status" });
    expect(slotsOf(status)).toEqual({ A: 3072, B: 3072, C: 3072, D: 3072 });
    expect(status.nodes.map(({ state }) => state)).toEqual(["up", "up", "up", "up"]);
    await load.progress(STRETCH);
    await load.stop();
    await expectKept(load);
    await expectFilled(cluster, FILLED_TO_INTERRUPT);
  });
});
