// Scripted scenarios for nodes that move to another address (V6).
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { A, B, C, FIRST, resultOf, type ScriptedCluster, type Scripts, SECOND, sentBy } from "./script.ts";

const ELSEWHERE = "127.0.0.1:5009";

export function restartAt(cluster: ScriptedCluster, from: string, to: string): void {
  const { world } = cluster;
  if (!world.nodes.has(to)) world.addNode(to);
  world.crashNode(from);
  world.crashNode(to);
  cluster.node(to).disk = cluster.node(from).disk;
  world.startNode(to);
}

/** Restarts a node at another address. @returns a function that waits for the answer to its join */
function move(cluster: ScriptedCluster, from: string, to: string): ReturnType<ScriptedCluster["send"]> {
  restartAt(cluster, from, to);
  return cluster.send({ op: "join", node: cluster.node(to).disk.control.identity.id, address: to });
}

function storedAddress({ world }: ScriptedCluster): string | undefined {
  return world.leader?.core?.state?.members.find(({ id }) => id === "C")?.address;
}

export const ADDRESS_SCRIPTS: Scripts = {
  V6: {
    run(cluster) {
      const { world } = cluster;
      const endDelay = cluster.delay(50, sentBy(A)); // so the standby's first campaign finds C
      cluster.startStandby();
      endDelay();
      move(cluster, C, ELSEWHERE)();
      cluster.delay(50, sentBy(ELSEWHERE)); // and its next one does not
      world.crashCoordinator(FIRST);
      world.runUntil(() => world.leader !== undefined);
      return storedAddress(cluster);
    },
    withRule: ELSEWHERE,
    withoutRule: C,
  },
  "V6-standby": {
    run(cluster) {
      const { world } = cluster;
      const role = () => world.coordinators.get(SECOND)?.core?.role;
      cluster.startStandby();
      for (const address of [A, B, C]) world.crashNode(address);
      world.runUntil(() => role() === "waiting");
      const answers = [A, B, C].map((address, index) => move(cluster, address, `127.0.0.1:${5007 + index}`));
      for (const answer of answers) answer();
      world.runFor(5_000);
      world.crashCoordinator(FIRST);
      world.runFor(10_000);
      return role();
    },
    withRule: "leader",
    withoutRule: "waiting",
  },
  "V6-replaced": {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      cluster.delay(50, sentBy(A)); // so the campaign finds C
      cluster.failOver();
      world.crashNode(C);
      world.addNode(ELSEWHERE);
      world.runFor(100);
      cluster.must({ op: "join", node: "C", address: ELSEWHERE });
      world.runFor(5_000);
      return world.leader?.core?.state?.voters.find(({ id }) => id === "C")?.address ?? "no voter";
    },
    withRule: ELSEWHERE,
    withoutRule: "no voter",
  },
  "V6-returned": {
    run(cluster) {
      const { world } = cluster;
      for (const address of [A, B]) world.crashNode(address);
      move(cluster, C, ELSEWHERE);
      world.runFor(10_000); // the move waits for a majority
      restartAt(cluster, ELSEWHERE, C);
      world.runFor(5_000);
      const voters = cluster.ask({ op: "status" })["voters"] as StatusAnswer["voters"];
      return voters.filter(({ answers }) => answers).map(({ id }) => id);
    },
    withRule: ["C"],
    withoutRule: [],
  },
  "V6-sender": {
    run(cluster) {
      const { world } = cluster;
      const { incarnation } = cluster.node(C).disk.control.identity;
      world.crashNode(C);
      world.addNode(ELSEWHERE);
      world.runFor(100);
      cluster.ask({ op: "join", node: "C", incarnation, address: ELSEWHERE });
      return storedAddress(cluster);
    },
    withRule: C,
    withoutRule: ELSEWHERE,
  },
  "V6-witness": {
    run(cluster) {
      const { world } = cluster;
      world.addNode(ELSEWHERE);
      const blank = cluster.node(ELSEWHERE).disk;
      cluster.drop(({ from, to }) => from === FIRST && to === C);
      const answer = move(cluster, C, ELSEWHERE);
      cluster.node(C).disk = blank;
      world.startNode(C);
      return resultOf(answer());
    },
    withRule: "ok",
    withoutRule: "NODE_EXISTS",
  },
  "V6-join": {
    run(cluster) {
      const answer = move(cluster, C, ELSEWHERE);
      cluster.world.runFor(1_000); // the leader probes the old address
      cluster.world.crashNode(ELSEWHERE);
      answer();
      return storedAddress(cluster);
    },
    withRule: C,
    withoutRule: ELSEWHERE,
  },
};
