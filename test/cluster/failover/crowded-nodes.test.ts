// More clients read than the nodes have connections for. With real processes.
import { afterEach, expect, onTestFinished, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { NodeSessions } from "../../../shared/client/connection/node-sessions.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeClusters, ClusterProcess } from "../../support/processes/cluster-process.ts";

const CONNECTIONS_MAX = 64;
const FEW_FILES = ["sh", "-c", `ulimit -n ${2 * CONNECTIONS_MAX}; exec "$@"`, "sh"];

afterEach(() => closeClusters());

/** Its clients have connected for direct reads, and are idle. So are those that have read once. */
async function crowdedCluster(ids: readonly string[]): Promise<ClusterProcess> {
  const cluster = await ClusterProcess.start({ nodes: 0 });
  for (const id of ids) {
    await cluster.startNode(id, FEW_FILES);
    await cluster.addNode(id);
  }
  const { members } = await cluster.call({ op: "holders" });
  for (let client = 0; client < CONNECTIONS_MAX; client++) {
    const nodes = new NodeSessions((address) => openSession(address, { ...PATIENT, clientId: `client-${client}` }));
    onTestFinished(() => nodes.close());
    await Promise.allSettled(members.map((member) => nodes.session(member)));
  }
  return cluster;
}

test("with every node crowded, a client finds the leader, and a standby joins and takes over", async () => {
  const cluster = await crowdedCluster(["A", "B", "C"]);
  await cluster.startCoordinator("second", [cluster.addressOf("A")]);
  await cluster.standbys(1);
  await using kv = await connect([cluster.addressOf("B")], PATIENT);
  await kv.put("apple", "red");
  await cluster.killCoordinator("first");
  await kv.put("pear", "green");
  expect((await kv.get("apple"))?.text()).toBe("red");
  expect(await cluster.leader()).toBe("second");
});

test("a crowded node closes a further connection at its first direct read", async () => {
  const cluster = await crowdedCluster(["A"]);
  await using session = await openSession(cluster.addressOf("A"), PATIENT);
  await expect(session.call({ op: "read", key: "apple" })).rejects.toMatchObject({ code: "OVERLOADED" });
  await session.closed;
});
