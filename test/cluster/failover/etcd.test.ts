// `--state etcd://…` with real processes under load. While etcd is down, reads and writes must go
// on, and changes of the cluster state must wait.
import { afterEach, describe, expect, test } from "vitest";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { closeEverything, expectKept, loadOn } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { closeEtcd, EtcdProcess, hasEtcd } from "../../support/processes/etcd-process.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { longTest } from "../../support/long.ts";

/** Acknowledged operations between two events. */
const STRETCH = 125;

afterEach(async () => {
  await closeEverything();
  await closeEtcd();
});

describe.skipIf(!hasEtcd)("epoch and state in an etcd", () => {
  longTest(
    "C1, C10: no acknowledged write is lost when the leader, an etcd member and all of etcd are killed",
    async () => {
      const etcd = await EtcdProcess.start(3);
      const cluster = await ClusterProcess.start({ coordinators: 2, state: `etcd://${etcd.endpoints.join(",")}/test` });
      const load = await loadOn(cluster, { addresses: cluster.addresses });
      await load.progress(STRETCH);
      expect(await cluster.call({ op: "status" })).toMatchObject({ voters: [], stateAt: { answers: true } });

      await cluster.killCoordinator("first");
      await load.progress(STRETCH);
      expect(await cluster.leader()).toBe("second");
      await cluster.startCoordinator("first");
      await cluster.standbys(1);

      await etcd.kill([0]);
      await load.progress(STRETCH);
      await cluster.setReplica(2);

      await etcd.kill();
      await until("the status to report that etcd is down", async () => {
        const { stateAt } = await cluster.call({ op: "status" });
        return stateAt?.answers === false ? true : undefined;
      });
      const { epoch } = await cluster.call({ op: "status" });
      let changed = false;
      const session = await openSession(cluster.addressOfCoordinator(await cluster.leader()), PATIENT);
      const changing = session.call({ op: "setreplica", rf: 3 }).then(() => (changed = true));
      await load.progress(5 * STRETCH);
      expect(changed).toBe(false);

      etcd.startAll();
      await changing;
      await session.close();
      await load.progress(STRETCH);
      await load.stop();
      expect(await cluster.call({ op: "status" })).toMatchObject({ epoch, rf: 3, stateAt: { answers: true } });
      await expectKept(load);
    },
  );

  test("after SIGTERM the standby leads, and a restarted coordinator needs only the address of etcd", async () => {
    const etcd = await EtcdProcess.start(1);
    const cluster = await ClusterProcess.start({
      nodes: 1,
      coordinators: 2,
      state: `etcd://${etcd.endpoints.join(",")}`,
    });
    const load = await loadOn(cluster, { addresses: cluster.addresses });
    await load.progress(STRETCH);
    await cluster.killCoordinator("first", "SIGTERM");
    await load.progress(STRETCH);
    expect(await cluster.leader()).toBe("second");
    await cluster.killCoordinator("second", "SIGTERM");
    cluster.forgetCluster("second");
    await cluster.startCoordinator("second");
    await load.progress(STRETCH);
    await load.stop();
    await expectKept(load);
  });

  longTest(
    "if etcd loses its data, the leader stores the state again, and the next epoch is still higher",
    async () => {
      const etcd = await EtcdProcess.start(1);
      const cluster = await ClusterProcess.start({ nodes: 1, state: `etcd://${etcd.endpoints.join(",")}/emptied` });
      const before = await cluster.call({ op: "status" });
      await etcd.empty("emptied/");
      await cluster.startNode("B");
      await cluster.addNode("B");
      await cluster.killCoordinator("first");
      await cluster.startCoordinator("first");
      const after = await cluster.call({ op: "status" });
      expect(after.nodes.map(({ id }) => id)).toEqual(["A", "B"]);
      expect(after).toMatchObject({ cluster: before.cluster, epoch: before.epoch + 1 });
    },
  );

  longTest("while etcd is full, the status and a new coordinator say so in the words of etcd", async () => {
    const etcd = await EtcdProcess.start(1);
    const state = `etcd://${etcd.endpoints.join(",")}/full`;
    const cluster = await ClusterProcess.start({ nodes: 1, state });
    const problem = async (): Promise<string> => (await cluster.call({ op: "status" })).stateAt?.problem ?? "none";
    await etcd.setFull(true);
    const words = "etcdserver: mvcc: database space exceeded";
    await until("the problem", async () => (await problem()).includes(words));
    await etcd.setFull(false);
    await until("the end of the problem", async () => (await problem()) === "none");
    await etcd.setFull(true);
    await cluster.killCoordinator("first", "SIGTERM"); // it resigns, so the next one starts without a leader
    expect(await refusalOf(cluster, { op: "setreplica", rf: 2 }, ["--state", state])).toContain(words);
  });

  test("a coordinator with a wrong or missing --state does not lead, and says what is wrong", async () => {
    const etcd = await EtcdProcess.start(1);
    const at = `etcd://${etcd.endpoints.join(",")}`;
    const cluster = await ClusterProcess.start({ nodes: 1, state: `${at}/right` });
    const addnode = { op: "addnode", node: "X" as NodeId, address: "127.0.0.1:1" } as const;
    await cluster.killCoordinator();
    expect(await refusalOf(cluster, addnode, ["--state", `${at}/wrong`])).toContain(
      `there is no cluster at ${at}/wrong`,
    );
    expect(await refusalOf(cluster, addnode, [])).toContain("Start again with --state");
  });
});

/** Starts a coordinator with the cluster's file and other flags, and returns its answer. */
async function refusalOf(
  cluster: ClusterProcess,
  request: Parameters<Session["call"]>[0],
  flags: readonly string[],
): Promise<string> {
  const port = await freePort();
  const where = ["--port", String(port), "--cluster-file", cluster.clusterFileOf("first")];
  const coordinator = startProgram("runtime", ["serve", "--no-http", ...where, ...flags], cluster.folder);
  expect((await coordinator.ready).line).toContain("role=waiting");
  const session = await openSession(`127.0.0.1:${port}`, PATIENT);
  const refusal = await session.call(request).then(String, (error: Error) => error.message);
  await session.close();
  await killProcess(coordinator);
  return refusal;
}
