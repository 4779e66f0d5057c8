// Two coordinators and storage nodes as real processes. The leader is killed, steps down, hangs, or
// dies during a rebalance. The standby must take over, no acknowledged write may be lost, and every
// key must be linearizable. The pauses are printed: `npm run bench` judges them.
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, afterEach, describe, expect, test } from "vitest";
import { openSession } from "../../../shared/client/connection/session.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { IMPATIENT, PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import {
  closeEverything,
  expectAllServed,
  expectFilled,
  expectKept,
  fill,
  loadOn,
} from "../../support/processes/cluster-checks.ts";
import { type ClusterOptions, ClusterProcess } from "../../support/processes/cluster-process.ts";
import type { Load, LoadOptions } from "../../support/load/load.ts";
import { closeShells, ShellProcess } from "../../support/processes/shell-process.ts";
import { LONG, longTest } from "../../support/long.ts";

const STRETCH = 200;
/** A light load, because these tests are not about throughput. */
const LIGHT = { callers: 5, thinkMs: 15 };
/** Longer than every timeout of an election. */
const FROZEN_MS = LONG ? 10_000 : 3_000;
const FILLED_TO_INTERRUPT = 10_000;

/** Most tests share this cluster of three nodes and two coordinators. */
let shared: ClusterProcess | undefined;

afterEach(async () => {
  closeShells();
  await closeEverything(shared);
});
afterAll(() => closeEverything());

interface ClusterUnderLoad {
  readonly cluster: ClusterProcess;
  readonly load: Load;
}

/** Repairs the shared cluster, with `first` as its leader. */
async function idleCluster(): Promise<ClusterProcess> {
  shared ??= await ClusterProcess.start({ coordinators: 2 });
  await shared.restore();
  return shared;
}

/** The shared cluster, with clients. */
async function sharedCluster(options: Partial<LoadOptions> = LIGHT): Promise<ClusterUnderLoad> {
  return await underLoad(await idleCluster(), options);
}

/** Starts a new cluster and clients. */
async function newCluster(options: Partial<ClusterOptions>): Promise<ClusterUnderLoad> {
  return await underLoad(await ClusterProcess.start({ coordinators: 2, ...options }));
}

async function underLoad(cluster: ClusterProcess, options: Partial<LoadOptions> = LIGHT): Promise<ClusterUnderLoad> {
  const load = await loadOn(cluster, options);
  await load.progress(STRETCH);
  load.gapMs();
  return { cluster, load };
}

function printPause(fault: string, load: Load): void {
  console.log(`after ${fault}, clients paused for ${load.gapMs()} ms`);
}

/** Waits until another coordinator leads, and returns its name. */
async function anotherLeads(cluster: ClusterProcess, than: string): Promise<string> {
  return await until(`another leader than ${than}`, async () => {
    const leader = await cluster.leader();
    return leader === than ? undefined : leader;
  });
}

describe("the leader is killed under load", () => {
  test("C10: the standby leads, even if a node dies too, and the old leader becomes the standby", async () => {
    const { cluster, load } = await sharedCluster();
    const deaths = [
      { leader: "first", standby: "second", node: "A" },
      { leader: "second", standby: "first", node: undefined },
    ];
    for (const { leader, standby, node } of LONG ? deaths : deaths.slice(0, 1)) {
      expect(await cluster.leader()).toBe(leader);
      load.gapMs();
      await Promise.all([cluster.killCoordinator(leader), ...(node === undefined ? [] : [cluster.kill(node)])]);
      await load.progress(STRETCH);
      printPause("a kill", load);
      expect(await cluster.leader()).toBe(standby);
      await cluster.startCoordinator(leader);
      await cluster.standbys(1);
      expect(await cluster.roleOf(leader)).toBe("standby");
      if (node !== undefined) await cluster.startNode(node);
    }
    await cluster.healthy();
    await load.stop();
    await expectKept(load);
  });

  longTest("V5: with two nodes, the standby wins the election and replaces the dead leader as a voter", async () => {
    const { cluster, load } = await newCluster({ nodes: 2 });
    const coordinatorVoters = async (): Promise<string[]> => {
      const { voters } = await cluster.call({ op: "status" });
      return voters.filter(({ id }) => id.startsWith("coordinator:")).map(({ address }) => address);
    };
    expect(await coordinatorVoters()).toEqual([cluster.addressOfCoordinator("first")]);
    await cluster.killCoordinator("first");
    await load.progress(STRETCH);
    expect(await cluster.leader()).toBe("second");
    await until("the new leader to be a voter", async () => {
      const [address, ...others] = await coordinatorVoters();
      return address === cluster.addressOfCoordinator("second") && others.length === 0 ? true : undefined;
    });
    // If a node dies now, two of three voters are left, so the leader stays.
    await cluster.kill("A");
    expect(await cluster.leader()).toBe("second");
    await cluster.startNode("A");
    await cluster.healthy();
    await load.progress(STRETCH);
    await load.stop();
    await expectKept(load);
  });
});

describe("a planned change of leader under load", () => {
  test("C10: no operation fails during `stepdown` and SIGTERM, and the stopped leader exits with 0", async () => {
    const { cluster, load } = await sharedCluster({ ...LIGHT, ...PATIENT });
    const second = cluster.coordinatorOf("second");
    const saidBefore = second.said().length;
    const answer = await cluster.call({ op: "stepdown" });
    expect(answer["leader"]).toBe(cluster.addressOfCoordinator("second"));
    await until("the second to lead", () => second.said().slice(saidBefore).includes('"role":"leader"'));
    await load.progress(STRETCH);
    printPause("stepdown", load);
    await cluster.standbys(1);
    const { code, signal } = await cluster.killCoordinator("second", "SIGTERM");
    expect({ code, signal }).toEqual({ code: 0, signal: null });
    await load.progress(STRETCH);
    printPause("SIGTERM", load);
    expect(await cluster.leader()).toBe("first");
    expectAllServed(await load.stop());
    await expectKept(load);
  });

  test("C10: a leader that has handed over refuses the requests that were on their way", async () => {
    const cluster = await idleCluster();
    const leader = await cluster.leader();
    await using session = await openSession(cluster.addressOfCoordinator(leader), PATIENT);
    const codes = new Set();
    const stopped = cluster.killCoordinator(leader, "SIGTERM");
    const calls = [];
    // As the client library does, it sends until the first refusal.
    while (codes.size === 0) {
      calls.push(
        session
          .call({ op: "get", key: "apple", timeoutMs: 30_000 })
          .catch(({ code }) => code === "NOT_FOUND" || codes.add(code)),
      );
      await sleep(1);
    }
    await Promise.all([stopped, ...calls]);
    expect(codes).not.toContain("LOST");
  });
});

describe("a leader that hangs", () => {
  test("N2, C10: it is replaced, and becomes a standby when it runs again", async () => {
    const cluster = await ClusterProcess.start({ coordinators: 2, ...IMPATIENT });
    // Clients must find the new leader before their deadlines end.
    const { load } = await underLoad(cluster, { ...LIGHT, ...PATIENT });
    const leader = await cluster.leader();
    const { child } = cluster.coordinatorOf(leader);
    child.kill("SIGSTOP");
    const wakeAt = performance.now() + FROZEN_MS;
    await anotherLeads(cluster, leader);
    await load.progress(STRETCH);
    printPause("a hang", load);
    await until("the time to wake it", () => performance.now() >= wakeAt);
    child.kill("SIGCONT");
    await until("the old leader to become a standby", async () => (await cluster.roleOf(leader)) === "standby");
    await load.progress(STRETCH);
    await load.stop();
    await expectKept(load);
  });
});

describe("the leader dies during a rebalance", () => {
  longTest("M1–M5, C1: the standby finishes the rebalance, and nothing is lost", async () => {
    const cluster = await ClusterProcess.start({ coordinators: 2 });
    await fill(cluster, FILLED_TO_INTERRUPT);
    await cluster.startNode("D");
    const load = await loadOn(cluster, LIGHT);
    const command = { op: "addnode", node: "D" as NodeId, address: cluster.addressOf("D") } as const;
    await new Promise<void>((someMoved) => {
      const begun = cluster.call(command, ({ slotsMoved }) => {
        if (slotsMoved > 0) someMoved();
      });
      begun.catch(() => {}); // the leader dies before it answers
    });
    await cluster.killCoordinator("first");
    expect(await anotherLeads(cluster, "first")).toBe("second");
    await cluster.operationsEnded();
    const { nodes } = await cluster.call({ op: "status" });
    expect(nodes.map(({ id, slots, state }) => [id, slots, state])).toEqual(
      ["A", "B", "C", "D"].map((id) => [id, 3072, "up"]),
    );
    await load.progress(STRETCH);
    await load.stop();
    await expectKept(load);
    await expectFilled(cluster, FILLED_TO_INTERRUPT);
  });
});

describe("restarts", () => {
  test("a coordinator without its cluster file finds the cluster through any node", async () => {
    const { cluster, load } = await sharedCluster();
    for (const id of LONG ? ["A", "B", "C"] : ["B"]) {
      await cluster.killCoordinator("second");
      cluster.forgetCluster("second");
      await cluster.startCoordinator("second", [cluster.addressOf(id)]);
      await cluster.standbys(1);
    }
    await cluster.killCoordinator("first");
    await load.progress(STRETCH);
    expect(await cluster.leader()).toBe("second");
    await load.stop();
    await expectKept(load);
  });

  longTest(
    "C1, V5: coordinators that share a cluster file recover after all processes were killed at once",
    async () => {
      const { cluster, load } = await newCluster({ oneClusterFile: true });
      await cluster.killAll();
      await cluster.startAll();
      await cluster.healthy();
      await cluster.standbys(1);
      await load.progress(STRETCH);
      await load.stop();
      await expectKept(load);
    },
  );
});

describe("shells", () => {
  test("C11: a shell on the standby sends its commands to the leader, and shells find a new leader", async () => {
    const cluster = await idleCluster();
    const onStandby = new ShellProcess(cluster, [cluster.addressOfCoordinator("second")]);
    const attached = new ShellProcess(cluster, cluster.addresses);
    await onStandby.expectSaid("put apple 123", '[A] PUT apple = 123 -> {"status":"ok"}');
    await attached.expectSaid("get apple", "apple -> 123");
    await cluster.killCoordinator("first");
    expect(await anotherLeads(cluster, "first")).toBe("second");
    await attached.expectSaid("get apple", "apple -> 123");
    await attached.expectSaid("put pear 456", '[B] PUT pear = 456 -> {"status":"ok"}');
    await onStandby.expectSaid("get pear", "pear -> 456");
    await cluster.startCoordinator("first");
    await cluster.standbys(1);
    await onStandby.expectSaid("stepdown", `The leader is now ${cluster.addressOfCoordinator("first")}.`);
    await attached.expectSaid("put plum 789", '[C] PUT plum = 789 -> {"status":"ok"}');
    await onStandby.expectSaid("get plum", "plum -> 789");
  });
});
