// Storage nodes and coordinators are killed with SIGKILL under load. Afterwards every acknowledged
// write must be there, and every key must be linearizable. The tests with three nodes share a
// cluster.
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything, expectAllServed, expectKept, loadOn } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { longTest } from "../../support/long.ts";

/** Acknowledged operations between two events. */
const STRETCH = 300;

let cluster: ClusterProcess;

beforeAll(async () => {
  cluster = await ClusterProcess.start();
});
beforeEach(() => cluster.restore());
afterEach(() => closeEverything(cluster));
afterAll(() => closeEverything());

describe("a storage node killed under load, with three copies", () => {
  test("all quorum operations succeed, nothing is lost, and the restarted node serves again", async () => {
    const load = await loadOn(cluster, PATIENT);
    await load.progress(STRETCH);
    await cluster.kill("B");
    await load.progress(STRETCH);
    await cluster.startNode("B");
    await cluster.healthy();
    // With C dead, every quorum needs B.
    await cluster.kill("C");
    await load.progress(STRETCH);
    expectAllServed(await load.stop());
    await expectKept(load);
  });

  longTest("each node is killed and restarted in turn: no operation fails, and nothing is lost", async () => {
    const load = await loadOn(cluster, PATIENT);
    for (const id of ["A", "B", "C"]) {
      await cluster.kill(id);
      await load.progress(STRETCH);
      await cluster.startNode(id);
      await cluster.healthy();
    }
    expectAllServed(await load.stop());
    await expectKept(load);
  });

  test("N10: a node that hangs (SIGSTOP) holds up no operation, and then serves again", async () => {
    const load = await loadOn(cluster, PATIENT);
    await load.progress(STRETCH);
    cluster.node("A").child.kill("SIGSTOP");
    await load.progress(2 * STRETCH);
    expect((await cluster.call({ op: "status" })).nodes[0]?.state, "it was not given up first").toBe("up");
    cluster.node("A").child.kill("SIGCONT");
    await cluster.healthy();
    await load.progress(STRETCH);
    expectAllServed(await load.stop());
    await expectKept(load);
  });
});

describe("all processes killed at once under load", () => {
  test("C1: after a restart, all acknowledged writes are there, and clients resume", async () => {
    const load = await loadOn(cluster);
    await load.progress(STRETCH);
    await cluster.killAll();
    await cluster.startAll();
    await cluster.healthy();
    await load.progress(STRETCH);
    await load.stop();
    await expectKept(load);
  });
});

describe("two copies, which both belong to every quorum", () => {
  longTest("each replica is killed and restarted in turn: no acknowledged write is lost", async () => {
    const pair = await ClusterProcess.start({ nodes: 2 });
    const load = await loadOn(pair);
    for (const id of ["A", "B"]) {
      await load.progress(STRETCH);
      await pair.kill(id);
      await pair.startNode(id);
      await pair.healthy();
    }
    await load.progress(STRETCH);
    await load.stop();
    await expectKept(load);
  });
});
