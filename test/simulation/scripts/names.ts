// Scripted scenarios for names that lead to the wrong process for a while (V9).
import type { NodeStatus } from "../../../shared/protocol/answers/status.ts";
import { restartAt } from "./addresses.ts";
import { A, B, C, FIRST, KEY, resultOf, type ScriptedCluster, type Scripts, SECOND } from "./script.ts";

const [SPARE, STRANGER] = ["127.0.0.1:5008", "127.0.0.1:5009"];
const STALE_MS = 5_000;
/** The cluster heals within this time after the names are right. */
const HEALED_MS = 10_000;

function breakConnections({ world }: ScriptedCluster, ...addresses: readonly string[]): void {
  for (const address of addresses) for (const connection of world.network.connectionsOf(address)) connection.break();
}

/** @returns a function that corrects the names after a while, and lets the cluster heal */
function misroute({ world }: ScriptedCluster, routes: Readonly<Record<string, string>>): () => void {
  const corrections = Object.entries(routes).map(([address, to]) => world.network.misroute(address, to));
  return () => {
    world.runFor(STALE_MS);
    for (const correct of corrections) correct();
    world.runFor(HEALED_MS);
  };
}

function nodesUp(cluster: ScriptedCluster): string {
  const nodes = cluster.must({ op: "nodes" })["nodes"] as readonly NodeStatus[];
  return nodes.flatMap(({ id, state }) => (state === "up" ? [id] : [])).join("");
}

export const NAME_SCRIPTS: Scripts = {
  V9: {
    run(cluster) {
      const correct = misroute(cluster, { [B]: C, [C]: B });
      breakConnections(cluster, B, C);
      correct();
      return nodesUp(cluster);
    },
    withRule: "ABC",
    withoutRule: "A",
  },
  "V9-channel": {
    run(cluster) {
      const { world } = cluster;
      cluster.put("old");
      let isDataBroken = false;
      const correct = misroute(cluster, { [C]: B });
      const end = cluster.drop(({ to, message, connection }) => {
        if (to !== C || message["op"] !== "batch") return false;
        isDataBroken = true;
        connection.break();
        return true;
      });
      cluster.put("new");
      world.runUntil(() => isDataBroken);
      end();
      correct();
      return resultOf(cluster.ask({ op: "put", key: KEY, value: "all", consistency: "all" })) === "ok";
    },
    withRule: true,
    withoutRule: false,
  },
  "V9-campaign": {
    run(cluster) {
      const { world } = cluster;
      world.addNode(STRANGER);
      world.crashCoordinator(FIRST);
      const correct = misroute(cluster, { [B]: STRANGER, [C]: STRANGER });
      world.startCoordinator(FIRST);
      correct();
      return world.coordinator?.role;
    },
    withRule: "leader",
    withoutRule: "waiting",
  },
  "V9-stored": {
    run(cluster) {
      const { world } = cluster;
      world.crashCoordinator(FIRST);
      world.crashNode(A); // so the campaign waits for both
      const correct = misroute(cluster, { [B]: C, [C]: B });
      world.startCoordinator(FIRST);
      correct();
      return world.coordinator?.state?.members.map(({ address }) => address);
    },
    withRule: [A, B, C],
    withoutRule: [A, C, B],
  },
  "V9-leader": {
    run(cluster) {
      cluster.must({ op: "nodes" }); // opens the script's own connection
      const correct = misroute(cluster, { [FIRST]: SECOND });
      cluster.startStandby();
      correct();
      return cluster.must({ op: "status" })["standbys"];
    },
    withRule: [SECOND],
    withoutRule: [],
  },
  "V9-standby": {
    run(cluster) {
      const correct = misroute(cluster, { [SECOND]: A });
      cluster.startStandby();
      correct();
      return cluster.must({ op: "status" })["standbys"];
    },
    withRule: [SECOND],
    withoutRule: [],
  },
  "V9-join": {
    run(cluster) {
      cluster.world.addNode(SPARE);
      const { incarnation } = cluster.node(SPARE).disk.control.identity;
      const join = { op: "join", node: "D", incarnation, address: SPARE };
      const correct = cluster.world.network.misroute(SPARE, A);
      cluster.ask(join);
      cluster.world.runFor(STALE_MS);
      correct();
      cluster.ask(join);
      cluster.world.runFor(1_000);
      return resultOf(cluster.ask(join));
    },
    withRule: "ok",
    withoutRule: "NODE_UNREACHABLE",
  },
  "V9-moved": {
    run(cluster) {
      const correct = misroute(cluster, { [SPARE]: FIRST });
      restartAt(cluster, C, SPARE);
      cluster.world.join({ op: "join", node: "C", address: SPARE });
      correct();
      return nodesUp(cluster);
    },
    withRule: "ABC",
    withoutRule: "AB",
  },
  "V9-shared": {
    run(cluster) {
      const { world } = cluster;
      for (const address of [B, C]) world.crashNode(address);
      cluster.node(B).disk = cluster.node(C).disk;
      world.startNode(B);
      cluster.must({ op: "join", node: "C", address: B });
      world.runFor(STALE_MS);
      const connections = world.network.connectionsOf(B).filter(({ client }) => client.process.name === FIRST);
      world.runFor(STALE_MS);
      return connections.length > 0 && connections.every(({ open }) => open);
    },
    withRule: true,
    withoutRule: false,
  },
};
